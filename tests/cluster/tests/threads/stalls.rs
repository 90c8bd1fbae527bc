//! A thread without progress fails `/livez` and does not prevent an exit. A slow disk and a pause do not fail it.
//! A blocked append delays no other connection, and the broker gives up its partitions.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::path::Path;
use std::process::Command;
use std::time::Duration;
use std::{fs, io, thread};

use anyhow::{Result, ensure};
use kastle_cluster::{Cluster, ClusterSpec, Disk, Node, get, http_address, run};
use needs::wait::eventually;
use rustix::process::{Pid, Signal, kill_process};
use wire::messages::{ProduceRequest, RequestKind};

use super::TIMEOUT;

/// Longer than a node takes to report a stall.
const LONGER_THAN_A_STALL: Duration = Duration::from_secs(25);

fn spec() -> ClusterSpec {
    ClusterSpec::new(1).with("http.listener=127.0.0.1:0")
}

/// Stops the threads of `node` that are called `name`, as a debugger would, and returns their IDs.
fn stop_threads(node: &Node, name: &str) -> Result<Vec<libc::pid_t>> {
    let mut stopped = Vec::new();
    for task in fs::read_dir(format!("/proc/{}/task", node.pid().expect("it runs")))? {
        let task = task?;
        // A thread for blocking work may have ended.
        if fs::read_to_string(task.path().join("comm")).is_ok_and(|comm| comm.trim_end() == name) {
            let id: libc::pid_t = task.file_name().to_string_lossy().parse()?;
            stopped.extend(stop_thread(id).then_some(id));
        }
    }
    ensure!(!stopped.is_empty(), "cannot stop a thread called {name}: {}", io::Error::last_os_error());
    Ok(stopped)
}

#[cfg(target_os = "linux")]
#[expect(unsafe_code, reason = "only ptrace can stop a single thread")]
fn stop_thread(id: libc::pid_t) -> bool {
    let none = std::ptr::null_mut::<libc::c_void>();
    // SAFETY: these requests access no memory.
    unsafe {
        libc::ptrace(libc::PTRACE_SEIZE, id, none, none) == 0
            && libc::ptrace(libc::PTRACE_INTERRUPT, id, none, none) == 0
    }
}

#[cfg(not(target_os = "linux"))]
fn stop_thread(_: libc::pid_t) -> bool {
    false
}

fn check_stopped_thread(name: &str) -> Result<()> {
    let mut cluster = Cluster::start(spec())?;
    run(&["topics", "create", "before", "-b", &cluster.bootstrap()])?;
    let node = cluster.node(1);
    let (address, pid) = (http_address(node)?, node.pid().expect("it runs"));
    let expected = format!("thread {name} has made no progress");
    // The end of this thread releases the stopped ones, also if it fails.
    thread::scope(|scope| {
        let tracer = scope.spawn(|| {
            stop_threads(node, name)?;
            eventually(TIMEOUT, || {
                let (status, body) = get(&address, "/livez")?;
                ensure!(status == 503 && body.contains(&expected), "{status} {body}");
                ensure!(node.log().contains(&expected), "{}", node.log());
                Ok(())
            })?;
            kill_process(Pid::from_raw(pid.try_into()?).expect("not zero"), Signal::TERM)?;
            eventually(TIMEOUT, || {
                let state = fs::read_to_string(format!("/proc/{pid}/stat"))?;
                ensure!(state.contains(") Z "), "the node has not exited:\n{}", node.log());
                Ok(())
            })
        });
        tracer.join().expect("it does not panic")
    })?;
    ensure!(
        node.stop()?.code() == Some(1) && node.log().contains("cannot shut down gracefully"),
        "{}",
        node.log()
    );
    node.start()?;
    ensure!(run(&["topics", "list", "-b", &cluster.bootstrap()])?.contains("before"));
    Ok(())
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
fn a_stalled_thread_is_named_and_the_node_still_exits_on_a_signal() {
    thread::scope(|scope| {
        for name in ["quorum", "connections-0", "worker"] {
            scope.spawn(move || {
                check_stopped_thread(name).unwrap_or_else(|error| panic!("{name}: {error:#}"))
            });
        }
    });
}

#[test]
fn a_paused_process_is_not_stalled() -> Result<()> {
    let mut cluster = Cluster::start(spec())?;
    let node = cluster.node(1);
    node.pause()?;
    thread::sleep(LONGER_THAN_A_STALL);
    node.resume()?;
    for _ in 0..30 {
        assert_eq!(get(&http_address(node)?, "/livez")?.0, 200);
        thread::sleep(Duration::from_millis(100));
    }
    ensure!(node.stop()?.success() && !node.log().contains("no progress"), "{}", node.log());
    Ok(())
}

/// A file system whose writes block until this is dropped.
struct Frozen<'a>(&'a Path);

impl<'a> Frozen<'a> {
    fn new(dir: &'a Path) -> Result<Self> {
        ensure!(Command::new("fsfreeze").arg("--freeze").arg(dir).status()?.success(), "fsfreeze failed");
        Ok(Self(dir))
    }
}

impl Drop for Frozen<'_> {
    fn drop(&mut self) {
        // The rest of the test fails if this does.
        let _ = Command::new("fsfreeze").arg("--unfreeze").arg(self.0).status();
    }
}

