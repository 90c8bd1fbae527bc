//! Byte rate throttles for replication (KIP-73), moves between log directories and tiered storage.
//!
//! `leader.replication.throttled.rate` limits what this broker sends, and
//! `follower.replication.throttled.rate` what it fetches, across all partitions in the topics'
//! `throttled.replicas` lists. In-sync replicas are never throttled, because that would delay producers.
//!
//! Kafka requires the operator to remove a throttle, and a forgotten one can keep replicas from catching up
//! months later. Here a replica that is listed by number, as the reassignment tool does, is throttled only
//! while it is being added. `*`, which only operators set, always applies.
//!
//! `replica.move.max.bytes.per.second` needs no lists: it limits what this broker fetches for all replicas
//! that are being added to it. `balancer.max.bytes.per.second` also applies to those that the balancer adds.

use std::collections::BTreeSet;
use std::sync::PoisonError;
use std::time::Duration;

use config::Overrides;
use locks::{Mutex, MutexGuard};
use model::{Millis, NodeId, PartitionIndex};

/// Unused quota accumulates for at most this long, which limits the burst after a pause.
const BURST: Duration = Duration::from_secs(1);
/// The longest delay, so that a changed rate takes effect promptly.
const DELAY_MAX: Duration = Duration::from_secs(1);

/// A token bucket that limits bytes per second. Exceeding it creates a deficit that callers wait out.
pub struct Throttle {
    bucket: Mutex<TokenBucket>,
}

struct TokenBucket {
    /// Bytes per second, or `None` for no limit.
    rate: Option<u64>,
    /// The balance in thousandths of a byte, so that each millisecond adds a whole number. Negative in a
    /// deficit.
    balance: i128,
    filled_at: Millis,
}

/// All throttles of a broker.
pub struct Throttles {
    /// Bytes sent by leaders.
    pub leader: Throttle,
    /// Bytes fetched by followers.
    pub follower: Throttle,
    /// Bytes fetched by replicas that are being added and are not in sync yet.
    pub added: Throttle,
    /// Bytes written by repairs.
    pub repairs: Throttle,
    /// Bytes copied between log directories.
    pub moves: Throttle,
    /// Bytes copied for the balancer's moves to this broker. It has a rate only while there are any.
    pub balancer: Throttle,
    /// Bytes uploaded to the remote storage.
    pub uploads: Throttle,
    /// Bytes downloaded for consumers.
    pub remote_reads: Throttle,
}

impl Throttles {
    /// Creates throttles without limits.
    pub fn new() -> Self {
        let new = Throttle::new;
        Self {
            leader: new(),
            follower: new(),
            added: new(),
            repairs: new(),
            moves: new(),
            balancer: new(),
            uploads: new(),
            remote_reads: new(),
        }
    }
}

impl Throttle {
    fn new() -> Self {
        Self { bucket: Mutex::new(TokenBucket { rate: None, balance: 0, filled_at: Millis::new(0) }) }
    }

    /// Sets the rate. Kafka's default, `i64::MAX`, means no limit.
    pub fn set_rate(&self, now: Millis, rate: Option<i64>) {
        let rate = rate.filter(|rate| *rate < i64::MAX).map(|rate| u64::try_from(rate).unwrap_or(0));
        let mut bucket = self.lock();
        if bucket.rate != rate {
            *bucket = TokenBucket { rate, balance: 0, filled_at: now };
            bucket.balance = bucket.capacity();
        }
    }

    /// Changes the rate, and keeps the balance. Frequent changes thus allow no additional bursts.
    pub fn adjust_rate(&self, now: Millis, rate: Option<u64>) {
        let mut bucket = self.lock();
        bucket.fill(now);
        bucket.rate = rate;
    }

    /// Whether a rate is set.
    pub fn is_limited(&self) -> bool {
        self.lock().rate.is_some()
    }

    /// Records transferred bytes.
    pub fn record(&self, now: Millis, bytes: usize) {
        let mut bucket = self.lock();
        if bucket.rate.is_some() {
            bucket.fill(now);
            bucket.balance -= bytes as i128 * 1000;
        }
    }

    /// Returns the bytes that may be transferred now; zero in a deficit.
    pub fn allowance(&self, now: Millis) -> usize {
        let mut bucket = self.lock();
        bucket.fill(now);
        match bucket.rate {
            None => usize::MAX,
            Some(_) => usize::try_from(bucket.balance.max(0) / 1000).unwrap_or(usize::MAX),
        }
    }

    /// Returns the time until which transfers must wait, if they must.
    pub fn throttled_until(&self, now: Millis) -> Option<Millis> {
        let mut bucket = self.lock();
        bucket.fill(now);
        let rate = i128::from(bucket.rate?);
        if bucket.balance >= 1000 {
            return None;
        }
        let wait = (1000 - bucket.balance).checked_div(rate).map(|millis| millis + 1);
        let wait = wait.and_then(|millis| u64::try_from(millis).ok()).map(Duration::from_millis);
        Some(now.after(wait.unwrap_or(DELAY_MAX).min(DELAY_MAX)))
    }

