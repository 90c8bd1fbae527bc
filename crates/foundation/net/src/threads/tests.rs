//! Tests the placement of tasks, and the replacement of a blocked thread.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::sync::{mpsc, oneshot};
use tokio::time::Instant;

use super::{NetworkThreads, ThreadPlacement};
use crate::faults::Faults;
use crate::task::{self, Tasks};
use crate::{Network, TcpNetwork};

/// Busy-loops on `placement`, follows migrations, and reports each thread that it runs on.
fn work(tasks: &Tasks, mut placement: ThreadPlacement, seen: mpsc::UnboundedSender<String>) {
    let (tasks, runs_at) = (tasks.clone(), placement.clone());
    tasks.clone().spawn_at("work", &runs_at, async move {
        let here = std::thread::current().name().unwrap_or_default().to_owned();
        if seen.send(here).is_err() {
            return;
        }
        loop {
            let until = Instant::now() + Duration::from_millis(1);
            while Instant::now() < until {}
            if let Some(next) = placement.rebalance(Instant::now()) {
                return work(&tasks, next, seen);
            }
            if seen.is_closed() {
                return;
            }
            tokio::task::yield_now().await;
        }
    });
}

#[tokio::test]
async fn two_busy_tasks_spread_and_a_single_one_stays() {
    for count in [1, 2] {
        let threads = NetworkThreads::start(2).expect("two threads");
        let (tasks, (seen, mut receiver)) = (Tasks::new(Faults::default()), mpsc::unbounded_channel());
        (0..count).for_each(|_| work(&tasks, threads.assign(), seen.clone()));
        let mut thread_names = BTreeSet::new();
        let all = async {
            while thread_names.len() < 2 {
                let thread = receiver.recv().await.expect("a task is running");
                thread_names.insert(thread);
            }
        };
        let timeout = Duration::from_secs(if count == 1 { 1 } else { 60 });
        let spread = tokio::time::timeout(timeout, all).await;
        assert_eq!(spread.is_ok(), count > 1, "{count} on {thread_names:?}");
        drop(receiver);
        tasks.join_all().await;
    }
}

#[tokio::test]
async fn without_threads_a_task_stays_where_it_was_started() {
    let here = std::thread::current().id();
    let mut placement = NetworkThreads::none().assign();
    assert!(placement.rebalance(Instant::now()).is_none());
    let target =
        Tasks::new(Faults::default()).spawn_at("it", &placement, async { std::thread::current().id() });
    assert_eq!(target.await.expect("it does not panic"), here);
}

#[tokio::test]
async fn pinned_tasks_are_assigned_round_robin() {
    let threads = NetworkThreads::start(2).expect("two threads");
    let (tasks, mut names) = (Tasks::new(Faults::default()), Vec::new());
    for number in [0, 1, 2] {
        let name = async { std::thread::current().name().map(str::to_owned) };
        names.push(tasks.spawn_at("it", &threads.pin(number), name).await.expect("no panic"));
    }
    assert!(names[0] == names[2] && names[0] != names[1], "{names:?}");
}

/// Returns one thread, and a placement on it.
fn one_thread() -> (NetworkThreads, ThreadPlacement, Tasks) {
    let threads = NetworkThreads::start(1).expect("a thread");
    let placement = threads.assign();
    (threads, placement, Tasks::new(Faults::default()))
}

/// Checks that a task on `placement` gets a timer and the events of a socket.
async fn assert_serves(tasks: &Tasks, placement: &ThreadPlacement) {
    let mut listener = TcpNetwork.bind("127.0.0.1:0").await.expect("a free port");
    let port = listener.local_addr().expect("bound").port();
    let client = TcpNetwork.connect("127.0.0.1", port).await.expect("it listens");
    let (mut read, mut write) = client.split().expect("registered");
    let (mut requests, mut responses) =
        placement.split(listener.accept().await.expect("the client connected")).expect("registered");
    tasks.spawn_at("echo", placement, async move {
        tokio::time::sleep(Duration::from_millis(1)).await;
        responses.write_u8(requests.read_u8().await?).await
    });
    write.write_u8(7).await.expect("the other end reads");
    let echo = tokio::time::timeout(Duration::from_secs(60), read.read_u8()).await;
    assert_eq!(echo.expect("the thread serves the task").expect("it responds"), 7);
}

