//! In-place migration of Kafka clusters to Kastle, and rollback.

mod clients;
mod controllers;
mod damage;
mod deletions;
mod histories;
mod killed;
mod kraft;
mod machines;
mod migrated;
mod old_formats;
mod outage;
mod overrides;
mod page;
mod preflight;
mod proxy;
mod replicas;
mod rollback;
mod security;
mod separate_roles;
mod shares;
mod streams;
