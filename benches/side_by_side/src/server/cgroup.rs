//! A memory cgroup for a server, as a child of this program's own, with cgroup v1 or v2.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};

const ADVICE: &str = "run as root, and with cgroup v2 as the only process of a cgroup that has the memory \
                      controller: systemd-run --scope --property Delegate=yes COMMAND";

/// A cgroup that is removed on drop. Its processes must have exited by then.
pub struct MemoryCgroup {
    dir: PathBuf,
    /// The cgroup v2 that this program has moved to, if it had to leave its own.
    generator_dir: Option<PathBuf>,
}

impl MemoryCgroup {
    /// Creates a cgroup whose processes and page cache can use `limit_bytes` in total.
    pub fn create(limit_bytes: u64) -> Result<Self> {
        let (own, is_v2) =
            own_dir(&fs::read_to_string("/proc/self/cgroup")?, &fs::read_to_string("/proc/mounts")?)
                .context(
                    "cannot limit the server's memory: no cgroup file system with that controller is mounted",
                )?;
        Self::create_in(&own, is_v2, limit_bytes)
            .with_context(|| format!("cannot create a memory cgroup in {}; {ADVICE}", own.display()))
    }

    fn create_in(own: &Path, is_v2: bool, limit_bytes: u64) -> Result<Self> {
        let child = |role| own.join(format!("side-by-side-{}-{role}", std::process::id()));
        let mut cgroup = Self { dir: child("server"), generator_dir: None };
        fs::create_dir(&cgroup.dir)?;
        let limit = cgroup.dir.join(if is_v2 { "memory.max" } else { "memory.limit_in_bytes" });
        if is_v2 && !limit.exists() {
            // A cgroup v2 can enable a controller for its children only while it has no processes.
            let generator_dir = cgroup.generator_dir.insert(child("generator"));
            fs::create_dir(&generator_dir)?;
            add(generator_dir, std::process::id())?;
            fs::write(own.join("cgroup.subtree_control"), "+memory")?;
        }
        fs::write(limit, limit_bytes.to_string())?;
        Ok(cgroup)
    }

    /// Moves a process into it. Memory that the process already uses is not counted.
    pub fn add(&self, pid: u32) -> Result<()> {
        add(&self.dir, pid)
    }
}

impl Drop for MemoryCgroup {
    fn drop(&mut self) {
        if let Err(error) = fs::remove_dir(&self.dir)
            && self.dir.exists()
        {
            eprintln!("cannot remove the cgroup {}: {error}", self.dir.display());
        }
        if let (Some(generator_dir), Some(own)) = (&self.generator_dir, self.dir.parent()) {
            // Each step fails harmlessly if the creation did not get that far.
            let _ = fs::write(own.join("cgroup.subtree_control"), "-memory");
            let _ = add(own, std::process::id());
            let _ = fs::remove_dir(generator_dir);
        }
    }
}

fn add(dir: &Path, pid: u32) -> Result<()> {
    fs::write(dir.join("cgroup.procs"), pid.to_string())
        .with_context(|| format!("cannot move process {pid} to the cgroup {}", dir.display()))
}

/// Returns the directory of this program's memory cgroup, and whether it is of version 2.
fn own_dir(cgroups: &str, mounts: &str) -> Option<(PathBuf, bool)> {
    let has_memory = |list: &str| list.split(',').any(|name| name == "memory");
    let paths = || cgroups.lines().filter_map(|line| line.split_once(':')?.1.split_once(':'));
    let v1 = paths().find(|(controllers, _)| has_memory(controllers));
    let (_, path) = v1.or_else(|| paths().find(|(controllers, _)| controllers.is_empty()))?;
    let root = mounts.lines().find_map(|line| match line.split(' ').collect::<Vec<_>>()[..] {
        [_, root, "cgroup", options, ..] if v1.is_some() && has_memory(options) => Some(root),
        [_, root, "cgroup2", ..] if v1.is_none() => Some(root),
        _ => None,
    })?;
    let dir = Path::new(root).join(path.trim_start_matches('/'));
    Some((dir, v1.is_none()))
}

#[cfg(test)]
mod tests {
    use super::own_dir;

    #[test]
    fn version_1_is_used_if_it_has_the_memory_controller() {
        let mounts = "cgroup /cg/cpu cgroup rw,cpu 0 0\ncgroup /cg/memory cgroup rw,memory 0 0\n\
                      cgroup2 /cg/unified cgroup2 rw 0 0";
        assert_eq!(own_dir("4:memory:/a/b\n1:cpu:/\n0::/c", mounts), Some(("/cg/memory/a/b".into(), false)));
        assert_eq!(own_dir("1:cpu:/\n0::/c", mounts), Some(("/cg/unified/c".into(), true)));
        assert_eq!(own_dir("0::/c", ""), None);
    }
}
