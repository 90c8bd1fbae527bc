//! The runtime trait that openraft 0.10.2 calls and `openraft-rt-tokio` implements.

use std::fmt::{Debug, Display};
use std::io;
use std::time::Duration;

use crate::cancel::{CancelHandle, run_until};
use crate::mpsc::{Mpsc, MpscReceiver};
use crate::{Instant, Mutex, Oneshot, TryRecvError, Watch};

/// The output of the first of two futures to complete.
pub enum Select2<A, B> {
    First(A),
    Second(B),
}

/// The output of the first of three futures to complete.
pub enum Select3<A, B, C> {
    First(A),
    Second(B),
    Third(C),
}

/// The output of the first of four futures to complete.
pub enum Select4<A, B, C, D> {
    First(A),
    Second(B),
    Third(C),
    Fourth(D),
}

/// Tasks, timers and channels. Each `select` prefers its earlier arguments.
pub trait AsyncRuntime: Debug + Sized + 'static {
    type JoinError: Debug + Display + Send;
    type JoinHandle<T: Send + 'static>: Future<Output = Result<T, Self::JoinError>> + Send + Unpin;
    type Sleep: Future<Output = ()> + Send;
    type Instant: Instant;
    type TimeoutError: Debug + Display + Send;
    type Timeout<O, F: Future<Output = O> + Send>: Future<Output = Result<O, Self::TimeoutError>> + Send;
    type ThreadLocalRng: rand::Rng;
    type Mpsc: Mpsc;
    type Watch: Watch;
    type Oneshot: Oneshot;
    type Mutex<T: Send + 'static>: Mutex<T>;

    fn new(threads: usize) -> Self;
    fn block_on<F: Future<Output = T>, T>(&mut self, future: F) -> T;
    fn spawn<F: Future<Output: Send + 'static> + Send + 'static>(future: F) -> Self::JoinHandle<F::Output>;
    fn sleep(duration: Duration) -> Self::Sleep;
    fn sleep_until(deadline: Self::Instant) -> Self::Sleep;
    fn timeout<O, F: Future<Output = O> + Send>(duration: Duration, future: F) -> Self::Timeout<O, F>;
    fn timeout_at<O, F: Future<Output = O> + Send>(deadline: Self::Instant, future: F)
    -> Self::Timeout<O, F>;
    fn is_panic(error: &Self::JoinError) -> bool;
    fn thread_rng() -> Self::ThreadLocalRng;

    fn run<F: Future<Output = T>, T>(future: F) -> T {
        Self::new(1).block_on(future)
    }

    fn spawn_blocking<F: FnOnce() -> T + Send + 'static, T: Send + 'static>(
        work: F,
    ) -> impl Future<Output = io::Result<T>> + Send {
        let task = tokio::task::spawn_blocking(work);
        async { Ok(task.await?) }
    }

    fn select2<A: Future + Send, B: Future + Send>(
        a: A,
        b: B,
    ) -> impl Future<Output = Select2<A::Output, B::Output>> + Send {
        async {
            tokio::select! {
                biased;
                a = a => Select2::First(a),
                b = b => Select2::Second(b),
            }
        }
    }

    fn select3<A: Future + Send, B: Future + Send, C: Future + Send>(
        a: A,
        b: B,
        c: C,
    ) -> impl Future<Output = Select3<A::Output, B::Output, C::Output>> + Send {
        async {
            tokio::select! {
                biased;
                a = a => Select3::First(a),
                b = b => Select3::Second(b),
                c = c => Select3::Third(c),
            }
        }
    }

    fn select4<A: Future + Send, B: Future + Send, C: Future + Send, D: Future + Send>(
        a: A,
        b: B,
        c: C,
        d: D,
    ) -> impl Future<Output = Select4<A::Output, B::Output, C::Output, D::Output>> + Send {
        async {
            tokio::select! {
                biased;
                a = a => Select4::First(a),
                b = b => Select4::Second(b),
                c = c => Select4::Third(c),
                d = d => Select4::Fourth(d),
            }
        }
    }

    /// Receives a message, or returns `Empty` at `deadline`.
    fn mpsc_recv_deadline<T: Send>(
        receiver: &mut <Self::Mpsc as Mpsc>::Receiver<T>,
        deadline: Self::Instant,
    ) -> impl Future<Output = Result<T, TryRecvError>> + Send {
        async move {
            match receiver.try_recv() {
                Err(TryRecvError::Empty) if Self::Instant::now() < deadline => {}
                result => return result,
            }
            let received = Self::timeout_at(deadline, receiver.recv()).await;
            received.map_err(|_| TryRecvError::Empty)?.ok_or(TryRecvError::Disconnected)
        }
    }

    /// Returns a handle, and a future that yields `None` once the handle is canceled or dropped.
    fn cancellable<F: Future + Send>(
        work: F,
    ) -> (CancelHandle<Self>, impl Future<Output = Option<F::Output>> + Send) {
        let (handle, signal) = CancelHandle::new();
        (handle, run_until(work, signal))
    }

    /// Runs `work`, and yields `None` if `signal` completes first.
    fn cancellable_by<F: Future + Send, S: Future + Send>(
        work: F,
        signal: S,
    ) -> impl Future<Output = Option<F::Output>> + Send {
        run_until(work, signal)
    }
}