    fn lock(&self) -> MutexGuard<'_, TokenBucket> {
        self.bucket.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl TokenBucket {
    /// Returns the maximum balance, which is at least one byte.
    fn capacity(&self) -> i128 {
        i128::from(self.rate.unwrap_or(0)).max(1) * BURST.as_millis() as i128
    }

    fn fill(&mut self, now: Millis) {
        let elapsed = now.since(self.filled_at).as_millis() as i128;
        self.filled_at = self.filled_at.max(now);
        // Bytes per second equal thousandths of a byte per millisecond.
        self.balance = (self.balance + elapsed * i128::from(self.rate.unwrap_or(0))).min(self.capacity());
    }
}

/// The throttled replicas of a topic on this broker.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum ThrottledReplicas {
    /// No replicas.
    #[default]
    None,
    /// All replicas: `*`.
    All,
    /// The replicas of these partitions, during a reassignment.
    Listed(BTreeSet<PartitionIndex>),
}

impl ThrottledReplicas {
    /// Parses the topic config `key` for `node`.
    pub fn parse(overrides: &Overrides, key: &str, node: NodeId) -> Self {
        let text = overrides.get(key).map(|text| text.trim()).unwrap_or_default();
        if text == "*" {
            return Self::All;
        }
        let pairs = text.split(',').filter_map(|pair| {
            let (partition, broker) = pair.trim().split_once(':')?;
            let is_local = broker.parse() == Ok(node.get());
            partition.parse().ok().filter(|_| is_local).map(PartitionIndex::new)
        });
        let pairs: BTreeSet<PartitionIndex> = pairs.collect();
        if pairs.is_empty() { Self::None } else { Self::Listed(pairs) }
    }

    /// Whether the throttle applies to the partition. `moving` tells whether a replica is being added.
    pub fn applies_to(&self, partition: PartitionIndex, moving: bool) -> bool {
        match self {
            Self::None => false,
            Self::All => true,
            Self::Listed(partitions) => moving && partitions.contains(&partition),
        }
    }
}

#[cfg(test)]
mod tests {
    use config::Overrides;
    use model::{Millis, NodeId, PartitionIndex};

    use super::{Throttle, ThrottledReplicas};

    /// Transfers pieces of `piece` bytes as fast as allowed for 10 s, and checks the total.
    fn check(rate: i64, piece: usize, expected: std::ops::RangeInclusive<usize>) {
        let throttle = Throttle::new();
        throttle.set_rate(Millis::new(0), Some(rate));
        let mut spent = 0;
        for now in (0..10_000).map(Millis::new) {
            if throttle.allowance(now) > 0 {
                assert_eq!(throttle.throttled_until(now), None);
                throttle.record(now, piece);
                spent += piece;
            } else {
                let until = throttle.throttled_until(now).expect("there is a deficit");
                assert!(until > now && until <= now.after(std::time::Duration::from_secs(1)), "{until:?}");
            }
        }
        assert!(expected.contains(&spent), "{spent} bytes at {rate}");
    }

    #[test]
    fn the_average_rate_holds_for_any_piece_size() {
        // The quota of 10 s, the initial burst of 1 s, and the last piece.
        check(1_000_000, 10_000, 10_900_000..=11_010_000);
        check(1_000_000, 3_000_000, 9_000_000..=15_000_000);
        check(1_000, 10, 10_900..=11_010);
        check(0, 10, 10..=10);
    }

    #[test]
    fn without_a_rate_nothing_is_throttled() {
        let throttle = Throttle::new();
        for rate in [None, Some(i64::MAX)] {
            throttle.set_rate(Millis::new(0), rate);
            throttle.record(Millis::new(0), usize::MAX);
            assert!(!throttle.is_limited());
            assert_eq!(
                (throttle.allowance(Millis::new(1)), throttle.throttled_until(Millis::new(1))),
                (usize::MAX, None)
            );
        }
    }

    /// Checks whether `list` throttles partition 3 on node 7, outside of and during a reassignment.
    fn check_list(list: &str, expected: (bool, bool)) {
        let overrides = Overrides::from([("k".to_owned(), list.to_owned())]);
        let throttled = ThrottledReplicas::parse(&overrides, "k", NodeId::new(7));
        let applies_to = |moving| throttled.applies_to(PartitionIndex::new(3), moving);
        assert_eq!((applies_to(false), applies_to(true)), expected, "{list}");
    }

    #[test]
    fn listed_replicas_are_throttled_during_reassignment_and_a_star_always() {
        check_list("*", (true, true));
        check_list("3:7", (false, true));
        check_list("1:7, 3:7", (false, true));
        check_list("3:1,1:7", (false, false));
        check_list("", (false, false));
    }
}
