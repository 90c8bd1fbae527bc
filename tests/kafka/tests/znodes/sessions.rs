//! Watches, session expiry and lost responses, against the ZooKeeper servers of Kafka 2.8 and 3.9.

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result};
use kastle_kafka_tests::Kafka;
use net::TcpNetwork;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;
use zookeeper::{
    ClientOptions, CreateMode, MultiError, WatchKind, ZkClient, ZkError, ZkEvent, ZkEvents, ZkOp, ZkOpResult,
};

/// The behavior of the proxy in front of the server.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Link {
    Open,
    /// Requests arrive, and responses do not.
    DropsResponses,
    Closed,
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs a JDK and Kafka's jars (see tests/README.md); run with --include-ignored"]
async fn sessions_survive_lost_connections_until_they_expire() -> Result<()> {
    for kafka in [Kafka::find_2()?, Kafka::find_3()?] {
        let dir = tempfile::tempdir()?;
        let (_server, address) = kafka.zookeeper(&dir.path().join("zookeeper"))?;
        connect(&address).await?.0.ensure_path("/a/b").await?;
        let (direct, mut direct_events) = connect(&format!("{address}/a/b")).await?;
        let (link, proxy) = start_proxy(address).await?;
        let (client, mut events) = connect(&format!("{proxy}/a/b")).await?;
        check_writes(&client).await?;
        check_watches_are_restored(&client, &mut events, &direct, &link).await?;
        check_lost_write_is_not_repeated(&client, &mut events, &direct, &mut direct_events, &link).await?;

        direct.watch_data("/ephemeral").await?;
        link.send_replace(Link::Closed);
        assert_eq!(next(&mut direct_events).await?, watched("/ephemeral", WatchKind::Deleted));
        link.send_replace(Link::Open);
        assert_eq!(next(&mut events).await?, ZkEvent::Disconnected);
        assert!(matches!(next(&mut events).await?, ZkEvent::Expired(_)));
        assert!(matches!(client.sync().await, Err(ZkError::SessionEnded(_))));
    }
    Ok(())
}

async fn check_writes(client: &ZkClient) -> Result<()> {
    client.ensure_path("/parent").await?;
    let registered =
        client.multi(&[create("/ephemeral", CreateMode::Ephemeral), set("/ephemeral", 0)]).await?;
    let [ZkOpResult::Created(path), ZkOpResult::DataSet(stat)] = &registered[..] else {
        panic!("{registered:?}")
    };
    assert_eq!((path.as_str(), stat.ephemeral_owner, stat.version), ("/ephemeral", client.session_id(), 1));
    assert_eq!(client.stat("/ephemeral").await?, Some(*stat));
    let check = |version| ZkOp::Check { path: "/ephemeral".to_owned(), version };
    let sequential = create("/parent/change_", CreateMode::PersistentSequential);
    let failed = client.multi(&[sequential.clone(), check(0)]).await;
    assert_eq!(failed, Err(MultiError { index: Some(1), error: ZkError::BadVersion }));
    let created = ZkOpResult::Created("/parent/change_0000000000".to_owned());
    assert_eq!(client.multi(&[check(1), sequential]).await?, [ZkOpResult::Checked, created]);
    let read = client.get_many(&["/missing".to_owned(), "/ephemeral".to_owned()]).await?;
    assert_eq!(read, [None, Some((b"data".to_vec(), *stat))]);
    Ok(())
}

