//! Collects the license texts of the third-party crates and JavaScript libraries in the packages.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::Path;

use anyhow::{Context, Result, ensure};
use serde_json::Value;

use crate::arch::Arch;
use crate::binary::{cargo, run};

/// Directory depth to search, enough to reach the licenses of bundled C code.
const DEPTH_MAX: usize = 4;
const NAMES: [&str; 5] = ["LICENSE", "LICENCE", "COPYING", "COPYRIGHT", "NOTICE"];
/// The licenses of the libraries in the web console, each after a line `==== NAME VERSION (LICENSE)`.
const CONSOLE_LICENSES: &str = "crates/admin/console/assets/vendor/licenses.txt";

/// Lists each crate in a binary with its version and license, then each distinct text with the crates that use it.
pub fn collect(root: &Path, binary: &str, arch: Arch) -> Result<Vec<u8>> {
    let mut texts: BTreeMap<String, BTreeSet<String>> = BTreeMap::new();
    let mut list = String::new();
    for package in linked(root, binary, arch)? {
        let field = |name: &str| package[name].as_str().unwrap_or_default().to_owned();
        let name = format!("{} {}", field("name"), field("version"));
        list.push_str(&format!("{name}: {}\n", field("license")));
        let manifest = field("manifest_path");
        let mut found = Vec::new();
        find(Path::new(&manifest).parent().context("the manifest has no directory")?, 0, &mut found);
        for text in found {
            texts.entry(text).or_default().insert(name.clone());
        }
    }
    if binary == "kastle" {
        for (name, license, text) in console_libraries(root)? {
            list.push_str(&format!("{name}: {license}\n"));
            texts.entry(text).or_default().insert(name);
        }
    }
    let mut out = format!(
        "The {binary} binary contains the packages below, the Rust standard library (Apache-2.0 or MIT) and the GNU C \
         library (LGPL-2.1-or-later).\n\n{list}"
    );
    for (text, packages) in &texts {
        let packages: Vec<&str> = packages.iter().map(String::as_str).collect();
        out.push_str(&format!("\n{}\n{}\n\n{}\n", "=".repeat(80), packages.join(", "), text.trim()));
    }
    Ok(out.into_bytes())
}

/// Returns the license texts of one crate.
pub fn for_crate(root: &Path, name: &str, arch: Arch) -> Result<Vec<u8>> {
    let packages = linked(root, name, arch)?;
    let package = packages.iter().find(|package| package["name"] == name);
    let manifest =
        package.and_then(|package| package["manifest_path"].as_str()).context("no manifest path")?;
    let mut texts = Vec::new();
    find(Path::new(manifest).parent().context("the manifest has no directory")?, 0, &mut texts);
    ensure!(!texts.is_empty(), "{name} has no license file");
    Ok(texts.concat().into_bytes())
}

/// Returns the name with version, the license and its text of each JavaScript library in the web console.
fn console_libraries(root: &Path) -> Result<Vec<(String, String, String)>> {
    let all = fs::read_to_string(root.join(CONSOLE_LICENSES)).context(CONSOLE_LICENSES)?;
    let parse = |entry: &str| {
        let (name, rest) = entry.split_once(" (")?;
        let (license, text) = rest.split_once(")\n")?;
        Some((name.to_owned(), license.to_owned(), text.to_owned()))
    };
    let entries: Option<_> = format!("\n{all}").split("\n==== ").skip(1).map(parse).collect();
    entries.with_context(|| format!("{CONSOLE_LICENSES} has an invalid heading"))
}

/// Returns a crate and its run-time dependencies, except for workspace members.
fn linked(root: &Path, name: &str, arch: Arch) -> Result<Vec<Value>> {
    let arguments = ["metadata", "--locked", "--format-version", "1", "--filter-platform", &arch.target()];
    let metadata: Value = serde_json::from_slice(&run(cargo(root).args(arguments))?)?;
    let packages = metadata["packages"].as_array().context("cargo metadata lists no packages")?;
    let nodes = metadata["resolve"]["nodes"].as_array().context("cargo metadata has no dependency graph")?;
    let start = packages.iter().find(|package| package["name"] == name).context("unknown crate")?;
    let mut seen = BTreeSet::new();
    let mut pending = vec![start["id"].as_str().context("a package has no ID")?];
    while let Some(id) = pending.pop() {
        if !seen.insert(id) {
            continue;
        }
        let node =
            nodes.iter().find(|node| node["id"] == id).context("a package is missing from the graph")?;
        let is_linked = |dep: &&Value| {
            dep["dep_kinds"].as_array().is_some_and(|kinds| kinds.iter().any(|kind| kind["kind"].is_null()))
        };
        let deps = node["deps"].as_array().into_iter().flatten().filter(is_linked);
        pending.extend(deps.filter_map(|dep| dep["pkg"].as_str()));
    }
    let is_third_party = |package: &&Value| {
        !package["source"].is_null() && package["id"].as_str().is_some_and(|id| seen.contains(id))
    };
    Ok(packages.iter().filter(is_third_party).cloned().collect())
}

fn find(dir: &Path, depth: usize, found: &mut Vec<String>) {
    let Ok(entries) = fs::read_dir(dir) else { return };
    let mut paths: Vec<_> = entries.flatten().map(|entry| entry.path()).collect();
    paths.sort();
    for path in paths {
        let name = path.file_name().map(|name| name.to_string_lossy().to_uppercase()).unwrap_or_default();
        if path.is_dir() {
            if depth < DEPTH_MAX {
                find(&path, depth + 1, found);
            }
        } else if NAMES.iter().any(|known| name.starts_with(known)) && is_text(&path) {
            found.extend(fs::read_to_string(&path));
        }
    }
}

/// Excludes source files such as `license.rs`.
fn is_text(path: &Path) -> bool {
    path.extension().is_none_or(|extension| extension == "txt" || extension == "md")
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    #[test]
    fn the_libraries_of_the_web_console_have_their_licenses() {
        let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
        let libraries = super::console_libraries(&root).expect("the file is valid");
        let found: Vec<_> = libraries
            .iter()
            .map(|(name, license, text)| {
                (name.split(' ').next(), license.as_str(), text.contains("Copyright"))
            })
            .collect();
        assert_eq!(
            found,
            [(Some("htm"), "Apache-2.0", true), (Some("preact"), "MIT", true), (Some("uplot"), "MIT", true)]
        );
    }
}
