//! Checks the architecture rules of `crates/README.md`, and conventions for tests and docs.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

use kastle_tidy::{Crate, Kind, MAP, crates, cycles, root, unreachable_tests};

/// Names that pure crates must not use, with the reason.
const IMPURE: &[(&str, &str)] = &[
    ("std::time::Instant", "pass the time as an argument"),
    ("SystemTime", "pass the time as an argument"),
    ("Instant::now", "pass the time as an argument"),
    ("std::fs", "file IO belongs in a shell crate"),
    ("std::net", "network IO belongs in a shell crate"),
    ("Tcp", "network IO belongs in a shell crate"),
    ("Udp", "network IO belongs in a shell crate"),
    ("ToSocketAddrs", "DNS lookups belong in a shell crate"),
    ("std::thread", "threads belong in a shell crate"),
    ("tokio", "async tasks belong in a shell crate"),
    ("getrandom", "pass randomness as an argument"),
    ("rand::", "pass randomness as an argument"),
    ("HashMap", "its iteration order is not deterministic"),
    ("HashSet", "its iteration order is not deterministic"),
];

/// Libraries that only one crate may use, with that crate.
const CONFINED_LIBRARIES: &[(&str, &str)] = &[("openraft", "quorum"), ("kafka_protocol", "wire")];

/// Code that must not be committed. `debug_assert` is banned because assertions must also hold in release builds.
const LEFTOVERS: &[&str] = &["todo!(", "unimplemented!(", "dbg!(", "debug_assert!", "debug_assert_"];

/// The files of `log` and `data-plane` that remove markers, manifests, indexes, snapshots or unfinished segments.
const REMOVE_OTHER_FILES: &[&str] = &[
    "cleaner/writer.rs",
    "dirs/clean_shutdown.rs",
    "dirs/running.rs",
    "partition/announce.rs",
    "partition/closed.rs",
    "partition/compact.rs",
    "partition/retention.rs",
    "partition/snapshots.rs",
    "partition/transactions.rs",
    "prefixes.rs",
    "repair.rs",
    "storage/moved.rs",
    "transactions.rs",
];

/// The tests that cover each vulnerability named in `docs/`.
const CVE_TESTS: &[(&str, &str)] = &[
    ("CVE-2017-12610", "sasl_rejects_impersonation_and_replay"),
    ("CVE-2018-1288", "read_permission_does_not_allow_fetching_as_a_follower"),
    ("CVE-2018-17196", "forged_markers_and_invalid_transactional_batches_are_rejected"),
    ("CVE-2018-17196", "responses_match_kafka_in_every_acl_scenario"),
    ("CVE-2022-34917", "unauthenticated_clients_get_only_api_versions"),
    ("CVE-2024-27309", "users_and_acls_survive_migration_and_rollback"),
    ("CVE-2024-56128", "sasl_rejects_impersonation_and_replay"),
    ("CVE-2025-27818", "missing_sasl_settings_are_reported_without_passwords"),
    ("CVE-2025-27819", "missing_sasl_settings_are_reported_without_passwords"),
    ("CVE-2026-10143", "the_client_authenticates_with_the_right_password_and_verifies_the_server"),
    ("CVE-2026-33557", "forged_tokens_are_rejected"),
    ("CVE-2026-83525", "controller_survives_empty_requests"),
    ("CVE-2026-110985", "oauthbearer_requires_keys_an_issuer_and_an_audience"),
    ("CVE-2026-111108", "a_storm_of_frames_neither_panics_nor_takes_more_memory_than_promised"),
    ("CVE-2026-111115", "a_storm_of_frames_neither_panics_nor_takes_more_memory_than_promised"),
];

fn kind_of(name: &str) -> Option<Kind> {
    MAP.iter().find(|(known, _)| *known == name).map(|&(_, kind)| kind)
}

fn none_found(found: &[String]) {
    assert!(found.is_empty(), "\n{}\n", found.join("\n"));
}

fn lines_with<'a>(member: &'a Crate, needle: &'a str) -> impl Iterator<Item = String> + 'a {
    // Match only at the start of an identifier: `operand::` is not `rand::`.
    let is_boundary = |before: &str| !before.ends_with(|it: char| it.is_alphanumeric() || it == '_');
    let matches = move |line: &str| line.match_indices(needle).any(|(at, _)| is_boundary(&line[..at]));
    member.product_lines().filter(move |(_, line)| matches(line)).map(|(place, _)| place)
}

