//! The web console: login, the JSON API and the pages.
//!
//! The console is a Kafka client that acts as the logged-in user. Every read and change is a Kafka request that a
//! broker authorizes and audits for that principal and the browser's address.
//!
//! A request passes `service` (threads), `guards` (origin, login and limits) and then a handler in `api`.

mod api;
mod assets;
mod backend;
mod caller;
mod error;
mod guards;
mod int64;
mod login;
mod origin;
mod paging;
mod policy;
mod schema_cache;
mod schema_registry;
mod service;
mod state;
mod statistics;
mod sync;

pub use service::open;