#[tokio::test]
async fn blocked_tasks_delay_no_other_task_and_continue_afterwards() {
    let (threads, placement, tasks) = one_thread();
    let lock = Arc::new(Mutex::new(0));
    let (release, released) = std::sync::mpsc::channel::<()>();
    let (holder, (locked, is_locked)) = (lock.clone(), oneshot::channel());
    tasks.spawn_at("the holder", &placement, async move {
        let _guard = holder.lock();
        locked.send(()).expect("the test waits");
        released.recv()
    });
    is_locked.await.expect("it runs");
    for _ in 0..20 {
        let lock = lock.clone();
        tasks.spawn_at("a waiter", &placement, async move {
            *lock.lock().expect("no panic") += 1;
            tokio::time::sleep(Duration::from_millis(1)).await;
            *lock.lock().expect("no panic") += 1;
        });
    }
    assert_serves(&tasks, &placement).await;
    assert_eq!(lock.try_lock().ok().map(|count| *count), None, "the first task is still blocked");
    drop(release);
    tasks.join_all().await;
    assert_eq!(*lock.lock().expect("no panic"), 40);
    assert_serves(&tasks, &placement).await;
    let blocked = threads.blocked();
    assert!(blocked.iter().map(|(_, it)| it.count).sum::<u64>() >= 21, "{blocked:?}");
    assert!(blocked.iter().any(|(_, it)| it.total >= Duration::from_millis(2)), "{blocked:?}");
}

#[tokio::test]
async fn tasks_that_are_always_ready_do_not_starve_sockets_and_timers() {
    let (_threads, placement, tasks) = one_thread();
    let yielding = tasks.spawn_at("yielding", &placement, async {
        loop {
            tokio::task::yield_now().await;
        }
    });
    // It is interrupted only by tokio's cooperative budget.
    let receiving = tasks.spawn_at("receiving", &placement, async {
        let (sender, mut receiver) = mpsc::unbounded_channel();
        while sender.send(()).is_ok() && receiver.recv().await.is_some() {}
    });
    assert_serves(&tasks, &placement).await;
    yielding.abort();
    receiving.abort();
    assert!(receiving.await.is_err_and(|error| error.is_cancelled()));
    tasks.join_all().await;
}

#[tokio::test]
async fn dropping_the_pool_drops_its_tasks_and_those_that_they_spawned() {
    let (threads, placement, tasks) = one_thread();
    let (held, dropped) = oneshot::channel::<()>();
    let spawning = tasks.spawn_at("the parent", &placement, async move {
        drop(task::spawn(async move {
            let _held = held;
            std::future::pending::<()>().await;
        }));
    });
    spawning.await.expect("no panic");
    drop((threads, placement));
    assert!(dropped.await.is_err());
}

#[tokio::test]
async fn a_blocked_task_or_a_blocked_shared_runtime_is_a_stall_while_it_lasts() {
    let (threads, placement, tasks) = one_thread();
    let deadline = std::time::Instant::now() + Duration::from_secs(60);
    let is_stalled = || {
        assert!(std::time::Instant::now() < deadline, "the stall is {:?}", placement.stall());
        placement.stall() >= Duration::from_millis(300)
    };
    let becomes = async |expected| {
        while is_stalled() != expected {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    };
    let threads = Arc::new(threads);
    for computes_first in [true, false] {
        let ((release, released), threads) = (std::sync::mpsc::channel::<()>(), threads.clone());
        tasks.spawn_at("blocked", &placement, async move {
            while computes_first && threads.blocked().iter().all(|(_, it)| it.count == 0) {}
            released.recv()
        });
        becomes(true).await;
        drop(release);
        becomes(false).await;
    }
    while !is_stalled() {
        std::thread::sleep(Duration::from_millis(5));
    }
    becomes(false).await;
}
