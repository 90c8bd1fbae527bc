//! The permissions of the trash operations, and their audit events.

use anyhow::{Result, ensure};
use kastle_cluster::SecureCluster;
use needs::wait::eventually;

use super::{WAIT, kastle};

#[test]
#[ignore = "needs openssl (apt-get install openssl); run with --include-ignored"]
fn each_operation_needs_its_permissions_and_is_audited() -> Result<()> {
    let cluster = SecureCluster::start()?;
    let server = format!("localhost:{}", cluster.port(SecureCluster::SASL_SSL));
    let run = |config: &str, arguments: &str, input: &str, status| {
        let (stdout, stderr) =
            kastle(&server, &format!("{arguments} --command-config {config}"), input, status)?;
        anyhow::Ok(stdout + &stderr)
    };
    let (admin, paul) =
        (cluster.client("admin", "SCRAM-SHA-256", "adm1n")?, cluster.client("paul", "PLAIN", "paul-secret")?);
    let check = |arguments: &str, status, part: &str| {
        let text = run(&paul, arguments, "", status)?;
        ensure!(text.contains(part), "{arguments}: no {part:?} in {text}");
        Ok(())
    };
    let allow = |operation: &str, name: &str| {
        run(&admin, &format!("acls add paul --allow {operation} --topic {name}"), "", 0)?;
        eventually(WAIT, || run(&admin, &format!("acls check paul {operation} --topic {name}"), "", 0))
    };
    for name in ["orders", "secret"] {
        run(&admin, &format!("topics create {name} --replication-factor 3"), "", 0)?;
        run(&admin, &format!("produce {name}"), "one\n", 0)?;
    }
    run(&admin, "topics delete orders secret", "", 0)?;

    check("trash list", 0, "no entries in the trash")?;
    allow("Create", "copy")?;
    allow("Describe", "orders")?;
    eventually(WAIT, || check("trash list", 0, "1,2,3"))?;
    let listed = run(&paul, "trash list", "", 0)?;
    ensure!(listed.contains("User:admin") && !listed.contains("secret"), "{listed}");
    for denied in ["topics restore orders --as copy", "trash restore orders --as copy", "trash purge orders"]
    {
        check(denied, 1, "TOPIC_AUTHORIZATION_FAILED")?;
    }
    allow("Read", "orders")?;
    allow("Delete", "copy")?;
    for denied in ["topics restore", "topics restore --dry-run", "trash restore"] {
        check(&format!("{denied} orders --as copy"), 1, "needs Delete on topic 'orders'")?;
    }
    allow("Delete", "orders")?;
    check("topics restore orders", 1, "TOPIC_AUTHORIZATION_FAILED")?;
    check("topics restore orders --as copy", 0, "restored orders as copy with 1 record")?;
    check("topics delete copy --dry-run", 0, "It is unknown whether a trash keeps them")?;
    check("trash purge --all", 1, "CLUSTER_AUTHORIZATION_FAILED")?;
    allow("Delete", "secret")?;
    check("trash purge secret", 0, "erased 1 record")?;
    eventually(WAIT, || {
        let log = cluster.nodes[0].log();
        for parts in [["RestoreTrash", "User:paul", "done"], ["PurgeTrash", "User:paul", "done"]] {
            let is_event =
                |line: &str| line.contains("audit") && parts.iter().all(|part| line.contains(part));
            ensure!(log.lines().any(is_event), "no audit event {parts:?} in {log}");
        }
        Ok(())
    })
}
