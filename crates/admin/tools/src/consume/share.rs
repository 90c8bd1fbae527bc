//! The loop of `consume --share-group`.
//!
//! Invariant: records are acknowledged only after they have been written to stdout. Acquired records that were not
//! printed are released.

use std::time::Duration;

use client::consumer::{AcknowledgeType, ShareConsumer};

use super::Arguments;
use crate::consume::printer::Printer;
use crate::failure::{CommandResult, Failure};
use crate::interrupt::Interrupt;

/// The time without an available record after which `--exit-at-end` exits.
const END_TIMEOUT: Duration = Duration::from_secs(3);

pub async fn run(mut consumer: ShareConsumer, arguments: &Arguments, mut printer: Printer) -> CommandResult {
    let printed = match (arguments.reject, arguments.release) {
        (true, _) => AcknowledgeType::Reject,
        (_, true) => AcknowledgeType::Release,
        _ => AcknowledgeType::Accept,
    };
    let interrupt = Interrupt::listen()?;
    let consuming = async {
        while printer.remaining > 0 && !interrupt.has_occurred() {
            let mut round = consumer.start_round().await?;
            while printer.remaining > 0
                && let Some(mut delivery) = consumer.next_delivery(&mut round, printer.remaining).await?
            {
                if printer.decoders.is_enabled() {
                    let mut missing = Vec::new();
                    delivery.for_each_record(|id, record| {
                        missing.extend(printer.decoders.missing(&id.topic, record));
                        AcknowledgeType::Release
                    })?;
                    printer.decoders.load(missing).await;
                }
                let mut pushed = Ok(true);
                delivery.for_each_record(|id, record| {
                    if pushed.is_ok() {
                        pushed = printer.push(id, record);
                    }
                    if matches!(pushed, Ok(true)) { printed } else { AcknowledgeType::Release }
                })?;
                while !printer.try_flush().await? {
                    consumer.heartbeat().await?;
                }
                consumer.acknowledge(&mut round, delivery).await?;
                pushed?;
            }
            let idle = consumer.finish_round(&round).await?;
            let is_at_end = arguments.exit_at_end && round.leader_count > 0 && idle >= END_TIMEOUT;
            if is_at_end || arguments.timeout.is_some_and(|timeout| idle >= timeout) {
                break;
            }
        }
        Ok(())
    };
    let outcome = interrupt.run(Box::pin(consuming)).await;
    outcome.and(consumer.leave().await.map_err(Failure::from))
}
