//! Tests of the API for mirrors.

use anyhow::{Result, ensure};
use cluster::{Cluster, ClusterSpec, run};
use kastle_console_tests::{Mode, RESTRICTED, TestCluster};
use serde_json::json;

use crate::groups::fixture::{expect, expect_rejection};

const CHANGE: &str = "mirrors/change";

#[test]
fn a_mirror_is_listed_paused_and_promoted_by_a_user_who_may_alter_the_cluster() -> Result<()> {
    let (source, local) = (Cluster::start(ClusterSpec::new(1))?, TestCluster::start(Mode::Secured, 1, &[])?);
    for topic in ["a", "b"] {
        run(&["topics", "create", topic, "--partitions", "2", "-b", &source.bootstrap()])?;
    }
    local.kastle(&["mirrors", "create", "dr", "--source", &source.bootstrap(), "--topics", "a,b"])?;
    let (admin, reader) = (local.api()?, local.api_as(1, RESTRICTED)?);
    let listed =
        json!({"/items/*/name": ["dr"], "/items/0/lag_records": 0, "/items/0/topics/*/partitions": [2, 2]});
    expect(&admin, "mirrors", &listed)?;
    ensure!(reader.send("GET", "mirrors", None)?.status == 403);
    expect_rejection(&reader, CHANGE, &json!({"name": "dr", "action": "failover"}), 403, "Alter")?;
    expect_rejection(
        &admin,
        CHANGE,
        &json!({"name": "dr", "action": "failover", "topic": "a"}),
        400,
        "unknown field",
    )?;
    expect_rejection(&admin, CHANGE, &json!({"name": "other", "action": "pause"}), 404, "no mirror")?;
    admin.post(CHANGE, &json!({"name": "dr", "action": "pause", "topics": ["b"]}))?;
    expect_rejection(&admin, CHANGE, &json!({"name": "dr", "action": "promote"}), 409, "'b' is paused")?;
    admin.post(CHANGE, &json!({"name": "dr", "action": "failover", "topics": ["b"]}))?;
    expect(&admin, "mirrors", &json!({"/items/0/topics/*/state": ["mirroring", "promoted"]})).map(drop)
}
