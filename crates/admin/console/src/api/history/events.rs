//! Stores the newest events of the metadata log in bounded memory.
//!
//! The records of one action become one event: a new topic includes its partitions and configs. Leader and ISR changes
//! have their own limit, because one broker restart can produce more of them than a year of administration.

use std::collections::VecDeque;
use std::sync::Arc;

use diagnosis::history::{Action, Event, FieldChange, FieldValue, ResourceKind};

/// The limits for the estimated sizes: about 50,000 topic creations, and 20,000 partition changes.
const CHANGE_BYTES_MAX: usize = 24 << 20;
const PARTITION_BYTES_MAX: usize = 8 << 20;
pub(super) const PARTITIONS: &str = "partitions";

/// The retained events.
#[derive(Default)]
pub(super) struct EventStore {
    changes: BoundedEvents,
    partitions: BoundedEvents,
}

#[derive(Default)]
struct BoundedEvents {
    events: VecDeque<Arc<Event>>,
    bytes: usize,
    /// The time of the newest event that was dropped.
    dropped_until: Option<i64>,
}

impl EventStore {
    /// Adds the next event of the log.
    pub(super) fn add(&mut self, mut event: Event) {
        let change = &mut event.change;
        match (change.resource.kind, change.action) {
            (ResourceKind::Partition, Action::Created) => return self.add_partition(event),
            (ResourceKind::Partition, _) => {
                if change.fields.len() > 1 {
                    change.fields.retain(|field| field.name != "directories");
                }
                if !is_requested(&event) {
                    return self.partitions.push(event, PARTITION_BYTES_MAX);
                }
            }
            (ResourceKind::Topic, Action::Deleted) => {
                // The log shows the end of the topic's configs as an event at the same offset.
                let configs =
                    self.changes.pop_if(|last| last.offset == event.offset && is_same_topic(last, &event));
                event.change.fields.extend(configs.into_iter().flat_map(|it| it.change.fields));
            }
            (ResourceKind::Topic, Action::Changed) => {
                let is_creation =
                    |last: &Event| last.change.action == Action::Created && continues(last, &event);
                if let Some(mut creation) = self.changes.pop_if(is_creation) {
                    creation.change.fields.append(&mut event.change.fields);
                    event = creation;
                }
            }
            _ => {}
        }
        self.changes.push(event, CHANGE_BYTES_MAX);
    }

    /// Counts a new partition in the event that creates or grows its topic.
    fn add_partition(&mut self, mut event: Event) {
        let index = event.change.resource.partition.take().unwrap_or(0);
        let number = |number: i64| FieldValue::Text(number.to_string());
        let replicas =
            match event.change.fields.iter().find(|field| field.name == "replicas").map(|it| &it.after) {
                Some(FieldValue::Text(replicas)) => replicas.split(',').count(),
                _ => 0,
            };
        let previous = self.changes.pop_if(|last| !last.change.resource.is_config && continues(last, &event));
        let mut topic = previous.unwrap_or_else(|| {
            (event.change.resource.kind, event.change.action) = (ResourceKind::Topic, Action::Changed);
            event.change.fields.clear();
            event
        });
        let (fields, after) = (&mut topic.change.fields, number(i64::from(index) + 1));
        match fields.iter_mut().find(|field| field.name == PARTITIONS) {
            Some(field) => field.after = after,
            None if index > 0 => {
                fields.push(FieldChange { name: PARTITIONS.into(), before: number(index.into()), after })
            }
            None => {
                let new = |name: &'static str, after| FieldChange {
                    name: name.into(),
                    before: FieldValue::Absent,
                    after,
                };
                let factor = FieldValue::Text(replicas.to_string());
                fields.splice(0..0, [new(PARTITIONS, after), new("replication factor", factor)]);
            }
        }
        self.changes.push(topic, CHANGE_BYTES_MAX);
    }

    /// Returns all events in the order of the log.
    pub(super) fn to_vec(&self) -> Vec<Arc<Event>> {
        let mut all: Vec<_> = self.changes.events.iter().chain(&self.partitions.events).cloned().collect();
        all.sort_by_key(|event| event.offset);
        all
    }

    /// Returns the times up to which administrative changes and partition changes were dropped.
    pub(super) fn dropped_until(&self) -> (Option<i64>, Option<i64>) {
        (self.changes.dropped_until, self.partitions.dropped_until)
    }
}

impl BoundedEvents {
    fn push(&mut self, mut event: Event, bytes_max: usize) {
        event.change.fields.shrink_to_fit();
        self.bytes += estimate_bytes(&event);
        self.events.push_back(Arc::new(event));
        while self.bytes > bytes_max
            && let Some(oldest) = self.events.pop_front()
        {
            self.bytes -= estimate_bytes(&oldest);
            self.dropped_until = Some(oldest.time);
        }
    }

    fn pop_if(&mut self, is_selected: impl Fn(&Event) -> bool) -> Option<Event> {
        self.events.back().filter(|last| is_selected(last))?;
        let last = self.events.pop_back()?;
        self.bytes -= estimate_bytes(&last);
        Some(Arc::unwrap_or_clone(last))
    }
}

/// Whether a client requested this change of a partition.
pub(super) fn is_requested(event: &Event) -> bool {
    let requested = ["reassignment", "reassignment-canceled", "preferred-election", "unclean-election"];
    event.cause.as_ref().is_some_and(|cause| requested.contains(&cause.code))
}

/// Whether the event is part of normal replication: an ISR change, also one that completes a reassignment, or the
/// return of a leadership to its preferred replica.
pub(super) fn is_routine(event: &Event) -> bool {
    let is_routine_field = |field: &FieldChange| {
        ["isr", "elr", "unconfirmed", "directories", "replicas", "adding", "removing"].contains(&&*field.name)
    };
    event.change.resource.kind == ResourceKind::Partition
        && !is_requested(event)
        && (event.change.fields.iter().all(is_routine_field)
            || event.cause.as_ref().is_some_and(|cause| cause.code == "leader-rebalance"))
}

fn is_same_topic(last: &Event, next: &Event) -> bool {
    last.change.resource.kind == ResourceKind::Topic && last.change.resource.name == next.change.resource.name
}

fn continues(last: &Event, next: &Event) -> bool {
    last.time == next.time && last.change.action != Action::Deleted && is_same_topic(last, next)
}

fn estimate_bytes(event: &Event) -> usize {
    let text = |value: &FieldValue| if let FieldValue::Text(text) = value { text.len() } else { 0 };
    let field =
        |it: &FieldChange| size_of::<FieldChange>() + it.name.len() + text(&it.before) + text(&it.after);
    size_of::<Event>()
        + event.change.resource.name.len()
        + event.cause.as_ref().map_or(0, |cause| cause.text.len())
        + event.change.fields.iter().map(field).sum::<usize>()
}
