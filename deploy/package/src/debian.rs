//! The Debian package: an `ar` archive with a control archive and a data archive.

use std::fs;
use std::path::Path;

use anyhow::Result;

use crate::archive::{Entry, gzip, tar};
use crate::{Release, VERSION};

/// Builds `kastle_VERSION_ARCH.deb`.
pub fn package(release: &Release, manual: &[Entry], root: &Path) -> Result<(String, Vec<u8>)> {
    let arch = release.arch.debian();
    let files = files(release, manual, root)?;
    let size: usize = files.iter().map(|entry| entry.content.len()).sum();
    let control = format!(
        "Package: kastle\nVersion: {VERSION}\nArchitecture: {arch}\nMaintainer: The Kastle maintainers\nSection: net\n\
         Priority: optional\nInstalled-Size: {}\nDescription: Kafka-compatible broker cluster in one binary\n \
         Serves Apache Kafka's clients and tools without a JVM and without ZooKeeper.\n",
        size.div_ceil(1024)
    );
    let control_files = [
        Entry::file("./control", control),
        Entry::file("./conffiles", "/etc/kastle/server.properties\n"),
        Entry::program("./postinst", include_bytes!("../debian/postinst")),
        Entry::program("./prerm", include_bytes!("../debian/prerm")),
        Entry::program("./postrm", include_bytes!("../debian/postrm")),
    ];
    let mut archive = b"!<arch>\n".to_vec();
    append_member(&mut archive, "debian-binary", release.time, b"2.0\n");
    append_member(&mut archive, "control.tar.gz", release.time, &gzip(&tar(&control_files, release.time)?)?);
    append_member(&mut archive, "data.tar.gz", release.time, &gzip(&tar(&files, release.time)?)?);
    Ok((format!("kastle_{VERSION}_{arch}.deb"), archive))
}

fn files(release: &Release, manual: &[Entry], root: &Path) -> Result<Vec<Entry>> {
    let unit = fs::read_to_string(root.join("deploy/systemd/kastle.service"))?;
    let mut files = vec![
        Entry::program("./usr/bin/kastle", release.binary.clone()),
        // `postinst` sets the group, which does not exist before.
        Entry::config("./etc/kastle/server.properties", fs::read(root.join("deploy/server.properties"))?),
        Entry::file("./lib/systemd/system/kastle.service", unit.replace("/usr/local/bin/", "/usr/bin/")),
        Entry::file("./usr/share/doc/kastle/copyright", copyright(release, root)?),
    ];
    for entry in manual {
        let (folder, name) = entry.path.split_once('/').unwrap_or_default();
        let (path, content) = match (folder, name) {
            ("man", name) => (format!("./usr/share/man/man1/{name}.gz"), gzip(&entry.content)?),
            (_, "kastle.bash") => {
                ("./usr/share/bash-completion/completions/kastle".to_owned(), entry.content.clone())
            }
            (_, "kastle.zsh") => {
                ("./usr/share/zsh/vendor-completions/_kastle".to_owned(), entry.content.clone())
            }
            (_, name) => (format!("./usr/share/fish/vendor_completions.d/{name}"), entry.content.clone()),
        };
        files.push(Entry::file(path, content));
    }
    Ok(files)
}

fn copyright(release: &Release, root: &Path) -> Result<Vec<u8>> {
    let mut text = fs::read(root.join("LICENSE"))?;
    text.push(b'\n');
    text.extend_from_slice(&release.licenses);
    Ok(text)
}

/// Appends a member to an `ar` archive. Members start at even offsets.
fn append_member(archive: &mut Vec<u8>, name: &str, time: u64, content: &[u8]) {
    let head = format!("{name:<16}{time:<12}{:<6}{:<6}{:<8}{:<10}`\n", 0, 0, "100644", content.len());
    archive.extend_from_slice(head.as_bytes());
    archive.extend_from_slice(content);
    if content.len() % 2 == 1 {
        archive.push(b'\n');
    }
}