#[test]
fn every_crate_is_listed_in_the_map_and_the_readme() {
    let map = fs::read_to_string(root().join("crates/README.md")).expect("the README exists");
    for member in crates("crates") {
        assert!(kind_of(&member.name).is_some(), "crates/{} is missing in kastle_tidy::MAP", member.name);
        let named = map.contains(&format!("`{}`", member.name));
        assert!(named, "crates/{} is missing in crates/README.md", member.name);
    }
}

#[test]
fn every_path_in_the_map_exists() {
    let map = fs::read_to_string(root().join("crates/README.md")).expect("the README exists");
    let paths = map.split('`').skip(1).step_by(2).filter(|it| it.contains("/src") && !it.contains(' '));
    none_found(
        &paths.filter(|it| !root().join("crates").join(it).exists()).map(str::to_owned).collect::<Vec<_>>(),
    );
}

#[test]
fn only_the_binary_depends_on_the_commands() {
    let members = ["crates", "tests", "deploy", "benches"].into_iter().flat_map(crates);
    let users = members.filter(|member| member.name != "cli" && member.manifest.contains("\ntools."));
    none_found(&users.map(|member| member.name).collect::<Vec<_>>());
}

#[test]
fn the_client_has_no_presentation() {
    let client =
        crates("crates").into_iter().find(|member| member.name == "client").expect("the crate is in MAP");
    for needle in ["clap::", "serde::", "serde_json::", "println!", "eprintln!", "ExitCode", "`kastle "] {
        none_found(&lines_with(&client, needle).collect::<Vec<_>>());
    }
}

#[test]
fn dependencies_point_downwards_only() {
    let level = |name: &str| MAP.iter().position(|(known, _)| *known == name);
    let mut found = Vec::new();
    for member in crates("crates") {
        let own = level(&member.name).expect("the crate is in MAP");
        let upward = |name: &&str| level(name).is_some_and(|other| other >= own);
        found.extend(
            member.dependencies().into_iter().filter(upward).map(|name| format!("{} -> {name}", member.name)),
        );
    }
    none_found(&found);
}

/// Together with the order of `MAP`, this rules out a dependency on a higher group.
#[test]
fn the_map_lists_the_groups_in_the_order_of_the_diagram() {
    let readme = fs::read_to_string(root().join("crates/README.md")).expect("the README exists");
    let diagram = readme.split("```").nth(1).expect("the README starts with the diagram");
    let groups: Vec<&str> = diagram.lines().rev().filter_map(|line| line.split_whitespace().nth(1)).collect();
    let group_of = |name: &str| {
        let has_crate = |group: &&str| {
            *group == name || root().join("crates").join(group).join(name).join("Cargo.toml").is_file()
        };
        groups
            .iter()
            .copied()
            .find(has_crate)
            .unwrap_or_else(|| panic!("{name} is in no group of the diagram"))
    };
    let mut listed: Vec<&str> = MAP.iter().map(|(name, _)| group_of(name)).collect();
    listed.dedup();
    assert_eq!(listed, groups);
}

#[test]
fn the_commands_and_the_operator_do_not_depend_on_the_data_plane() {
    let members = crates("crates");
    let mut dependents = BTreeSet::from(["data-plane"]);
    for &(name, _) in MAP {
        let member = members.iter().find(|member| member.name == name).expect("each crate in MAP exists");
        if let Some(through) = member.dependencies().into_iter().find(|it| dependents.contains(it)) {
            assert!(!["tools", "operator"].contains(&name), "{name} depends on data-plane through {through}");
            dependents.insert(name);
        }
    }
}

#[test]
fn sibling_modules_have_no_import_cycle() {
    none_found(&crates("crates").iter().flat_map(cycles).collect::<Vec<_>>());
}

#[test]
fn pure_crates_have_no_side_effects() {
    let mut found = Vec::new();
    for member in crates("crates").iter().filter(|member| kind_of(&member.name) == Some(Kind::Pure)) {
        for &(name, why) in IMPURE {
            found.extend(lines_with(member, name).map(|place| format!("{place}: {name}: {why}")));
        }
    }
    none_found(&found);
}

#[test]
fn only_the_trash_removes_segments() {
    let members =
        crates("crates").into_iter().filter(|member| ["log", "data-plane"].contains(&&*member.name));
    let is_allowed =
        |place: &String, files: &[&str]| files.iter().any(|file| place.contains(&format!("src/{file}:")));
    for member in members {
        let dirs = lines_with(&member, "remove_dir_all(");
        let files =
            lines_with(&member, "remove_file(").filter(|place| !is_allowed(place, REMOVE_OTHER_FILES));
        none_found(
            &dirs.chain(files).filter(|place| !is_allowed(place, &["trash/remove.rs"])).collect::<Vec<_>>(),
        );
    }
}