#[test]
#[ignore = "needs loop mounts (run as root); run with --include-ignored"]
fn a_thread_that_waits_for_a_disk_is_logged_and_does_not_fail_the_liveness_probe() -> Result<()> {
    Disk::find()?;
    let cluster = Cluster::start(spec().with_disks().with("log.dirs={disk}"))?;
    let (node, servers) = (&cluster.nodes[0], cluster.bootstrap());
    let input = tempfile::NamedTempFile::new()?;
    fs::write(&input, "a\n")?;
    let produce = || run(&["produce", "t", "--file", &input.path().to_string_lossy(), "-b", &servers]);
    run(&["topics", "create", "t", "-b", &servers])?;
    produce()?;
    let address = http_address(node)?;
    thread::scope(|scope| {
        let _frozen = Frozen::new(cluster.disks[0].dir())?;
        scope.spawn(produce);
        eventually(TIMEOUT, || {
            // The first of these wait for the partition's lock.
            scope.spawn(|| get(&address, "/readyz"));
            assert_eq!(get(&address, "/livez").expect("it responds").0, 200, "{}", node.log());
            ensure!(node.log().contains("a disk is not responding"), "{}", node.log());
            Ok(())
        })
    })?;
    eventually(TIMEOUT, || {
        ensure!(node.log().contains("all threads make progress again"), "{}", node.log());
        Ok(())
    })?;
    ensure!(!node.log().contains("report this as a bug"), "{}", node.log());
    produce().map(drop)
}

#[test]
#[ignore = "needs loop mounts (run as root); run with --include-ignored"]
fn a_controller_with_a_blocked_append_is_not_ready() -> Result<()> {
    Disk::find()?;
    let cluster = Cluster::start(spec().with_disks().with("log.dirs={disk}"))?;
    let (address, servers) = (http_address(&cluster.nodes[0])?, cluster.bootstrap());
    thread::scope(|scope| {
        let _frozen = Frozen::new(cluster.disks[0].dir())?;
        scope.spawn(|| run(&["topics", "create", "t", "-b", &servers]));
        eventually(TIMEOUT + LONGER_THAN_A_STALL, || {
            let (status, reason) = get(&address, "/readyz")?;
            ensure!(status == 503 && reason.contains("the disk of the metadata log"), "{status} {reason}");
            Ok(())
        })
    })
}

/// Sends a Produce request without records, and reads the response.
fn produce_nothing(connection: &mut TcpStream, acks: i16) -> Result<()> {
    let (request, mut frame): (RequestKind, _) =
        (ProduceRequest::default().with_acks(acks).into(), Vec::new());
    wire::client::encode_request(1, None, request.api(), 9, &request, &mut frame)?;
    connection.write_all(&frame)?;
    let mut length = [0; 4];
    connection.read_exact(&mut length)?;
    Ok(connection.read_exact(&mut vec![0; u32::from_be_bytes(length) as usize])?)
}

/// Whether a thread of `node` whose name starts with `prefix` is in an uninterruptible wait.
fn has_waiting_thread(node: &Node, prefix: &str) -> Result<bool> {
    let tasks = fs::read_dir(format!("/proc/{}/task", node.pid().expect("it runs")))?;
    let mut states = tasks.filter_map(|task| fs::read_to_string(task.ok()?.path().join("stat")).ok());
    Ok(states.any(|stat| stat.contains(&format!("({prefix}")) && stat.contains(") D ")))
}

#[test]
#[ignore = "needs loop mounts (run as root); run with --include-ignored"]
fn a_broker_serves_other_connections_beside_a_blocked_append_and_is_demoted() -> Result<()> {
    Disk::find()?;
    let spec = ClusterSpec::new(2).with_controllers(1).with_disks();
    let cluster = Cluster::start(spec.with("log.dirs={disk}").with("http.listener=127.0.0.1:0"))?;
    let (leader, controller, servers) = (&cluster.nodes[0], &cluster.nodes[2], cluster.bootstrap());
    let input = tempfile::NamedTempFile::new()?;
    fs::write(&input, "a\n")?;
    let produce = || run(&["produce", "t", "--file", &input.path().to_string_lossy(), "-b", &servers]);
    run(&["topics", "create", "t", "--replica-assignment", "1:2", "-b", &servers])?;
    produce()?;
    let connect = |timeout| -> Result<_> {
        let mut connection = TcpStream::connect(("127.0.0.1", leader.client_port))?;
        produce_nothing(&mut connection, 1)?;
        connection.set_read_timeout(Some(Duration::from_secs(timeout)))?;
        Ok(connection)
    };
    let (mut other, mut unreplicated) = (connect(5)?, connect(1)?);
    thread::scope(|scope| {
        let _frozen = Frozen::new(cluster.disks[0].dir())?;
        scope.spawn(produce);
        eventually(TIMEOUT, || {
            ensure!(has_waiting_thread(leader, "connections-")?, "no append is blocked");
            ensure!(produce_nothing(&mut unreplicated, 1).is_err(), "a failover would lose these records");
            Ok(())
        })?;
        produce_nothing(&mut other, -1)?;
        eventually(TIMEOUT, || {
            let history =
                run(&["metadata", "history", "-b", &format!("127.0.0.1:{}", cluster.nodes[1].client_port)])?;
            ensure!(history.contains("broker 1 was degraded"), "{history}");
            Ok(())
        })?;
        eventually(TIMEOUT, || {
            let received = unreplicated.read(&mut [0])?;
            ensure!(received == 0, "the client whose request waits is still connected");
            Ok(())
        })?;
        let address = http_address(leader)?;
        let (status, reason) = get(&address, "/readyz")?;
        ensure!(status == 503 && reason.contains("does not complete writes"), "{status} {reason}");
        ensure!(get(&address, "/metrics")?.1.contains("kastle_broker_degraded 1"));
        ensure!(!controller.log().contains("fenced a broker"), "{}", controller.log());
        Ok(())
    })?;
    eventually(TIMEOUT, || {
        ensure!(leader.log().contains("a task blocked its connection thread"), "{}", leader.log());
        Ok(())
    })?;
    produce().map(drop)
}
