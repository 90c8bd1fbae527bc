//! SASL authentication. Each mechanism is a state machine that exchanges messages and ends with a user name
//! or an error.
//!
//! This module does no IO and generates no random numbers: the caller supplies the nonces and the users'
//! credentials ([`CredentialStore`]).

mod bearer;
mod client;
mod context;
mod credential;
mod exchange;
mod gssapi;
mod plain;
mod scram;
mod server;

pub use bearer::extract_token;
pub use client::Client;
pub use context::{AcceptorContext, SecurityContext, Ticket, TicketError};
pub use credential::{Credential, ITERATIONS_MAX, ITERATIONS_MIN, SALT_BYTES, Scram};
pub use exchange::{
    ClientCredentials, ClientError, CredentialStore, DelegationCredential, SaslError, SaslStep,
};
pub use server::Server;
