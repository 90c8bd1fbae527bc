//! Audit log events, and rate limiting of authentication and authorization failures.
//!
//! The first occurrence of a failure is logged at once. Repeats within [`WINDOW`] are counted and logged as a
//! summary when the window ends, so a client that is denied a thousand times per second produces two lines
//! per minute. The number of distinct failures is bounded too, in total and per address, because a client can
//! invent names at no cost.

use std::collections::BTreeMap;
use std::time::Duration;

use core::net::IpAddr;
use model::Millis;

/// The time for which repeats are counted before they are logged.
pub const WINDOW: Duration = Duration::from_secs(60);
/// The maximum number of distinct failures that are logged in one window.
const FAILURES_MAX: usize = 256;
/// The same limit for one address, so that one client cannot crowd out the others.
const FAILURES_PER_ADDRESS_MAX: usize = 32;
/// Longer texts are truncated, because names and configs can be as large as a request.
const TEXT_BYTES_MAX: usize = 512;

/// The category of an event.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum EventKind {
    /// An authentication failure, or a login to the web console.
    Login,
    /// An authorization failure.
    Access,
    /// A successful or failed administrative change.
    Change,
}

/// One audit event.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Event {
    /// The category.
    pub kind: EventKind,
    /// The principal, such as `User:alice`. For an authentication failure, the claimed identity.
    pub principal: String,
    /// The client's address.
    pub address: IpAddr,
    /// The ACL operation or the API.
    pub operation: String,
    /// The resource, such as `Topic:orders`.
    pub resource: String,
    /// `denied`, `refused`, `done`, or Kafka's name of an error.
    pub outcome: String,
    /// Further details. Never contains a secret.
    pub detail: String,
    /// The node that made the change for a user of its web console, as `PRINCIPAL at ADDRESS`. Otherwise empty.
    pub via: String,
}

/// The failures of the current window.
#[derive(Debug, Default)]
pub struct AuditLimiter {
    /// The end of the window; `None` if there was no failure.
    due: Option<Millis>,
    /// The number of repeats of each event since it was logged.
    repeated: BTreeMap<Event, u64>,
    per_address: BTreeMap<IpAddr, usize>,
    /// The number of failures over the limits.
    suppressed: u64,
}

/// The summary that is logged when a window ends.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Summary {
    /// The repeated events with their counts.
    pub repeated: Vec<(Event, u64)>,
    /// The number of failures that were not logged individually.
    pub suppressed: u64,
}

impl EventKind {
    /// Returns the name used in the log.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Login => "login",
            Self::Access => "access",
            Self::Change => "change",
        }
    }
}

impl Event {
    /// Truncates the texts to a bounded length.
    pub fn truncated(mut self) -> Self {
        let texts =
            [&mut self.principal, &mut self.operation, &mut self.resource, &mut self.detail, &mut self.via];
        for text in texts.into_iter().filter(|text| text.len() > TEXT_BYTES_MAX) {
            text.truncate(text.floor_char_boundary(TEXT_BYTES_MAX));
            text.push('…');
        }
        self
    }
}

impl AuditLimiter {
    /// Records a failure, and returns whether to log it now.
    pub fn record(&mut self, now: Millis, event: &Event) -> bool {
        self.due.get_or_insert(now.after(WINDOW));
        if let Some(times) = self.repeated.get_mut(event) {
            *times += 1;
            return false;
        }
        let address_count = self.per_address.get(&event.address).copied().unwrap_or_default();
        if self.repeated.len() >= FAILURES_MAX || address_count >= FAILURES_PER_ADDRESS_MAX {
            self.suppressed += 1;
            return false;
        }
        self.per_address.insert(event.address, address_count + 1);
        self.repeated.insert(event.clone(), 0);
        assert!(self.per_address.len() <= self.repeated.len(), "an address was counted without an event");
        true
    }

    /// Returns when the next summary is due.
    pub fn due(&self) -> Option<Millis> {
        self.due
    }

    /// Ends the window and returns its summary.
    pub fn take_summary(&mut self) -> Summary {
        let Self { repeated, suppressed, .. } = std::mem::take(self);
        Summary { repeated: repeated.into_iter().filter(|(_, times)| *times > 0).collect(), suppressed }
    }
}

#[cfg(test)]
mod tests {
    use core::net::{IpAddr, Ipv4Addr};

    use model::Millis;

    use super::{AuditLimiter, Event, EventKind, FAILURES_MAX, FAILURES_PER_ADDRESS_MAX, Summary, WINDOW};

    fn denied(address: usize, topic: usize) -> Event {
        let address = u32::try_from(address).expect("few");
        Event {
            kind: EventKind::Access,
            principal: "User:alice".to_owned(),
            address: IpAddr::V4(Ipv4Addr::from_bits(address)),
            operation: "Write".to_owned(),
            resource: format!("Topic:t{topic}"),
            outcome: "denied".to_owned(),
            detail: "Produce".to_owned(),
            via: String::new(),
        }
    }

    #[test]
    fn a_failure_is_logged_at_once_and_its_repeats_at_the_end_of_the_window() {
        let (mut limiter, start) = (AuditLimiter::default(), Millis::new(5));
        assert_eq!(limiter.due(), None);
        let logged = (0..1_000).filter(|_| limiter.record(start, &denied(1, 1))).count();
        assert!(limiter.record(start.after(WINDOW / 2), &denied(1, 2)), "another topic is a distinct event");
        assert_eq!((logged, limiter.due()), (1, Some(start.after(WINDOW))));
        assert_eq!(limiter.take_summary(), Summary { repeated: vec![(denied(1, 1), 999)], suppressed: 0 });
        assert_eq!((limiter.due(), limiter.take_summary()), (None, Summary::default()));
        assert!(limiter.record(start.after(WINDOW), &denied(1, 1)), "a new window logs it again");
    }

    #[test]
    fn made_up_names_and_addresses_do_not_fill_the_log() {
        let mut limiter = AuditLimiter::default();
        let logged =
            (0..10_000).filter(|topic| limiter.record(Millis::default(), &denied(0, *topic))).count();
        assert_eq!(logged, FAILURES_PER_ADDRESS_MAX);
        assert!(limiter.record(Millis::default(), &denied(1, 1)), "other addresses are still logged");
        let logged =
            (2..10_000).filter(|address| limiter.record(Millis::default(), &denied(*address, 1))).count();
        assert_eq!(logged + FAILURES_PER_ADDRESS_MAX + 1, FAILURES_MAX);
        let all = 10_000 + 1 + 9_998;
        assert_eq!(
            limiter.take_summary(),
            Summary { repeated: Vec::new(), suppressed: all - FAILURES_MAX as u64 }
        );
    }

    #[test]
    fn a_long_text_is_truncated_at_a_character_boundary() {
        let event = Event { principal: format!("User:{}", "ä".repeat(100_000)), ..denied(1, 1) }.truncated();
        assert!(event.principal.len() < 520 && event.principal.ends_with("ä…"), "{}", event.principal);
        assert_eq!(denied(1, 1).truncated(), denied(1, 1));
    }
}
