//! Reconciles KastleTopics, KastleUsers and KastleMirrors.
//!
//! ```text
//!   watches --> store --> one worker for each cluster and kind --> pass: claims, Kafka requests, status
//! ```
//!
//! A pass handles all resources of one kind in a cluster, so its Kafka requests are batched, and it writes to Kubernetes
//! only what has changed. A change of a resource starts a pass, and a timer starts one to correct drift. Workers run
//! concurrently, so an unreachable cluster delays no other.
//!
//! Invariant: a topic, user or mirror without a resource is never changed.

mod binding;
mod context;
mod item;
mod mirrors;
mod pass;
mod publish;
mod secrets;
mod store;
mod topics;
mod users;
mod watch;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::OptionFuture;
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt};
use operator_resources::mirror::KastleMirror;
use operator_resources::topic::KastleTopic;
use operator_resources::user::KastleUser;
use tokio::sync::Notify;
use tokio::time::{Instant, sleep, timeout};

pub use self::binding::CleanupBinding;
use self::context::Context;
use self::pass::{Progress, Reconciled};
use self::store::{EntityKind, WorkerKey};

/// The time after which drift is corrected.
const RESYNC: Duration = Duration::from_secs(30);
/// The first delay of a pass that has work left. It doubles up to [`RESYNC`] while nothing progresses.
const BACKOFF_MIN: Duration = Duration::from_millis(500);
/// A worker pauses for as long as its pass took, up to this time, so that a stream of changes is batched.
const PAUSE_MAX: Duration = Duration::from_secs(1);

/// Reconciles the topics, users and mirrors in `namespaces`, or in all if it is empty. Runs until it is dropped.
pub async fn run(client: kube::Client, namespaces: Vec<String>, cleanup: Option<CleanupBinding>) {
    let context = Context::new(client, namespaces);
    let bindings = OptionFuture::from(cleanup.as_ref().map(|it| it.run(&context).boxed()));
    tokio::join!(watch::run(&context).boxed(), supervise(&context).boxed(), bindings);
}

/// Wakes the workers whose inputs have changed, and starts those that are missing.
async fn supervise(context: &Context) {
    let mut wakers: BTreeMap<WorkerKey, Arc<Notify>> = BTreeMap::new();
    let mut workers = FuturesUnordered::new();
    loop {
        let changed = context.store().take_changed();
        for key in changed {
            if let Some(waker) = wakers.get(&key) {
                waker.notify_one();
                continue;
            }
            let waker = Arc::new(Notify::new());
            wakers.insert(key.clone(), waker.clone());
            workers.push(match key.kind {
                EntityKind::Topic => work::<KastleTopic>(context, key, waker).boxed(),
                EntityKind::User => work::<KastleUser>(context, key, waker).boxed(),
                EntityKind::Mirror => work::<KastleMirror>(context, key, waker).boxed(),
            });
        }
        tokio::select! {
            () = context.changed.notified() => {}
            Some(key) = workers.next() => drop(wakers.remove(&key)),
        }
    }
}

/// Runs passes until the cluster has no resource of this kind.
async fn work<E: Reconciled>(context: &Context, key: WorkerKey, waker: Arc<Notify>) -> WorkerKey {
    let (mut admin, mut backoff) = (None, BACKOFF_MIN);
    loop {
        let entities = context.store().entities::<E>(&key.cluster);
        if entities.is_empty() {
            return key;
        }
        let started = Instant::now();
        let progress = pass::run(context, &key.cluster, &mut admin, entities).await;
        backoff = if progress == Progress::Blocked { (backoff * 2).min(RESYNC) } else { BACKOFF_MIN };
        sleep(started.elapsed().min(PAUSE_MAX)).await;
        let delay = if progress == Progress::Settled { RESYNC } else { backoff };
        if timeout(delay, waker.notified()).await.is_ok() {
            backoff = BACKOFF_MIN;
        }
    }
}
