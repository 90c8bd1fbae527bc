//! Simulated remote storage, which outlives the nodes and fails as real object stores do.
//!
//! Each request takes effect at a random time that is chosen when it is sent: before its response, or long
//! after the sender has timed out, lost leadership or died. The store therefore keeps the timeline of every
//! object name. A read sees the state at the time that its own request takes effect, even if the reader is
//! paused before it gets the response.
//!
//! An upload is stored exactly as it was sent or not at all, as in a store that validates checksums.
//!
//! The store can also violate the contract of [`RemoteStorage`]. A lying store returns empty, truncated and stale
//! listings, omits manifests, and acknowledges writes that it drops. A misplaced host reaches another folder,
//! as after a typo or with an unmounted directory. That folder can hold a stale copy of the objects.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::ops::Range;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use fastrand::Rng;
use net::Chunk;
use remote_storage::RemoteStorage;
use tokio::time::{Instant, sleep_until};

/// Maximum one-way latency of a healthy store.
const HEALTHY_MS: u64 = 10;
/// Maximum one-way latency of a slow request.
const SLOW_MS: u64 = 2_000;
/// The client's request timeout.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);
/// Maximum delay after the timeout with which a request can still take effect.
const LATE_MS: u64 = 30_000;
/// Maximum age of a stale listing.
const STALE_MS: u64 = 10_000;
/// The folder that misplaced hosts reach.
const WRONG_FOLDER: &str = "elsewhere/";

/// The fault injector's handle to the store. Clones share the store.
#[derive(Clone)]
pub struct SimStore(Arc<Mutex<StoreState>>);

/// An object that exists once all pending requests have taken effect.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SimObject {
    /// Its full name.
    pub name: String,
    /// The time at which it was created.
    pub at: Instant,
    /// Its content.
    pub content: Bytes,
}

/// Request counts, for the coverage of a run.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct StoreCounts {
    /// Objects written.
    pub puts: u64,
    /// Reads of objects or ranges.
    pub reads: u64,
    /// Requests that failed without taking effect.
    pub rejected: u64,
    /// Requests that took effect but returned an error.
    pub failed_but_applied: u64,
    /// Requests that took effect after their timeout.
    pub late: u64,
    /// Wrong listings, and writes that were acknowledged and dropped.
    pub lies: u64,
    /// Requests that reached the wrong folder.
    pub misplaced: u64,
}

struct StoreState {
    names: BTreeMap<String, Vec<ObjectChange>>,
    rng: Rng,
    disconnected: BTreeSet<String>,
    misplaced: BTreeSet<String>,
    is_unreliable: bool,
    is_lying: bool,
    /// For each folder, the last time that a removal failed or a listing hid objects that should be removed.
    failed_removals: BTreeMap<String, Instant>,
    /// Names that were used for two different contents.
    reused: BTreeSet<String>,
    counts: StoreCounts,
}

/// One write or removal of an object.
struct ObjectChange {
    at: Instant,
    content: Option<Bytes>,
}

/// The randomly chosen outcome of a request.
#[derive(Clone, Copy)]
struct RequestOutcome {
    /// The time at which it takes effect, if it does.
    at: Option<Instant>,
    responds_at: Instant,
    /// Whether the response is a success. An error says nothing about the effect.
    is_success: bool,
}

/// One host's client of the store.
struct SimStoreClient {
    store: SimStore,
    host: String,
}

impl SimStore {
    /// Creates an empty store whose faults are derived from `seed`.
    pub fn new(seed: u64) -> Self {
        Self(Arc::new(Mutex::new(StoreState {
            names: BTreeMap::new(),
            rng: Rng::with_seed(seed),
            disconnected: BTreeSet::new(),
            misplaced: BTreeSet::new(),
            is_unreliable: false,
            is_lying: false,
            failed_removals: BTreeMap::new(),
            reused: BTreeSet::new(),
            counts: StoreCounts::default(),
        })))
    }

    /// Returns a client for the processes of `host`.
    pub fn client(&self, host: &str) -> Arc<dyn RemoteStorage> {
        Arc::new(SimStoreClient { store: self.clone(), host: host.to_owned() })
    }