#[test]
fn stored_data_does_not_depend_on_the_machines_clock() {
    // These read it for a metric, the schedule of the scrub and a file's modification time, and to accept more timestamps.
    const ALLOWED: [&str; 4] =
        ["inspect.rs", "integrity/scrub.rs", "partitions/checkpoint.rs", "requests/produce/append.rs"];
    const CHECKED: [&str; 5] =
        ["data-plane", "coordinator-runtime", "mirror-runtime", "registry-runtime", "controller-runtime"];
    let is_allowed = |place: &String| ALLOWED.iter().any(|file| place.contains(&format!("src/{file}:")));
    let mut found = Vec::new();
    for member in crates("crates").iter().filter(|member| CHECKED.contains(&&*member.name)) {
        let places = lines_with(member, "wall()").filter(|place| !is_allowed(place));
        found.extend(places.map(|place| format!("{place}: use Clock::agreed")));
    }
    none_found(&found);
}

#[test]
fn remote_objects_are_deleted_only_by_the_files_that_take_a_permit() {
    let member =
        crates("crates").into_iter().find(|it| it.name == "data-plane").expect("the crate is in MAP");
    let places = lines_with(&member, "store.remove(").chain(lines_with(&member, "store.clear("));
    // The marker of a location holds no records.
    let is_allowed = |place: &str| place.contains("src/partitions/remote") || place.contains("/location.rs:");
    none_found(&places.filter(|place| !is_allowed(place)).collect::<Vec<_>>());
}

#[test]
fn the_log_crate_does_not_use_tokio() {
    let log = crates("crates").into_iter().find(|member| member.name == "log").expect("the crate is in MAP");
    none_found(&lines_with(&log, "tokio").collect::<Vec<_>>());
}

#[test]
fn locks_come_from_the_crate_that_checks_their_order() {
    let mut found = Vec::new();
    for member in crates("crates").iter().filter(|member| member.name != "locks") {
        for (place, line) in member.product_lines() {
            let has = |names: &[&str]| names.iter().any(|name| line.contains(name));
            if has(&["std::sync::"]) && has(&["Mutex", "RwLock"])
                || has(&["tokio::sync::"]) && has(&["watch"])
            {
                found.push(format!("{place}: use the type of the `locks` crate"));
            }
        }
    }
    none_found(&found);
}

#[test]
fn openraft_and_kafka_protocol_are_each_used_by_one_crate() {
    let mut found = Vec::new();
    for &(name, owner) in CONFINED_LIBRARIES {
        for member in crates("crates").iter().filter(|member| member.name != owner) {
            found.extend(
                lines_with(member, name).map(|place| format!("{place}: {name} may be used only in {owner}")),
            );
        }
    }
    none_found(&found);
}

#[test]
fn no_placeholder_or_debug_macro_is_committed() {
    let own = |member: &Crate| member.name == "tidy";
    let mut found = Vec::new();
    for member in crates("crates").iter().chain(crates("tests").iter().filter(|member| !own(member))) {
        for &leftover in LEFTOVERS {
            let hits = member.sources.iter().filter(|(_, text)| text.contains(leftover));
            found.extend(hits.map(|(path, _)| format!("{}: {leftover}", path.display())));
        }
    }
    none_found(&found);
}

#[test]
fn every_ignored_test_states_its_prerequisite() {
    let mut found = Vec::new();
    for member in ["crates", "tests", "deploy", "benches"].into_iter().flat_map(crates) {
        for (path, text) in &member.sources {
            let ignores = text.lines().map(str::trim).filter(|line| line.starts_with("#[ignore"));
            let invalid = ignores.filter(|line| !line.starts_with("#[ignore = \"needs "));
            found.extend(invalid.map(|line| format!("{}: {line} must say \"needs ...\"", path.display())));
        }
    }
    none_found(&found);
}

/// MkDocs checks the links between pages, but not the paths in messages and comments.
#[test]
fn each_page_that_the_code_names_exists() {
    let mut found = Vec::new();
    for member in ["crates", "tests", "deploy", "benches"].into_iter().flat_map(crates) {
        for (path, text) in &member.sources {
            let words = text.split(|c: char| !c.is_ascii_alphanumeric() && !"/.-".contains(c));
            let pages = words.map(|word| word.trim_matches(['.', '/']));
            let pages = pages.filter(|word| word.starts_with("docs/") && word.ends_with(".md"));
            let missing = pages.filter(|page| !root().join(page).is_file());
            found.extend(missing.map(|page| format!("{}: {page} does not exist", path.display())));
        }
    }
    none_found(&found);
}

