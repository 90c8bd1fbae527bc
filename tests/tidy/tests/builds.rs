//! Checks what Cargo would compile for each kind of build, without compiling it.

use std::collections::BTreeSet;
use std::process::Command;

use kastle_tidy::{crates, root};
use serde_json::Value;

/// The crates that a record or a metadata change passes through in a node.
const REQUEST_PATH: &str = "kastle kastle-server kastle-data-plane kastle-disk kastle-locks kastle-log kastle-records kastle-wire kastle-net \
    kastle-replica kastle-apply-plan kastle-auth kastle-metrics kastle-model kastle-metadata kastle-cluster-link kastle-tls \
    kastle-coordinator kastle-coordinator-runtime kastle-share-partition kastle-tiering kastle-remote-storage kafka-protocol tokio mio \
    kastle-controller kastle-controller-runtime kastle-quorum openraft \
    bytes imbl rustls aws-lc-rs aws-lc-sys object_store crc-fast crc32c lz4-sys lz4_flex snap zlib-rs zstd-sys libmimalloc-sys";

/// One compilation of a library or a binary.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Unit {
    package: String,
    version: String,
    /// Whether it is for a build script or a macro.
    is_for_host: bool,
    features: Vec<String>,
    opt_level: String,
    has_debug_assertions: bool,
}

/// `cargo install` compiles the same units as `--release --package`.
#[test]
fn no_release_build_has_planted_bugs_lock_checks_or_a_paused_clock() {
    for profile in ["release", "dist", "smoke"] {
        for packages in ["", "--workspace", "--package kastle", "--package kastle-operator"] {
            let command = format!("build --profile {profile} {packages}");
            assert_eq!(instrumentation(&command), [""; 0], "cargo {command}");
        }
    }
}

#[test]
fn the_tests_and_the_simulation_have_all_three() {
    for command in ["test", "build --profile sim --package kastle-sim --features test-features"] {
        let expected = ["planted bugs", "lock checks", "lock assertions", "paused clock"];
        assert_eq!(instrumentation(command), expected, "cargo {command}");
    }
}

#[test]
fn the_release_profile_fully_optimizes_the_request_path_raft_and_the_controller() {
    let units = units("build --release");
    for package in REQUEST_PATH.split_whitespace() {
        assert_eq!(find(&units, package).opt_level, "3", "{package}");
    }
}

#[test]
fn the_tests_of_each_package_share_the_build_of_the_workspace() {
    let shared = units("test --workspace");
    let metadata = cargo("metadata --no-deps --format-version 1");
    let packages = list(&metadata["packages"]).iter().map(|it| text(&it["name"]));
    // That package has no tests.
    let packages = packages.filter(|name| name != "kastle-test-features");
    let others = ["test", "build --package kastle --features test-features"].map(str::to_owned);
    for command in packages.map(|name| format!("test --package {name}")).chain(others) {
        // `cargo kastle` compiles the binary's own crate again, because the feature is that crate's.
        if let Some(unit) = units(&command).difference(&shared).find(|it| it.package != "kastle") {
            let wanted = Vec::from_iter(shared.iter().filter(|it| it.package == unit.package));
            panic!(
                "`cargo {command}` compiles {unit:?}, but the workspace has {wanted:?}; add `test-features` to the \
                 package's dev-dependencies, or the missing feature to tests/features/Cargo.toml"
            );
        }
    }
}

#[test]
fn the_default_tests_build_neither_librdkafka_nor_the_kubernetes_client() {
    let count = |command| {
        units(command)
            .iter()
            .filter(|it| !it.is_for_host && ["rdkafka", "k8s-openapi"].contains(&&*it.package))
            .count()
    };
    assert_eq!((count("test"), count("test --workspace")), (0, 2));
}

#[test]
fn the_simulation_lists_exactly_the_bugs_that_are_planted() {
    let members = crates("crates");
    let sources = members.iter().flat_map(|member| &member.sources);
    let calls = sources.flat_map(|(_, text)| text.split("is_planted!(").skip(1));
    let planted: BTreeSet<&str> = calls.filter_map(|call| Some(call.split_once(')')?.0.trim())).collect();
    let (_, list) = include_str!("../../sim/src/mutant.rs").split_once("\nmutants! {").expect("the list");
    let entries = list.lines().map(str::trim).filter(|line| !line.starts_with("//"));
    let listed: BTreeSet<&str> = entries.filter_map(|line| line.strip_suffix(',')).collect();
    let differing = Vec::from_iter(planted.symmetric_difference(&listed));
    assert!(!planted.is_empty() && differing.is_empty(), "only planted or only listed: {differing:?}");
}

/// Returns the test-only code that a command compiles.
fn instrumentation(command: &str) -> Vec<&'static str> {
    let units = units(command);
    let has_feature = |package, feature| find(&units, package).features.iter().any(|it| it == feature);
    let switches = [
        ("planted bugs", find(&units, "kastle-model").has_debug_assertions),
        ("lock checks", has_feature("kastle-locks", "checked")),
        ("lock assertions", find(&units, "kastle-locks").has_debug_assertions),
        ("paused clock", has_feature("tokio", "test-util")),
    ];
    switches.into_iter().filter_map(|(name, is_on)| is_on.then_some(name)).collect()
}

fn find<'a>(units: &'a BTreeSet<Unit>, package: &str) -> &'a Unit {
    let found = units.iter().find(|it| it.package == package && !it.is_for_host);
    found.unwrap_or_else(|| panic!("the build lacks {package}"))
}

fn units(command: &str) -> BTreeSet<Unit> {
    let graph = cargo(&format!("{command} --target host-tuple -Z unstable-options --unit-graph"));
    let parse = |unit: &Value| {
        let id = text(&unit["pkg_id"]);
        // The ID is `SOURCE#NAME@VERSION`, or `SOURCE/NAME#VERSION`.
        let mut parts = id.rsplit(['@', '#', '/']).map(str::to_owned);
        Unit {
            version: parts.next().expect("a version"),
            package: parts.next().expect("a name"),
            is_for_host: unit["platform"].is_null(),
            features: list(&unit["features"]).iter().map(text).collect(),
            opt_level: text(&unit["profile"]["opt_level"]),
            has_debug_assertions: unit["profile"]["debug_assertions"].as_bool().expect("a boolean"),
        }
    };
    list(&graph["units"]).iter().filter(|unit| unit["mode"] == "build").map(parse).collect()
}

fn cargo(arguments: &str) -> Value {
    let mut command = Command::new(env!("CARGO"));
    command.args(arguments.split_whitespace()).arg("--locked").current_dir(root());
    // Only an unstable option prints the units. The toolchain is pinned, so its format cannot change.
    let output = command.env("RUSTC_BOOTSTRAP", "1").output().expect("Cargo runs");
    assert!(output.status.success(), "cargo {arguments}: {}", String::from_utf8_lossy(&output.stderr));
    serde_json::from_slice(&output.stdout).expect("Cargo prints JSON")
}

fn list(value: &Value) -> &[Value] {
    value.as_array().expect("an array")
}

fn text(value: &Value) -> String {
    value.as_str().expect("a string").to_owned()
}