    /// Makes the store unreachable from `host`. Requests in flight still arrive.
    pub fn disconnect(&self, host: &str) {
        self.lock().disconnected.insert(host.to_owned());
    }

    /// Makes the store reachable from `host` again.
    pub fn reconnect(&self, host: &str) {
        self.lock().disconnected.remove(host);
    }

    /// Sets whether requests can be slow, fail, take effect despite an error, or take effect much later.
    pub fn set_unreliable(&self, is_unreliable: bool) {
        self.lock().is_unreliable = is_unreliable;
    }

    /// Sets whether listings are wrong and writes are dropped.
    pub fn set_lying(&self, is_lying: bool) {
        self.lock().is_lying = is_lying;
    }

    /// Sets whether `host` reaches another folder than the other hosts.
    pub fn set_misplaced(&self, host: &str, is_misplaced: bool) {
        let misplaced = &mut self.lock().misplaced;
        if is_misplaced {
            misplaced.insert(host.to_owned());
        } else {
            misplaced.remove(host);
        }
    }

    /// Replaces the folder of misplaced hosts with a copy of the objects, which gets no later changes.
    pub fn copy_to_wrong_folder(&self) {
        let objects = self.objects();
        let mut state = self.lock();
        state.names.retain(|name, _| !name.starts_with(WRONG_FOLDER));
        for SimObject { name, at, content } in objects {
            state.change(&format!("{WRONG_FOLDER}{name}"), at, Some(content));
        }
    }

    /// Flips a bit in byte `position` of an object.
    pub fn flip_bit(&self, name: &str, position: usize) {
        let mut state = self.lock();
        for content in state.names.get_mut(name).into_iter().flatten().filter_map(|it| it.content.as_mut()) {
            let mut bytes = content.to_vec();
            bytes[position] ^= 1;
            *content = bytes.into();
        }
    }

    /// Clears all faults. Requests that timed out may still take effect.
    pub fn heal(&self) {
        let mut state = self.lock();
        state.disconnected.clear();
        state.misplaced.clear();
        (state.is_unreliable, state.is_lying) = (false, false);
    }

    /// Returns the objects that exist in the end, sorted by name.
    pub fn objects(&self) -> Vec<SimObject> {
        let state = self.lock();
        let names = state.names.iter().filter(|(name, _)| !name.starts_with(WRONG_FOLDER));
        let objects = names.filter_map(|(name, changes)| {
            // Rewriting an object does not change its creation time.
            let first = changes.iter().rev().take_while(|change| change.content.is_some()).last()?;
            Some(SimObject { name: name.clone(), at: first.at, content: first.content.clone()? })
        });
        objects.collect()
    }

    /// Returns every write, with its time, to a name that contains `part` and ends with `ending`.
    pub fn written(&self, part: &str, ending: &str) -> Vec<(Instant, Bytes)> {
        let state = self.lock();
        let names = state.names.iter().filter(|(name, _)| name.contains(part) && name.ends_with(ending));
        let written = names.flat_map(|(_, changes)| changes);
        written.filter_map(|change| Some((change.at, change.content.clone()?))).collect()
    }

    /// Returns the last time that a removal in `folder` failed.
    pub fn failed_removal(&self, folder: &str) -> Option<Instant> {
        self.lock().failed_removals.get(folder).copied()
    }

    /// Returns the names that were used for two different contents, which must never happen.
    pub fn reused(&self) -> Vec<String> {
        self.lock().reused.iter().cloned().collect()
    }

    /// Returns the request counts so far.
    pub fn counts(&self) -> StoreCounts {
        self.lock().counts
    }

