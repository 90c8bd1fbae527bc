//! Panic handling: a panic in any component fails the whole node.
//!
//! Assertions are enabled in release builds, so a broken invariant panics its task. The runtime catches the
//! panic, and the node would keep running without that task, look healthy, and let clients hang. So every
//! task in [`Tasks`](crate::task::Tasks) reports its panic to [`Faults`], and the node stops immediately. A
//! clean shutdown would persist the component's half-finished state and mark it as clean.
//!
//! Work for a single client is the exception: it runs in [`caught`], and a panic fails only that request or
//! connection. Otherwise a retried request could bring down a cluster node by node.

use std::any::Any;
use std::fmt;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::sync::Arc;

use futures_util::FutureExt;
use locks::watch;

use crate::stalls::monitored;

/// Records the first component of a node that panicked. Clones share the record.
#[derive(Clone, Debug, Default)]
pub struct Faults(Arc<watch::Sender<Option<String>>>);

impl Faults {
    /// Runs `work` as the named component of the node. A panic is recorded and then resumed, and a stall names it.
    pub async fn watch<F: Future>(self, component: &'static str, work: F) -> F::Output {
        match monitored(component, caught(work)).await {
            Ok(done) => done,
            Err(panic) => {
                // Keep only the first panic; later ones are usually its consequence.
                self.0.send_if_modified(|first| {
                    let is_first = first.is_none();
                    first.get_or_insert_with(|| format!("{component} panicked: {panic}"));
                    is_first
                });
                panic.resume()
            }
        }
    }

    /// Describes the first panic, if any.
    pub fn first(&self) -> Option<String> {
        self.0.borrow().clone()
    }

    /// Waits until a component has panicked, and describes the panic.
    pub async fn wait(&self) -> String {
        let mut first = self.0.subscribe();
        let first = first.wait_for(Option::is_some).await;
        first.expect("self owns the sender").clone().expect("the value is set")
    }
}

/// A panic that was caught.
pub struct Panic(Box<dyn Any + Send>);

impl Panic {
    /// Resumes unwinding.
    pub fn resume(self) -> ! {
        resume_unwind(self.0)
    }
}

impl fmt::Display for Panic {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let text = self.0.downcast_ref::<&str>().copied();
        f.write_str(
            text.or(self.0.downcast_ref::<String>().map(String::as_str)).unwrap_or("no panic message"),
        )
    }
}

impl fmt::Debug for Panic {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Panic({self})")
    }
}

/// Runs `work` and catches its panic. The caller must repair any state that it was changing.
pub fn catch<T>(work: impl FnOnce() -> T) -> Result<T, Panic> {
    catch_unwind(AssertUnwindSafe(work)).map_err(Panic)
}

/// The async version of [`catch`]. It is not an `async fn`, which would store `work` twice.
pub fn caught<F: Future>(work: F) -> impl Future<Output = Result<F::Output, Panic>> {
    AssertUnwindSafe(work).catch_unwind().map(|ended| ended.map_err(Panic))
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::{Faults, caught};
    use crate::NetworkThreads;
    use crate::task::Tasks;

    #[tokio::test]
    async fn first_panic_is_recorded_on_any_thread() {
        let threads = NetworkThreads::start(1).expect("a thread");
        for placement in [NetworkThreads::none().assign(), threads.assign()] {
            let faults = Faults::default();
            let tasks = Tasks::new(faults.clone());
            tasks.spawn("the first", async {}).await.expect("it does not panic");
            assert!(faults.wait().now_or_never().is_none() && faults.first().is_none());
            for (component, number) in [("the second", 2), ("the third", 3)] {
                let died = tasks
                    .spawn_at(component, &placement, async move { assert!(number == 0, "{number} is left") });
                assert!(
                    died.await.expect_err("it panics").is_panic(),
                    "the panic still reaches the join handle"
                );
            }
            assert_eq!(faults.wait().await, "the second panicked: 2 is left");
            tasks.join_all().await;
        }
    }

    #[tokio::test]
    async fn caught_panic_does_not_fail_the_node() {
        let faults = Faults::default();
        let request = caught(async { panic!("a request") });
        let ended = Tasks::new(faults.clone()).spawn("a connection", request).await.expect("it was caught");
        assert_eq!(ended.map(|()| "done").expect_err("it panicked").to_string(), "a request");
        assert_eq!(faults.first(), None);
    }
}
