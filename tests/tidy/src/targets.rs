//! Finds tests that Cargo would silently skip.
//!
//! Every test binary costs a link, so a target without unit tests has `test = false`, and a package with several test
//! files has `autotests = false` and lists them as modules of one target.

use std::path::PathBuf;

/// Reports each file of a package that has a test, but is in no target that runs tests.
pub fn unreachable_tests(manifest: &str, sources: &[(PathBuf, String)]) -> Vec<String> {
    let (mut disabled, mut listed) = (Vec::new(), Vec::new());
    for section in manifest.split("\n[") {
        if value(section, "test") == Some("false") {
            disabled.extend(modules(section, sources));
        } else if section.starts_with("[test]]") {
            listed.extend(modules(section, sources));
        }
    }
    let lists_tests = value(manifest, "autotests") == Some("false");
    let test_dir = listed.first().and_then(|root| root.ancestors().find(|it| it.ends_with("tests")));
    let mut found = Vec::new();
    for (path, _) in sources.iter().filter(|(_, text)| has_test(text)) {
        let is_in = |modules: &[PathBuf]| modules.iter().any(|it| path.with_extension("").starts_with(it));
        if is_in(&disabled) {
            found.push(format!("{}: its target has `test = false`", path.display()));
        } else if lists_tests && test_dir.is_some_and(|it| path.starts_with(it)) && !is_in(&listed) {
            found.push(format!("{}: no test target has this module", path.display()));
        }
    }
    found
}

/// The paths of a target's root file and of the modules that it declares, without `.rs`.
fn modules(section: &str, sources: &[(PathBuf, String)]) -> Vec<PathBuf> {
    let default = section.starts_with("lib]").then_some("src/lib.rs");
    let root = value(section, "path").or(default).unwrap_or_else(|| panic!("set `path` in [{section}"));
    let Some((root, text)) = sources.iter().find(|(path, _)| path.ends_with(root)) else {
        return Vec::new();
    };
    let code = text.lines().filter(|line| !line.starts_with("//"));
    let names = code.filter_map(|line| line.split_once("mod ")?.1.strip_suffix(';'));
    names.map(|name| root.with_file_name(name)).chain([root.with_extension("")]).collect()
}

fn value<'a>(section: &'a str, key: &str) -> Option<&'a str> {
    section.lines().find_map(|line| Some(line.strip_prefix(key)?.strip_prefix(" = ")?.trim_matches('"')))
}

fn has_test(text: &str) -> bool {
    text.lines()
        .map(str::trim_start)
        .any(|line| line.starts_with("#[test]") || line.starts_with("#[tokio::test"))
}

#[cfg(test)]
mod tests {
    use super::unreachable_tests;

    #[track_caller]
    fn check(manifest: &str, expected: &[&str]) {
        let sources = [
            ("src/lib.rs", "pub mod a;"),
            ("src/a/tests.rs", "#[test]"),
            ("src/main.rs", "    #[tokio::test]"),
            ("tests/all.rs", "mod listed;\n// mod forgotten;"),
            ("tests/listed.rs", "#[test]"),
            ("tests/forgotten.rs", "#[test]"),
        ];
        let sources = sources.map(|(path, text)| (path.into(), text.to_owned()));
        assert_eq!(unreachable_tests(&format!("[package]\n{manifest}"), &sources), expected);
    }

    #[test]
    fn a_test_in_a_target_without_tests_is_found() {
        check("[lib]\ndoctest = false", &[]);
        check("[lib]\ntest = false", &["src/a/tests.rs: its target has `test = false`"]);
        check(
            "[[bin]]\npath = \"src/main.rs\"\ntest = false",
            &["src/main.rs: its target has `test = false`"],
        );
    }

    #[test]
    fn a_test_file_that_no_target_lists_is_found() {
        let manifest = "autotests = false\n[[test]]\npath = \"tests/all.rs\"";
        check(manifest, &["tests/forgotten.rs: no test target has this module"]);
    }
}
