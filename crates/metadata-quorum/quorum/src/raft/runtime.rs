//! The async runtime that openraft runs on: tokio, one thread, seeded randomness.
//!
//! Tasks are spawned on the thread's own `LocalSet`. That keeps the quorum off the
//! data plane's threads, and it is what makes a simulation replay: the order in which
//! a crashed node's tasks are dropped then follows the order in which they were
//! spawned, not process-wide task ids.
//!
//! A panic in any task fails the node ([`Faults`]). openraft notices panics in only some of its tasks, and
//! spawns them without identifying their node. So each task inherits the node's `Faults` from its parent,
//! along with the seed.

use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use net::Faults;
use openraft_rt::AsyncRuntime;
use openraft_rt_tokio::TokioRuntime;
use rand::rngs::SmallRng;
use rand::{Rng, SeedableRng};
use tokio::task::JoinHandle;

/// The component name that is reported when a task panics.
const COMPONENT: &str = "the metadata quorum";

/// State that each task inherits from the task that spawned it.
#[derive(Clone)]
struct NodeScope {
    faults: Faults,
    /// The seed of the next random number generator.
    next_seed: Arc<AtomicU64>,
}

tokio::task_local! {
    static NODE: NodeScope;
}

/// Runs `future` with openraft's random numbers derived from `seed`, and with panics reported to `faults`.
pub(crate) fn scope<F: Future>(seed: u64, faults: Faults, future: F) -> impl Future<Output = F::Output> {
    // Hashed, so that nodes with consecutive seeds do not draw the same election timeouts.
    let first_seed = SmallRng::seed_from_u64(seed).next_u64();
    NODE.scope(NodeScope { faults, next_seed: Arc::new(first_seed.into()) }, future)
}

/// Runs `future`, which uses no random numbers, with panics reported to `faults`.
pub(crate) fn scope_without_seed<F: Future>(faults: Faults, future: F) -> impl Future<Output = F::Output> {
    scope(0, faults, future)
}

/// Starts a task of the current node.
pub(crate) fn spawn_local<T: 'static>(future: impl Future<Output = T> + 'static) -> JoinHandle<T> {
    let node = NODE.with(Clone::clone);
    // Boxing gives all tasks one type, so tokio's generic code is instantiated only once.
    let future: Pin<Box<dyn Future<Output = T>>> = Box::pin(future);
    tokio::task::spawn_local(NODE.scope(node.clone(), node.faults.watch(COMPONENT, future)))
}

/// tokio's runtime, with tasks that stay on their thread.
#[derive(Debug)]
pub(crate) struct Runtime(TokioRuntime);

impl AsyncRuntime for Runtime {
    type JoinError = <TokioRuntime as AsyncRuntime>::JoinError;
    type JoinHandle<T: Send + 'static> = <TokioRuntime as AsyncRuntime>::JoinHandle<T>;
    type Sleep = <TokioRuntime as AsyncRuntime>::Sleep;
    type Instant = <TokioRuntime as AsyncRuntime>::Instant;
    type TimeoutError = <TokioRuntime as AsyncRuntime>::TimeoutError;
    type Timeout<R, T: Future<Output = R> + Send> = <TokioRuntime as AsyncRuntime>::Timeout<R, T>;
    type ThreadLocalRng = SmallRng;
    type Mpsc = <TokioRuntime as AsyncRuntime>::Mpsc;
    type Watch = super::watch::Channels;
    type Oneshot = <TokioRuntime as AsyncRuntime>::Oneshot;
    type Mutex<T: Send + 'static> = <TokioRuntime as AsyncRuntime>::Mutex<T>;

    fn spawn<T>(future: T) -> Self::JoinHandle<T::Output>
    where
        T: Future + Send + 'static,
        T::Output: Send + 'static,
    {
        spawn_local(future)
    }

    fn sleep(duration: Duration) -> Self::Sleep {
        TokioRuntime::sleep(duration)
    }

    fn sleep_until(deadline: Self::Instant) -> Self::Sleep {
        TokioRuntime::sleep_until(deadline)
    }

    fn timeout<R, F: Future<Output = R> + Send>(duration: Duration, future: F) -> Self::Timeout<R, F> {
        TokioRuntime::timeout(duration, future)
    }

    fn timeout_at<R, F: Future<Output = R> + Send>(
        deadline: Self::Instant,
        future: F,
    ) -> Self::Timeout<R, F> {
        TokioRuntime::timeout_at(deadline, future)
    }

    fn is_panic(join_error: &Self::JoinError) -> bool {
        TokioRuntime::is_panic(join_error)
    }

    fn thread_rng() -> Self::ThreadLocalRng {
        SmallRng::seed_from_u64(NODE.with(|node| node.next_seed.fetch_add(1, Ordering::Relaxed)))
    }

    fn new(threads: usize) -> Self {
        Self(TokioRuntime::new(threads))
    }

    fn block_on<F, T>(&mut self, future: F) -> T
    where
        F: Future<Output = T>,
    {
        let local = tokio::task::LocalSet::new();
        self.0.block_on(local.run_until(future))
    }
}