    fn lock(&self) -> MutexGuard<'_, StoreState> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl StoreState {
    fn random_outcome(&mut self, host: &str) -> RequestOutcome {
        let now = Instant::now();
        let mut delay = |max| Duration::from_millis(self.rng.u64(0..=max));
        let (outbound, inbound) = (delay(HEALTHY_MS), delay(HEALTHY_MS));
        let success = |outbound, inbound| RequestOutcome {
            at: Some(now + outbound),
            responds_at: now + outbound + inbound,
            is_success: true,
        };
        if self.disconnected.contains(host) {
            self.counts.rejected += 1;
            // Some requests fail immediately, and others time out.
            let responds_at = now + if self.rng.bool() { outbound } else { REQUEST_TIMEOUT };
            return RequestOutcome { at: None, responds_at, is_success: false };
        }
        if !self.is_unreliable {
            return success(outbound, inbound);
        }
        let (slow, late) = (delay(SLOW_MS), delay(LATE_MS));
        match self.rng.u8(..8) {
            0..=1 => success(outbound, inbound),
            2..=3 => success(slow, inbound),
            4 => success(outbound, slow),
            5 => {
                self.counts.rejected += 1;
                RequestOutcome { at: None, is_success: false, ..success(slow, inbound) }
            }
            6 => {
                self.counts.failed_but_applied += 1;
                RequestOutcome { is_success: false, ..success(outbound, inbound) }
            }
            _ => {
                self.counts.late += 1;
                RequestOutcome {
                    at: Some(now + REQUEST_TIMEOUT + late),
                    responds_at: now + REQUEST_TIMEOUT,
                    is_success: false,
                }
            }
        }
    }

    fn change(&mut self, name: &str, at: Instant, content: Option<Bytes>) {
        let changes = self.names.entry(name.to_owned()).or_default();
        let others = changes.iter().filter_map(|change| change.content.as_ref());
        if content.as_ref().is_some_and(|content| others.into_iter().any(|other| other != content)) {
            self.reused.insert(name.to_owned());
        }
        let index = changes.partition_point(|change| change.at <= at);
        changes.insert(index, ObjectChange { at, content });
    }

    /// Lists the objects directly in `folder`.
    fn list(&mut self, folder: &str, mut at: Instant) -> Vec<String> {
        let lie = self.is_lying.then(|| self.rng.u8(..10));
        if lie == Some(0) {
            at = at.checked_sub(Duration::from_millis(self.rng.u64(1..=STALE_MS))).unwrap_or(at);
        }
        let mut names = self.names_in(&format!("{folder}/"), at);
        names.retain(|name| !name.contains('/'));
        match lie {
            Some(0) => {}
            Some(1) => names.clear(),
            Some(2) => names.truncate(self.rng.usize(..names.len().max(1))),
            Some(lie @ 3..=6) => {
                omit_manifests(&mut names, lie % 2 == 0);
                self.failed_removals.insert(folder.to_owned(), Instant::now());
            }
            _ => return names,
        }
        self.counts.lies += 1;
        names
    }

    /// Returns the content of `name` at time `at`.
    fn content(&self, name: &str, at: Instant) -> Option<&Bytes> {
        let changes = self.names.get(name)?;
        let last = changes.partition_point(|change| change.at <= at).checked_sub(1)?;
        changes[last].content.as_ref()
    }

    /// Returns the names under `prefix` that existed at time `at`, without the prefix.
    fn names_in(&self, prefix: &str, at: Instant) -> Vec<String> {
        let names = self.names.range(prefix.to_owned()..).map(|(name, _)| name);
        let names = names.take_while(|name| name.starts_with(prefix));
        names
            .filter(|name| self.content(name, at).is_some())
            .map(|name| name[prefix.len()..].to_owned())
            .collect()
    }
}

/// Omits the manifests of earlier leaders. With `only_newest`, omits only their last one if its predecessor
/// still exists, so that the predecessor looks like the newest.
fn omit_manifests(names: &mut Vec<String>, only_newest: bool) {
    let generation = |name: &str| -> Option<(u32, u32)> {
        let (epoch, write) = name.strip_suffix(".manifest")?.split_once('-')?;
        epoch.parse().ok().zip(write.parse().ok())
    };
    let mut earlier: Vec<(u32, u32)> = names.iter().filter_map(|name| generation(name)).collect();
    let Some(&(last_epoch, _)) = earlier.last() else { return };
    earlier.retain(|(epoch, _)| *epoch < last_epoch);
    if let [.., before, newest] = earlier[..]
        && only_newest
        && newest == (before.0, before.1 + 1)
        && before.1 > 0
    {
        earlier = vec![newest];
    }
    names.retain(|name| generation(name).is_none_or(|it| !earlier.contains(&it)));
}