/// Changes three watched znodes while the client is disconnected, and one afterward.
async fn check_watches_are_restored(
    client: &ZkClient,
    events: &mut ZkEvents,
    direct: &ZkClient,
    link: &watch::Sender<Link>,
) -> Result<()> {
    client.watch_data("/ephemeral").await?;
    client.watch_exists("/new").await?;
    client.watch_exists("/later").await?;
    client.watch_children("/").await?;
    link.send_replace(Link::Closed);
    assert_eq!(next(events).await?, ZkEvent::Disconnected);
    direct.multi(&[set("/ephemeral", 1), create("/new", CreateMode::Persistent)]).await?;
    link.send_replace(Link::Open);
    assert_eq!(next(events).await?, ZkEvent::Reconnected);
    assert_eq!(next(events).await?, watched("/ephemeral", WatchKind::DataChanged));
    assert_eq!(next(events).await?, watched("/new", WatchKind::Created));
    assert_eq!(next(events).await?, watched("/", WatchKind::ChildrenChanged));
    direct.multi(&[set("/ephemeral", 2), create("/later", CreateMode::Persistent)]).await?;
    client.sync().await?;
    assert_eq!(events.try_recv()?, watched("/later", WatchKind::Created));
    assert!(events.try_recv().is_err(), "a watch is triggered only once");
    Ok(())
}

async fn check_lost_write_is_not_repeated(
    client: &ZkClient,
    events: &mut ZkEvents,
    direct: &ZkClient,
    direct_events: &mut ZkEvents,
    link: &watch::Sender<Link>,
) -> Result<()> {
    direct.watch_children("/parent").await?;
    link.send_replace(Link::DropsResponses);
    let close_when_applied = async {
        let event = next(direct_events).await;
        link.send_replace(Link::Closed);
        event
    };
    let operations = [create("/parent/change_", CreateMode::PersistentSequential)];
    let (written, applied) = tokio::join!(client.multi(&operations), close_when_applied);
    assert_eq!(applied?, watched("/parent", WatchKind::ChildrenChanged));
    assert!(matches!(written, Err(MultiError { index: None, error: ZkError::ConnectionLoss(_) })));
    link.send_replace(Link::Open);
    assert_eq!(client.get_children("/parent").await?.len(), 2);
    assert_eq!([next(events).await?, next(events).await?], [ZkEvent::Disconnected, ZkEvent::Reconnected]);
    Ok(())
}

async fn connect(address: &str) -> Result<(ZkClient, ZkEvents)> {
    Ok(ZkClient::connect(Arc::new(TcpNetwork), address, &ClientOptions::default()).await?)
}

async fn next(events: &mut ZkEvents) -> Result<ZkEvent> {
    tokio::time::timeout(Duration::from_secs(120), events.recv()).await?.context("the session has ended")
}

fn watched(path: &str, kind: WatchKind) -> ZkEvent {
    ZkEvent::Watch { path: path.to_owned(), kind }
}

fn create(path: &str, mode: CreateMode) -> ZkOp {
    ZkOp::Create { path: path.to_owned(), data: Vec::new(), mode }
}

fn set(path: &str, version: i32) -> ZkOp {
    ZkOp::SetData { path: path.to_owned(), data: b"data".to_vec(), version: Some(version) }
}

/// Starts a proxy for one connection at a time, and returns its control and its address.
async fn start_proxy(server: String) -> Result<(watch::Sender<Link>, String)> {
    let listener = TcpListener::bind("127.0.0.1:0").await?;
    let address = listener.local_addr()?.to_string();
    let (link, state) = watch::channel(Link::Open);
    tokio::spawn(async move {
        while let Ok((client, _)) = listener.accept().await {
            // An error ends only that connection.
            let _ = forward(client, &server, state.clone()).await;
        }
    });
    Ok((link, address))
}

async fn forward(mut client: TcpStream, server: &str, mut link: watch::Receiver<Link>) -> Result<()> {
    let mut server = TcpStream::connect(server).await?;
    let (mut request, mut response) = (vec![0; 4096], vec![0; 4096]);
    while *link.borrow_and_update() != Link::Closed {
        tokio::select! {
            biased;
            changed = link.changed() => changed?,
            read = client.read(&mut request) => match read? {
                0 => break,
                length => server.write_all(&request[..length]).await?,
            },
            read = server.read(&mut response) => match read? {
                0 => break,
                length if *link.borrow() == Link::Open => client.write_all(&response[..length]).await?,
                _ => {}
            },
        }
    }
    Ok(())
}
