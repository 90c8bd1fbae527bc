//! Task spawning that a simulation can control.
//!
//! Normally a node's tasks run on any thread of the runtime. Inside [`Confined`] they belong to the
//! `LocalSet` in which they were spawned: they run only when it is polled, and dropping it drops them all in
//! spawn order. So one thread can run many nodes, and pause or kill each one atomically.

use std::cell::Cell;
use std::pin::Pin;
use std::task::{Context, Poll};

use tokio::task::JoinHandle;
use tokio_util::task::TaskTracker;

use crate::faults::Faults;
use crate::threads::{Executor, ThreadPlacement};

thread_local! {
    static CONFINED: Cell<bool> = const { Cell::new(false) };
}

/// A type-erased task, so that the runtime's generic code is instantiated only once per output type.
type Task<T> = Pin<Box<dyn Future<Output = T> + Send>>;

fn boxed<F>(future: F) -> Task<F::Output>
where
    F: Future + Send + 'static,
{
    Box::pin(future)
}

/// Spawns a task on the current network thread or runtime or, inside [`Confined`], in the current `LocalSet`.
pub fn spawn<F>(future: F) -> JoinHandle<F::Output>
where
    F: Future<Output: Send + 'static> + Send + 'static,
{
    spawn_boxed(boxed(future))
}

fn spawn_boxed<F>(future: F) -> JoinHandle<F::Output>
where
    F: Future<Output: Send + 'static> + Send + 'static,
{
    match Executor::current() {
        _ if CONFINED.get() => tokio::task::spawn_local(future),
        Some(executor) => executor.spawn(future),
        None => tokio::spawn(future),
    }
}

/// A set of tasks that their owner can wait for. A panic in any of them fails the node.
#[derive(Clone, Debug)]
pub struct Tasks {
    running: TaskTracker,
    faults: Faults,
}

impl Tasks {
    /// Creates an empty set whose panics are reported to `faults`.
    pub fn new(faults: Faults) -> Self {
        Self { running: TaskTracker::new(), faults }
    }

    /// Spawns a task. `component` names it in the report of a panic.
    pub fn spawn<F>(&self, component: &'static str, future: F) -> JoinHandle<F::Output>
    where
        F: Future<Output: Send + 'static> + Send + 'static,
    {
        spawn_boxed(self.watched(component, boxed(future)))
    }

    /// Spawns a task on the thread of `placement`.
    pub fn spawn_at<F>(
        &self,
        component: &'static str,
        placement: &ThreadPlacement,
        future: F,
    ) -> JoinHandle<F::Output>
    where
        F: Future<Output: Send + 'static> + Send + 'static,
    {
        match placement.executor() {
            Some(thread) => thread.spawn(self.watched(component, boxed(future))),
            None => self.spawn(component, future),
        }
    }

    fn watched<T: Send + 'static>(
        &self,
        component: &'static str,
        task: Task<T>,
    ) -> impl Future<Output = T> + Send + use<T> {
        self.running.track_future(self.faults.clone().watch(component, task))
    }

    /// Waits until every task has ended, normally or not.
    pub async fn join_all(&self) {
        self.running.close();
        self.running.wait().await;
    }
}

/// Wraps a future, usually a `LocalSet`, so that tasks spawned while it is polled stay in that set.
#[derive(Debug)]
pub struct Confined<F>(pub F);

impl<F: Future + Unpin> Future for Confined<F> {
    type Output = F::Output;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<F::Output> {
        let _guard = ConfinementGuard::enter();
        Pin::new(&mut self.0).poll(cx)
    }
}

/// Restores the previous confinement on drop, including when a poll panics.
struct ConfinementGuard(bool);

impl ConfinementGuard {
    fn enter() -> Self {
        Self(CONFINED.replace(true))
    }
}

impl Drop for ConfinementGuard {
    fn drop(&mut self) {
        CONFINED.set(self.0);
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use tokio::task::LocalSet;

    use super::{Confined, spawn};

    #[tokio::test]
    async fn a_confined_task_and_its_children_end_with_their_local_set() {
        let counter = Arc::new(());
        let local = LocalSet::new();
        let (parent, child) = (counter.clone(), counter.clone());
        local.spawn_local(async move {
            spawn(async move {
                let _child = child;
                std::future::pending::<()>().await;
            });
            let _parent = parent;
            std::future::pending::<()>().await;
        });
        let mut confined = Confined(local);
        for _ in 0..3 {
            assert!(poll_once(&mut confined).is_none(), "both wait forever");
        }
        assert_eq!(Arc::strong_count(&counter), 3);
        drop(confined);
        assert_eq!(Arc::strong_count(&counter), 1, "no task is left on the runtime");
    }

    /// Polls `future` once.
    fn poll_once<F: Future + Unpin>(future: &mut F) -> Option<F::Output> {
        let mut cx = std::task::Context::from_waker(std::task::Waker::noop());
        match std::pin::Pin::new(future).poll(&mut cx) {
            std::task::Poll::Ready(done) => Some(done),
            std::task::Poll::Pending => None,
        }
    }
}
