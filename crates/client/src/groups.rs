//! Operations on classic groups, consumer groups (KIP-848), share groups (KIP-932) and streams groups (KIP-1071).

pub mod committed;
pub mod delete;
pub mod description;
pub mod lag;
pub mod observe;
pub mod reset;
mod routing;
pub mod share_offsets;
pub mod time_lag;
