//! Checks of the front end's files that need no browser.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::Result;
use kastle_console_tests::browser::node;

/// Returns the paths and contents of all files under `dir`.
fn files(dir: &Path) -> Result<Vec<(PathBuf, Vec<u8>)>> {
    let mut found = Vec::new();
    for entry in fs::read_dir(dir)? {
        let path = entry?.path();
        if path.is_dir() {
            found.extend(files(&path)?);
        } else {
            found.push((path.clone(), fs::read(path)?));
        }
    }
    Ok(found)
}

fn assets() -> Result<Vec<(PathBuf, Vec<u8>)>> {
    files(&Path::new(env!("CARGO_MANIFEST_DIR")).join("../../crates/admin/console/assets"))
}

#[test]
fn the_assets_are_at_most_1_mib() -> Result<()> {
    let size: usize = assets()?.iter().map(|(_, contents)| contents.len()).sum();
    assert!((1..=1 << 20).contains(&size), "the assets have {size} bytes");
    Ok(())
}

#[test]
fn no_module_turns_text_into_markup() -> Result<()> {
    for (path, contents) in assets()? {
        let is_own = !path.parent().is_some_and(|dir| dir.ends_with("vendor"));
        if is_own && path.extension().is_some_and(|extension| extension == "js") {
            let text = String::from_utf8(contents)?;
            for sink in ["innerHTML", "InnerHTML", "outerHTML", "insertAdjacentHTML", "document.write"] {
                assert!(!text.contains(sink), "{} uses {sink}", path.display());
            }
        }
    }
    Ok(())
}

#[test]
#[ignore = "needs Node.js"]
fn the_modules_and_scripts_pass_the_type_check() -> Result<()> {
    node(&["node_modules/.bin/tsc", "--project", "."])
}

#[test]
#[ignore = "needs Node.js"]
fn the_embedded_libraries_match_their_packages() -> Result<()> {
    node(&["vendor.js", "--check"])
}
