//! Builds the `kastle` binary on its own. A workspace build would enable the features of all other packages,
//! such as those that librdkafka needs. The `dev` binary has the features of the tests, to reuse their build.

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, ensure};

/// Builds the binary with a Cargo profile into `target`, and returns its path.
pub fn build(checkout: &Path, profile: &str, target: &Path) -> Result<PathBuf> {
    let status = Command::new(std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into()))
        .args(["build", "--profile", profile, "--locked", "--package", "kastle", "--target-dir"])
        .arg(target)
        .args(
            (profile == "dev" && checkout.join("tests/features").is_dir())
                .then_some("--features=test-features"),
        )
        // Line tables do not affect the code and are slow to link.
        .env("CARGO_PROFILE_RELEASE_DEBUG", "false")
        .current_dir(checkout)
        .status()
        .context("cannot run cargo")?;
    ensure!(status.success(), "cargo could not build kastle in {}", checkout.display());
    Ok(target.join(if profile == "dev" { "debug" } else { profile }).join("kastle"))
}

/// Returns `name` if it is the path of a binary. Otherwise checks out that commit below `target`, where it stays for the
/// next run, and calls `build` with the checkout and its target directory.
pub fn baseline(
    name: &str,
    target: impl FnOnce() -> Result<PathBuf>,
    build: impl FnOnce(&Path, &Path) -> Result<PathBuf>,
) -> Result<PathBuf> {
    if Path::new(name).is_file() {
        return Ok(std::path::absolute(name)?);
    }
    let workspace = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
    let checkout = check_out(&workspace, name, &target()?.join("baseline"))?;
    build(&checkout, &checkout.join("target"))
}

/// Checks out a commit of `repository` into a directory under `parent`.
fn check_out(repository: &Path, name: &str, parent: &Path) -> Result<PathBuf> {
    let commit =
        git(repository, &["rev-parse", "--verify", "--end-of-options", &format!("{name}^{{commit}}")])
            .with_context(|| {
                format!("the baseline '{name}' is neither a binary nor a commit of this repository")
            })?;
    let checkout = parent.join(&commit);
    if !checkout.join(".git").exists() {
        git(repository, &["clone", "--shared", "--no-checkout", ".", &checkout.to_string_lossy()])?;
    }
    git(&checkout, &["checkout", "--force", "--detach", &commit])?;
    Ok(checkout)
}

fn git(dir: &Path, arguments: &[&str]) -> Result<String> {
    let output = Command::new("git").args(arguments).current_dir(dir).output().context("cannot run git")?;
    ensure!(output.status.success(), "git: {}", String::from_utf8_lossy(&output.stderr).trim());
    Ok(String::from_utf8(output.stdout)?.trim().to_owned())
}

#[cfg(test)]
mod tests {
    use std::fs;

    use anyhow::Result;

    use super::{check_out, git};

    #[test]
    fn a_baseline_has_the_files_of_its_commit() -> Result<()> {
        let (repository, parent) = (tempfile::tempdir()?, tempfile::tempdir()?);
        let (repository, parent) = (repository.path(), parent.path());
        git(repository, &["init"])?;
        for text in ["older", "newer"] {
            fs::write(repository.join("file"), text)?;
            git(repository, &["add", "file"])?;
            let author = ["-c", "user.name=test", "-c", "user.email=test@example.org"];
            git(repository, &[&author[..], &["commit", "--no-gpg-sign", "--message", text]].concat())?;
        }
        for (name, text) in [("HEAD~", "older"), ("HEAD", "newer"), ("HEAD~", "older")] {
            assert_eq!(fs::read_to_string(check_out(repository, name, parent)?.join("file"))?, text);
        }
        let error = check_out(repository, "nothing", parent).expect_err("no such commit").to_string();
        assert_eq!(error, "the baseline 'nothing' is neither a binary nor a commit of this repository");
        Ok(())
    }
}