#[test]
fn each_vulnerability_that_the_docs_name_has_a_test() {
    let documented = cves_in(&root().join("docs"));
    let listed: BTreeSet<String> = CVE_TESTS.iter().map(|&(id, _)| id.to_owned()).collect();
    assert_eq!(documented, listed, "docs/ and CVE_TESTS must name the same vulnerabilities");
    let members: Vec<Crate> = crates("crates").into_iter().chain(crates("tests")).collect();
    let sources = members.iter().flat_map(|member| &member.sources);
    let tests: BTreeSet<&str> = sources.flat_map(|(_, text)| test_names(text)).collect();
    // CI skips the `manual_` tests.
    let missing = CVE_TESTS.iter().filter(|(_, test)| !tests.contains(test) || test.contains("manual_"));
    none_found(&missing.map(|(id, test)| format!("{id}: CI runs no test named {test}")).collect::<Vec<_>>());
}

/// Returns the CVE IDs in all files under `path`.
fn cves_in(path: &Path) -> BTreeSet<String> {
    if path.is_dir() {
        let entries = fs::read_dir(path).expect("the directory is readable");
        return entries.flat_map(|entry| cves_in(&entry.expect("the entry is readable").path())).collect();
    }
    let bytes = fs::read(path).expect("the file is readable");
    let text = String::from_utf8_lossy(&bytes);
    let words = text.split(|c: char| !c.is_ascii_alphanumeric() && c != '-');
    words.filter(|word| word.starts_with("CVE-")).map(str::to_owned).collect()
}

/// Returns the names of the test functions in a source file.
fn test_names(source: &str) -> Vec<&str> {
    let mut names = Vec::new();
    let mut lines = source.lines().map(str::trim);
    while lines.any(|line| line == "#[test]" || line.starts_with("#[tokio::test")) {
        let signature = lines.find(|line| !line.starts_with("#[") && !line.starts_with("//"));
        let rest = signature.and_then(|line| line.trim_start_matches("async ").strip_prefix("fn "));
        names.extend(rest.and_then(|rest| rest.split('(').next()));
    }
    names
}

#[test]
fn comments_and_helper_functions_are_not_tests() {
    let source = "// #[test]\n// fn comment() {}\nfn helper() {}\n#[test]\nfn plain() {}\n\
                  #[tokio::test]\n#[ignore = \"needs x\"]\nasync fn ignored() {}";
    assert_eq!(test_names(source), ["plain", "ignored"]);
}

#[test]
fn every_file_has_a_header_comment() {
    let mut found = Vec::new();
    for member in crates("crates").iter().chain(crates("tests").iter()) {
        let is_handwritten = |path: &Path| !path.parent().is_some_and(|dir| dir.ends_with("src/generated"));
        let without_header =
            member.sources.iter().filter(|(path, text)| is_handwritten(path) && !text.starts_with("//!"));
        found.extend(without_header.map(|(path, _)| format!("{}: no //! header", path.display())));
    }
    none_found(&found);
}

#[test]
fn every_test_is_in_a_target_that_runs_it() {
    let members = ["benches", "crates", "deploy", "tests"].into_iter().flat_map(crates);
    let found: Vec<_> = members.flat_map(|it| unreachable_tests(&it.manifest, &it.sources)).collect();
    none_found(&found);
}

/// Doctests are disabled because they take longer than most crates' tests, so a Rust example in a doc comment would
/// never be compiled.
#[test]
fn doc_comments_contain_no_untested_example() {
    let mut found = Vec::new();
    for member in crates("crates").iter().chain(crates("tests").iter()) {
        let is_library = member.sources.iter().any(|(path, _)| path.ends_with("src/lib.rs"));
        if is_library && !member.manifest.contains("\n[lib]\ndoctest = false\n") {
            found.push(format!("{}: [lib] lacks `doctest = false`", member.name));
        }
        for (path, text) in &member.sources {
            let docs = text.lines().map(str::trim_start).filter_map(|line| {
                line.strip_prefix("///").or_else(|| line.strip_prefix("//!")).map(str::trim)
            });
            // Every second fence closes a block.
            let opened = docs.filter(|line| line.starts_with("```")).step_by(2);
            found.extend(opened.filter(|&fence| fence != "```text").map(|_| {
                format!("{}: this example is never run; make it a test or mark it ```text", path.display())
            }));
        }
    }
    none_found(&found);
}
