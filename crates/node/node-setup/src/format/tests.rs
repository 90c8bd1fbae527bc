//! Tests formatting on an in-memory disk: the files that are written, and the rollback after a failure.

use std::path::{Path, PathBuf};

use config::{NodeConfig, Properties};
use disk::{Disk, MemDisk};
use log::dirs::identity::MetaProperties;
use model::Uuid;
use quorum::Voters;

use super::{FormatPlan, InitialVoters, format};

const CLUSTER: Uuid = Uuid::from_u128(1_000);

fn node(extra: &str) -> NodeConfig {
    let text = format!(
        "process.roles=broker,controller\nnode.id=1\ncontroller.quorum.bootstrap.servers=localhost:9093\n\
         listeners=PLAINTEXT://h:9092,CONTROLLER://h:9093\ncontroller.listener.names=CONTROLLER\n\
         log.dirs=/a,/b\n{extra}"
    );
    let properties = Properties::parse("f", text.as_bytes()).expect("well-formed");
    NodeConfig::from_properties(&properties).expect("valid")
}

fn files(disk: &dyn Disk, dir: &str) -> Vec<String> {
    let mut found = Vec::new();
    for entry in disk.list(Path::new(dir)).unwrap_or_default() {
        let path = format!("{dir}/{}", entry.name);
        found.push(path.clone());
        if entry.is_dir {
            found.extend(files(disk, &path));
        }
    }
    found
}

fn check(disk: &MemDisk, plan: &FormatPlan<'_>, outcome: &[(&str, &str)]) {
    let written = format(disk, plan).expect("formatting succeeds");
    let shown: Vec<(&str, &str)> =
        written.iter().map(|(dir, role)| (dir.to_str().expect("UTF-8"), *role)).collect();
    assert_eq!(shown, outcome);
}

#[test]
fn standalone_node_is_the_only_voter() {
    let (disk, config) = (MemDisk::new(), node(""));
    let plan =
        FormatPlan { voters: InitialVoters::Standalone, ..FormatPlan::latest(&config, CLUSTER.into()) };
    check(&disk, &plan, &[("/b", "data directory"), ("/a", "dynamic metadata voter directory")]);
    let meta = MetaProperties::read(&disk, Path::new("/a")).expect("readable").expect("formatted");
    let voters = quorum::format::read_voters(&disk, Path::new("/a")).expect("readable").expect("written");
    assert_eq!(voters.to_string(), "1@h:9093");
    assert_eq!(voters.0.values().next().map(|voter| voter.directory), Some(meta.directory));
    assert_eq!(
        files(&disk, "/a"),
        [
            "/a/__cluster_metadata-0",
            "/a/__cluster_metadata-0/00000000000000000000-0000000000.checkpoint",
            "/a/bootstrap.checkpoint",
            "/a/meta.properties"
        ]
    );
    assert_eq!(files(&disk, "/b"), ["/b/bootstrap.checkpoint", "/b/meta.properties"]);
    let records = quorum::format::read_bootstrap(&disk, Path::new("/b")).expect("readable").expect("written");
    assert_eq!(records.len(), 6);
}

#[test]
fn initial_voter_uses_the_listed_directory_id() {
    let (disk, config) = (MemDisk::new(), node(""));
    let list = "1@h:9093:JEXY6aqzQY-32P5TStzaFg,2@i:9093:KEXY6aqzQY-32P5TStzaFg";
    let voters = InitialVoters::Listed(Voters::parse_initial(list, "CONTROLLER").expect("well-formed"));
    let plan = FormatPlan { voters: voters.clone(), ..FormatPlan::latest(&config, CLUSTER.into()) };
    check(&disk, &plan, &[("/b", "data directory"), ("/a", "dynamic metadata voter directory")]);
    let meta = MetaProperties::read(&disk, Path::new("/a")).expect("readable").expect("formatted");
    assert_eq!(meta.directory.to_string(), "JEXY6aqzQY-32P5TStzaFg");
    let other_node = NodeConfig { node_id: model::NodeId::new(7), ..config };
    let (disk, plan) =
        (MemDisk::new(), FormatPlan { voters, ..FormatPlan::latest(&other_node, CLUSTER.into()) });
    check(&disk, &plan, &[("/b", "data directory"), ("/a", "dynamic metadata directory")]);
}

#[test]
fn new_cluster_marker_is_written_only_on_request() {
    let config = node("");
    let voters = InitialVoters::Standalone;
    for (is_new_cluster, metadata_dir) in [(true, "/a"), (false, "/a")] {
        let disk = MemDisk::new();
        let plan = FormatPlan {
            voters: voters.clone(),
            is_new_cluster,
            ..FormatPlan::latest(&config, CLUSTER.into())
        };
        format(&disk, &plan).expect("formatting succeeds");
        let marker = format!("{metadata_dir}/__cluster_metadata-0/new-cluster");
        assert_eq!(disk.exists(Path::new(&marker)).expect("no fault"), is_new_cluster);
        assert!(!files(&disk, "/b").iter().any(|file| file.ends_with("new-cluster")));
    }
}

#[test]
fn only_unformatted_directories_of_the_same_node_are_written() {
    let (disk, config) = (MemDisk::new(), node(""));
    let plan = FormatPlan::latest(&config, CLUSTER.into());
    check(&disk, &plan, &[("/b", "data directory"), ("/a", "metadata directory")]);
    check(&disk, &plan, &[]);
    disk.remove_dir_all(Path::new("/b")).expect("no fault");
    check(&disk, &plan, &[("/b", "data directory")]);
    let error_of = |plan: FormatPlan<'_>| format(&disk, &plan).expect_err("refused").to_string();
    let again =
        error_of(FormatPlan { ignore_formatted: false, ..FormatPlan::latest(&config, CLUSTER.into()) });
    assert!(again.contains("Log directory /a is already formatted. Use --ignore-formatted"), "{again}");
    let other = error_of(FormatPlan::latest(&config, Uuid::from_u128(2_000).into()));
    assert!(other.contains("Invalid cluster.id in: /a/meta.properties. Expected"), "{other}");
    let other_node = NodeConfig { node_id: model::NodeId::new(7), ..config.clone() };
    let other = error_of(FormatPlan::latest(&other_node, CLUSTER.into()));
    assert!(other.contains("Invalid node.id in: /a/meta.properties. Expected 7, but read 1"), "{other}");
}

#[test]
fn failed_format_is_rolled_back() {
    let (disk, config) = (MemDisk::new(), node("metadata.log.dir=/c"));
    // A file where the last directory should be.
    let file = disk.open(Path::new("/c"), disk::OpenMode::ReadWrite);
    if file.is_err() {
        disk.create_dir_all(Path::new("/")).expect("no fault");
        disk.open(Path::new("/c"), disk::OpenMode::ReadWrite).expect("no fault");
    }
    let plan =
        FormatPlan { voters: InitialVoters::Standalone, ..FormatPlan::latest(&config, CLUSTER.into()) };
    let failure = format(&disk, &plan).expect_err("/c is a file").to_string();
    assert!(failure.contains("/c"), "{failure}");
    for dir in ["/a", "/b"] {
        assert!(
            !disk.exists(&PathBuf::from(dir)).expect("no fault"),
            "{dir} was not removed: {:?}",
            files(&disk, dir)
        );
    }
}

#[test]
fn random_ids_are_distinct_and_round_trip() {
    let [one, two] = [(); 2].map(|()| super::random_id());
    assert_ne!(one, two);
    assert_eq!(one.to_string().parse::<Uuid>(), Ok(one));
}
