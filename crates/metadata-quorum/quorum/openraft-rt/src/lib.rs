//! The runtime interface between openraft 0.10.2 and `openraft-rt-tokio`, in place of the crate of this name.
//!
//! Version 0.10.2 of `openraft-rt` is not available to this project's builds, and its last alpha lacks items that openraft
//! calls. This crate declares the traits under the names that both sides expect; `openraft-rt-tokio` implements them. To
//! remove it, delete this directory and its `[patch]` entry, and move `openraft-rt-tokio` to 0.10.2.

mod cancel;
mod interfaces;
pub mod mpsc;
mod runtime;
pub mod watch;

use std::any::Any;

pub use futures_util::stream::BoxStream;

pub use cancel::CancelHandle;
pub use interfaces::instant::{self, Instant};
pub use interfaces::mutex::{self, Mutex};
pub use interfaces::oneshot::{self, Oneshot, OneshotSender};
pub use mpsc::{Mpsc, MpscReceiver, MpscSender, MpscWeakSender, SendError, TryRecvError};
pub use runtime::{AsyncRuntime, Select2, Select3, Select4};

/// Only the multi-threaded variant exists here.
pub use std::marker::{Send as OptionalSend, Sync as OptionalSync};
pub use watch::{RecvError, Watch, WatchReceiver, WatchSender};

pub type BoxFuture<'a, T = ()> = futures_util::future::BoxFuture<'a, T>;
pub type BoxAny = Box<dyn Any + Send>;
pub type BoxIterator<'a, T> = Box<dyn Iterator<Item = T> + Send + 'a>;
pub type BoxOnce<'a, A, T = ()> = Box<dyn FnOnce(&A) -> T + Send + 'a>;
pub type BoxAsyncOnceMut<'a, A, T = ()> = Box<dyn FnOnce(&mut A) -> BoxFuture<T> + Send + 'a>;
pub type BoxMaybeAsyncOnceMut<'a, A, T = ()> = Box<dyn FnOnce(&mut A) -> Option<BoxFuture<T>> + Send + 'a>;

/// openraft re-exports this name without using it.
pub mod testing {
    pub enum Suite {}
}
