//! Build script. It rebuilds the crate when a file in `assets` is added, changed or removed.

fn main() {
    println!("cargo::rerun-if-changed=assets");
}