impl RequestOutcome {
    /// Waits for the response.
    async fn await_response(self) -> io::Result<()> {
        sleep_until(self.responds_at).await;
        let failed = || io::Error::new(io::ErrorKind::TimedOut, "simulated remote storage failure");
        self.is_success.then_some(()).ok_or_else(failed)
    }
}

impl SimStoreClient {
    /// Returns the name that a request from this host actually reaches.
    fn resolve(&self, name: &str) -> String {
        let mut state = self.store.lock();
        let is_misplaced = state.misplaced.contains(&self.host);
        state.counts.misplaced += u64::from(is_misplaced);
        format!("{}{name}", if is_misplaced { WRONG_FOLDER } else { "" })
    }

    /// Performs a read-only request, and returns the time at which it took effect.
    async fn read_request(&self) -> io::Result<Instant> {
        let outcome = self.store.lock().random_outcome(&self.host);
        outcome.await_response().await?;
        Ok(outcome.at.expect("a successful request took effect"))
    }

    async fn content(&self, name: &str) -> io::Result<Bytes> {
        let name = &self.resolve(name);
        let at = self.read_request().await?;
        let mut state = self.store.lock();
        state.counts.reads += 1;
        state.content(name, at).cloned().ok_or_else(|| io::ErrorKind::NotFound.into())
    }
}

#[async_trait]
impl RemoteStorage for SimStoreClient {
    async fn put(&self, name: &str, content: Vec<Chunk>) -> io::Result<()> {
        let (name, content) = (&self.resolve(name), collect_bytes(&content)?);
        let outcome = {
            let mut state = self.store.lock();
            let outcome = state.random_outcome(&self.host);
            let is_dropped = state.is_lying && state.rng.u8(..8) == 0;
            state.counts.lies += u64::from(is_dropped);
            if let Some(at) = outcome.at.filter(|_| !is_dropped) {
                state.counts.puts += 1;
                state.change(name, at, Some(content));
            }
            outcome
        };
        outcome.await_response().await
    }

    async fn read(&self, name: &str, range: Range<u64>) -> io::Result<Bytes> {
        let content = self.content(name).await?;
        let index = |at: u64| usize::try_from(at).ok().filter(|at| *at <= content.len());
        match (index(range.start), index(range.end)) {
            (Some(from), Some(to)) => Ok(content.slice(from..to)),
            _ => Err(io::ErrorKind::UnexpectedEof.into()),
        }
    }

    async fn read_all(&self, name: &str) -> io::Result<Bytes> {
        self.content(name).await
    }

    async fn list(&self, folder: &str) -> io::Result<Vec<String>> {
        let folder = self.resolve(folder);
        let at = self.read_request().await?;
        Ok(self.store.lock().list(&folder, at))
    }

    async fn remove(&self, name: &str) -> io::Result<()> {
        let name = &self.resolve(name);
        let outcome = {
            let mut state = self.store.lock();
            let outcome = state.random_outcome(&self.host);
            if let Some(at) = outcome.at {
                state.change(name, at, None);
            }
            if !outcome.is_success || name.starts_with(WRONG_FOLDER) {
                let folder =
                    name.trim_start_matches(WRONG_FOLDER).rsplit_once('/').map_or("", |(folder, _)| folder);
                state.failed_removals.insert(folder.to_owned(), Instant::now());
            }
            outcome
        };
        outcome.await_response().await
    }

    async fn clear(&self, folder: &str) -> io::Result<()> {
        let folder = self.resolve(folder);
        let outcome = {
            let mut state = self.store.lock();
            let outcome = state.random_outcome(&self.host);
            if let Some(at) = outcome.at {
                let prefix = format!("{folder}/");
                for name in state.names_in(&prefix, at) {
                    state.change(&format!("{prefix}{name}"), at, None);
                }
            }
            outcome
        };
        outcome.await_response().await
    }
}

