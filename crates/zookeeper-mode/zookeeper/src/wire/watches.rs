//! The one-time watches of a session, and the events that its owner receives.
//!
//! A server forgets a session's watches when the connection closes. The client therefore tracks the watches that
//! have not been triggered yet, and sets them again on the next connection.

use std::collections::BTreeSet;
use std::io;

use tokio::sync::mpsc::UnboundedReceiver;

use super::messages::{SET_WATCHES_XID, ZkRequest};
use crate::jute::JuteReader;

/// The size of the paths in one setWatches request, well below the server's `jute.maxbuffer`.
const SET_WATCHES_BYTES: usize = 128 << 10;

/// The events of a session, in order. Each watch adds at most one, which bounds the queue.
pub type ZkEvents = UnboundedReceiver<ZkEvent>;

/// A triggered watch, or a change of the session's state.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ZkEvent {
    /// Queued before any read that reflects the change completes. The path is relative to the chroot.
    Watch { path: String, kind: WatchKind },
    /// The connection was lost. The session may still be valid.
    Disconnected,
    /// The session continues on a new connection, with its watches.
    Reconnected,
    /// The session has ended for the given reason. This is the last event.
    Expired(String),
}

/// The change that triggered a watch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WatchKind {
    Created,
    Deleted,
    DataChanged,
    ChildrenChanged,
}

/// The watch that a read request sets, with the server's path.
#[derive(Clone, Debug)]
pub(super) enum WatchRequest {
    Exists(String),
    Data(String),
    Children(String),
}

/// The watches that are set, by the server's path.
#[derive(Default)]
pub(super) struct Watches {
    data: BTreeSet<String>,
    missing: BTreeSet<String>,
    children: BTreeSet<String>,
}

impl Watches {
    /// Records the watch of a request whose response has this error code.
    pub fn on_response(&mut self, request: WatchRequest, error: i32) {
        const NO_NODE: i32 = -101;
        match (request, error) {
            (WatchRequest::Exists(path) | WatchRequest::Data(path), 0) => self.data.insert(path),
            (WatchRequest::Exists(path), NO_NODE) => self.missing.insert(path),
            (WatchRequest::Children(path), 0) => self.children.insert(path),
            _ => false,
        };
    }

    /// Decodes a notification and removes the watches that it triggers. Returns `None` if it is not about a znode.
    pub fn on_notification(&mut self, body: &[u8]) -> io::Result<Option<(String, WatchKind)>> {
        let mut jute = JuteReader::new(body);
        let (kind, _state, path) = (jute.int()?, jute.int()?, jute.text()?);
        let kind = match kind {
            1 => WatchKind::Created,
            2 => WatchKind::Deleted,
            3 => WatchKind::DataChanged,
            4 => WatchKind::ChildrenChanged,
            _ => return Ok(None),
        };
        if kind != WatchKind::ChildrenChanged {
            self.data.remove(&path);
            self.missing.remove(&path);
        }
        if matches!(kind, WatchKind::Deleted | WatchKind::ChildrenChanged) {
            self.children.remove(&path);
        }
        Ok(Some((path, kind)))
    }

    /// Returns the frames that restore all watches as of `zxid`.
    pub fn restore(&self, zxid: i64) -> Vec<Vec<u8>> {
        let frame = |lists: &[Vec<&str>; 3]| ZkRequest::set_watches(zxid, lists).frame(SET_WATCHES_XID);
        let (mut frames, mut lists, mut bytes) = (Vec::new(), [Vec::new(), Vec::new(), Vec::new()], 0);
        for (index, paths) in [&self.data, &self.missing, &self.children].into_iter().enumerate() {
            for path in paths {
                lists[index].push(path.as_str());
                bytes += 4 + path.len();
                if bytes >= SET_WATCHES_BYTES {
                    frames.push(frame(&std::mem::take(&mut lists)));
                    bytes = 0;
                }
            }
        }
        if bytes > 0 {
            frames.push(frame(&lists));
        }
        frames
    }
}

#[cfg(test)]
mod tests {
    use super::{SET_WATCHES_BYTES, WatchRequest, Watches};
    use crate::jute::JuteWriter;

    #[test]
    fn many_watches_are_restored_in_bounded_requests_until_they_are_triggered() {
        let mut watches = Watches::default();
        let paths: Vec<String> =
            (0..10_000).map(|number| format!("/brokers/topics/topic-{number:08}")).collect();
        for path in &paths {
            watches.on_response(WatchRequest::Data(path.clone()), 0);
        }
        watches.on_response(WatchRequest::Children("/missing".to_owned()), -101);
        let frames = watches.restore(1);
        assert_eq!(frames.len(), 3);
        assert!(frames.iter().all(|frame| frame.len() < SET_WATCHES_BYTES + 100));
        for path in &paths {
            watches
                .on_notification(&JuteWriter::default().int(2).int(3).text(path).0)
                .expect("a notification");
        }
        assert!(watches.restore(1).is_empty());
    }
}
