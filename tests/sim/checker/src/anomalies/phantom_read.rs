//! Phantom read: a value that was never sent to this partition or was read before it was sent, or bytes that
//! are not a valid record.

use super::index::{HistoryIndex, PartitionHistory};
use super::{Anomaly, AnomalyClass, Findings};
use crate::history::{OpKind, WRONG_CHECKSUM};

pub(super) fn find(index: &HistoryIndex<'_>, partition: &PartitionHistory<'_>, findings: &mut Findings) {
    for cell in &partition.cells {
        let (value, offset) = (cell.value, cell.offset);
        let sent = partition.send_of(value).map(|(sent, _)| sent.op);
        let early = |op| sent.is_none_or(|sent| index.history.op(op).is_before(sent));
        let Some(read) = partition.reads(cell).find(|read| early(read.op)) else { continue };
        let (ops, description) = match sent {
            None => (vec![read.op], format!("{value} was read at offset {offset} but never sent")),
            Some(sent) => {
                let description = format!("{value} was read at offset {offset} before it was sent");
                (vec![read.op, sent.id], description)
            }
        };
        findings.add(Anomaly {
            offset: Some(offset),
            values: vec![value],
            ..partition.anomaly(AnomalyClass::PhantomRead, ops, description)
        });
    }
    for op in &partition.responses {
        // A broker sends cached batches without reading them, so the reader may be the first to see damage.
        if let OpKind::Corrupt { position, reason, .. } = &op.kind
            && !(reason == WRONG_CHECKSUM
                && partition.corruptions.iter().any(|it| it.contains(op.invoked.at)))
        {
            let description = format!("the data read at position {position} is corrupt: {reason}");
            let anomaly = partition.anomaly(AnomalyClass::PhantomRead, vec![op.id], description);
            findings.add(Anomaly { offset: Some(*position), ..anomaly });
        }
    }
}
