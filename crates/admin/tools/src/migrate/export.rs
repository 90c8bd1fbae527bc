//! `kastle migrate export`: writes all znodes of a cluster to one file.

use std::fs::{File, rename};
use std::io::BufWriter;
use std::path::Path;

use serde_json::json;

use super::source::MetadataSource;
use super::{ImportArguments, migration_error};
use crate::failure::{CommandResult, Failure, print_line, print_note};
use crate::output;

pub fn run(&ImportArguments { ref to, ref cluster, dry_run }: &ImportArguments) -> CommandResult {
    let MetadataSource::ZooKeeper(location) = MetadataSource::detect(cluster)? else {
        return Err(Failure::usage(
            "cannot export: the cluster runs in KRaft mode; `kastle migrate import` writes its metadata to a file",
        ));
    };
    let tree = location.read()?;
    if dry_run && cluster.nodes.json {
        return output::json(
            &json!({"file": to.display().to_string(), "znodes": tree.len(), "dry_run": true}),
        );
    }
    if dry_run {
        return print_line(format_args!("Would write {} znodes to {}.", tree.len(), to.display()));
    }
    // Write atomically. The process's umask restricts the file to its owner.
    let mut temporary = to.as_os_str().to_owned();
    temporary.push(".tmp");
    let temporary = Path::new(&temporary);
    let written = File::create(temporary).and_then(|file| {
        tree.write_export(BufWriter::new(&file))?;
        disk::os::sync_all(&file)?;
        rename(temporary, to)
    });
    written.map_err(|error| migration_error(format!("{}: {error}", to.display())))?;
    print_note(format_args!("{} contains user credentials: protect it like ZooKeeper itself", to.display()));
    if cluster.nodes.json {
        return output::json(&json!({"file": to.display().to_string(), "znodes": tree.len()}));
    }
    print_line(format_args!("Wrote {} znodes to {}, one per line", tree.len(), to.display()))
}
