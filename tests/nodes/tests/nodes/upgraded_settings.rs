//! Retention after an upgrade from release 0.4, whose settings history has no retention basis.

use std::path::Path;
use std::time::Duration;

use disk::{read_file, write_atomically};
use model::{LeaderEpoch, Offset, Timestamp};
use records::batch::{BatchBuilder, NewRecord};
use records::codec::Codec;
use tokio::time::sleep;

use crate::support::records::{create_on, offset_at, produce, wait_for_isr};
use crate::support::{Client, Cluster, run, trash};

const EARLIEST: i64 = -2;
const CHECK_INTERVAL: &str = "log.retention.check.interval.ms=20000\n";

/// Writes one record of 1,000 bytes that do not compress.
async fn write(client: &Client, codec: Codec) {
    let mut value = [0; 1_000];
    fastrand::Rng::with_seed(1).fill(&mut value);
    let mut builder = BatchBuilder::new(Offset::ZERO, LeaderEpoch::new(0)).codec(codec, None);
    let timestamp = Timestamp::new(1_700_000_000_000);
    builder.push(&NewRecord { timestamp, value: Some(&value), ..NewRecord::default() });
    let mut bytes = Vec::new();
    builder.finish(&mut bytes).expect("a valid codec");
    produce(client, "t", -1, bytes.into()).await.expect("it is accepted");
}

/// Restarts the broker with the history that release 0.4 would have written.
async fn upgrade(cluster: &mut Cluster) {
    cluster.stop(1).await;
    let (disk, path) = (cluster.disk(1), Path::new("/data/kastle-deletion-settings"));
    let text = String::from_utf8(read_file(disk, path, 1 << 20).expect("a history")).expect("it is text");
    let lines: String = text.split_inclusive('\n').filter(|it| !it.contains(" basis ")).collect();
    write_atomically(disk, path, lines.as_bytes()).expect("no fault");
    cluster.boot(1).await;
    cluster.ready(1).await;
}

#[test]
fn a_batch_with_another_codec_protects_the_older_records_even_if_it_is_not_the_newest_after_a_restart() {
    for (codec, expected) in [(Codec::Gzip, ""), (Codec::None, "1 node-config-changed 0..1")] {
        run(async {
            let mut cluster = Cluster::start_configured(1, 1, CHECK_INTERVAL).await;
            let client = cluster.client(1).await;
            let configs = [("retention.bytes", "2000"), ("internal.segment.bytes", "1500")];
            create_on(&client, "t", &[1], &configs).await;
            wait_for_isr(&client, "t", "1 [1]").await;
            write(&client, Codec::Gzip).await;
            sleep(Duration::from_secs(5)).await;
            upgrade(&mut cluster).await;

            let client = cluster.client(1).await;
            wait_for_isr(&client, "t", "1 [1]").await;
            write(&client, codec).await;
            write(&client, Codec::Gzip).await;
            cluster.stop(1).await;
            cluster.boot(1).await;
            cluster.ready(1).await;
            sleep(Duration::from_secs(70)).await;
            let client = cluster.client(1).await;
            let outcome =
                (offset_at(&client, "t", EARLIEST).await, trash::describe(&client).await.join(", "));
            assert_eq!(outcome, (1, expected.to_owned()), "{codec}");
        });
    }
}