/// Copies the chunks into memory, because their files may be deleted before the upload takes effect.
fn collect_bytes(chunks: &[Chunk]) -> io::Result<Bytes> {
    let mut buffer = Vec::new();
    for chunk in chunks {
        match chunk {
            Chunk::Bytes(bytes) => buffer.extend_from_slice(bytes),
            Chunk::File { file, offset, len } => {
                let from = buffer.len();
                buffer.resize(from + len, 0);
                if file.read_at(&mut buffer[from..], *offset)? < *len {
                    return Err(io::ErrorKind::UnexpectedEof.into());
                }
            }
        }
    }
    Ok(buffer.into())
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use bytes::Bytes;
    use net::Chunk;
    use tokio::time::{sleep, timeout};

    use super::{LATE_MS, REQUEST_TIMEOUT, SimStore};

    fn chunk(text: &'static str) -> Vec<Chunk> {
        vec![Chunk::Bytes(Bytes::from_static(text.as_bytes()))]
    }

    #[tokio::test(start_paused = true)]
    async fn a_write_is_immediately_visible_to_other_hosts() {
        let store = SimStore::new(1);
        let (one, other) = (store.client("n1"), store.client("n2"));
        one.put("t/0/a", chunk("abc")).await.expect("the store is healthy");
        assert_eq!(other.list("t/0").await.expect("the store is healthy"), ["a"]);
        assert!(other.list("t").await.expect("the store is healthy").is_empty(), "a folder is not an object");
        assert_eq!(other.read("t/0/a", 1..3).await.expect("the object exists"), "bc");
        assert!(other.read("t/0/a", 1..4).await.is_err(), "the range exceeds the object");
        other.remove("t/0/a").await.expect("the store is healthy");
        assert!(one.read_all("t/0/a").await.is_err());
        assert_eq!(store.objects(), []);
    }

    #[tokio::test(start_paused = true)]
    async fn a_disconnected_host_changes_nothing() {
        let store = SimStore::new(1);
        let host = store.client("n1");
        store.disconnect("n1");
        assert!(host.put("t/0/a", chunk("abc")).await.is_err());
        store.reconnect("n1");
        assert!(host.list("t/0").await.expect("the host is reconnected").is_empty());
        assert_eq!((store.counts().puts, store.counts().rejected), (0, 1));
    }

    #[tokio::test(start_paused = true)]
    async fn an_unreliable_store_applies_failed_requests_immediately_or_late() {
        let store = SimStore::new(1);
        let host = store.client("n1");
        store.set_unreliable(true);
        let (mut at_once, mut later) = (0, 0);
        for number in 0..100 {
            let name = format!("t/0/{number}");
            if host.put(&name, chunk("abc")).await.is_err() {
                store.heal();
                at_once += usize::from(host.read_all(&name).await.is_ok());
                sleep(REQUEST_TIMEOUT + Duration::from_millis(LATE_MS)).await;
                later += usize::from(host.read_all(&name).await.is_ok());
                store.set_unreliable(true);
            }
        }
        assert!(0 < at_once && at_once < later, "{at_once} of {later}");
        assert_eq!(store.objects().len() as u64, store.counts().puts);
    }

    #[tokio::test(start_paused = true)]
    async fn a_request_takes_effect_even_if_its_sender_is_dropped() {
        let store = SimStore::new(1);
        let host = store.client("n1");
        let sending = timeout(Duration::ZERO, host.put("t/0/a", chunk("abc")));
        assert!(sending.await.is_err(), "the sender is dropped before the response");
        sleep(REQUEST_TIMEOUT).await;
        assert_eq!(host.read_all("t/0/a").await.expect("the write took effect"), "abc");
    }

    #[tokio::test(start_paused = true)]
    async fn reusing_a_name_for_different_content_is_detected() {
        let store = SimStore::new(1);
        let host = store.client("n1");
        for content in ["abc", "abc", "abd"] {
            assert!(store.reused().is_empty());
            host.put("t/0/a", chunk(content)).await.expect("the store is healthy");
        }
        assert_eq!(store.reused(), ["t/0/a"]);
    }
}
