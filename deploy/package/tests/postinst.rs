//! Runs the Debian package's `postinst` against a temporary directory, with stubs for the commands that need root.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::process::Command;

/// Each stub prints its command line. `OVERRIDE` is the exit status of `dpkg-statoverride --list`.
const STUBS: &str = r#"
getent() { :; }; chown() { :; }
chgrp() { echo "chgrp $1"; }
systemctl() { echo "systemctl $*"; }
statoverride() { return "$OVERRIDE"; }
"#;

/// Upgrades an installation whose configuration has `mode`. Returns the new mode and the stubs' output.
fn upgrade(mode: u32, has_override: bool) -> (u32, String) {
    let root = tempfile::tempdir().expect("a directory");
    let mut script = include_str!("../debian/postinst").replace("dpkg-statoverride", "statoverride");
    for dir in ["/etc/kastle", "/var/lib/kastle", "/run/systemd/system"] {
        let moved = root.path().join(&dir[1..]);
        fs::create_dir_all(&moved).expect("writable");
        script = script.replace(dir, &moved.to_string_lossy());
    }
    let config = root.path().join("etc/kastle/server.properties");
    fs::write(&config, "")
        .and_then(|()| fs::set_permissions(&config, Permissions::from_mode(mode)))
        .expect("writable");
    let output = Command::new("sh")
        .args(["-c", &format!("{STUBS}{script}"), "postinst", "configure", "0.1.0"])
        .env("OVERRIDE", if has_override { "0" } else { "1" })
        .output()
        .expect("sh runs");
    assert!(output.status.success(), "{output:?}");
    let mode = fs::metadata(config).expect("it exists").permissions().mode() & 0o777;
    (mode, String::from_utf8_lossy(&output.stdout).into_owned())
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
fn an_upgrade_restricts_a_world_readable_configuration() {
    let (mode, output) = upgrade(0o644, false);
    assert!(mode == 0o640 && output.contains("chgrp kastle"), "{mode:o} {output}");
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
fn an_upgrade_keeps_a_mode_that_the_administrator_chose() {
    assert_eq!(upgrade(0o600, false).0, 0o600);
    assert_eq!(upgrade(0o644, true).0, 0o644);
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
fn an_upgrade_does_not_wait_for_the_restart() {
    assert!(upgrade(0o640, false).1.ends_with("systemctl --no-block try-restart kastle.service\n"));
}
