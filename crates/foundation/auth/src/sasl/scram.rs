//! SCRAM (RFC 5802, RFC 7677): both sides prove that they know the password, and neither sends it.
//!
//! ```text
//!   client                                            server
//!   n,,n=alice,r=CLIENT                        ->
//!                                              <-     r=CLIENTSERVER,s=SALT,i=4096
//!   c=biws,r=CLIENTSERVER,p=PROOF              ->
//!                                              <-     v=SIGNATURE
//! ```
//!
//! The server stores a credential that can verify a proof but cannot create one.

mod client;
mod messages;
mod server;

pub(super) use client::ScramClient;
pub(super) use server::ScramServer;

fn xor(one: &[u8], other: &[u8]) -> Vec<u8> {
    one.iter().zip(other).map(|(one, other)| one ^ other).collect()
}

#[cfg(test)]
mod tests;
