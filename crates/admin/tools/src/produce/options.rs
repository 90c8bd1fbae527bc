//! The options that configure the producer of `produce` and `perf`.

use clap::builder::{PossibleValuesParser, TypedValueParser};
use clap::{Args, ValueEnum};
use client::Error;
use client::produce::{Acks, Sender, SenderOptions};
use records::codec::Codec;

use crate::failure::{CommandResult, Failure};

/// The producer settings of `produce` and `perf`.
#[derive(Args, Clone, Copy)]
pub struct SenderArguments {
    /// Acknowledgements to wait for. With 0, lost records go unnoticed.
    #[arg(long, value_enum, default_value = "all", allow_hyphen_values = true)]
    acks: AcksArgument,
    /// Disable idempotence, so that a retry may duplicate a batch. Implied by --acks 0 and --acks 1.
    #[arg(long)]
    no_idempotence: bool,
    /// Compression codec.
    #[arg(long, short = 'z', alias = "compression-codec", value_parser = codec_names(), default_value = "none")]
    compression: Codec,
}

#[derive(Clone, Copy, ValueEnum)]
enum AcksArgument {
    /// Do not wait.
    #[value(name = "0")]
    None,
    /// Wait for the leader.
    #[value(name = "1")]
    Leader,
    /// Wait for all in-sync replicas.
    #[value(name = "all", alias = "-1")]
    All,
}

fn codec_names() -> impl TypedValueParser<Value = Codec> {
    PossibleValuesParser::new(Codec::ALL.map(Codec::name))
        .map(|name| Codec::from_name(&name).expect("it is the name of a codec"))
}

impl SenderArguments {
    pub fn options(self) -> SenderOptions {
        let acks = match self.acks {
            AcksArgument::None => Acks::None,
            AcksArgument::Leader => Acks::Leader,
            AcksArgument::All => Acks::All,
        };

        SenderOptions { acks, is_idempotent: !self.no_idempotence, codec: self.compression }
    }
}

/// Finishes a producer, with advice if records without acknowledgements may be lost.
pub async fn finish(sender: &mut Sender) -> CommandResult {
    sender.finish().await.map_err(|error| match error {
        Error::Unavailable(_) => Failure::unreachable(format!("{error}; use --acks all to see the cause")),
        _ => error.into(),
    })
}
