//! The location of MIT's GSS-API library on each operating system.

/// The library's file. The one that comes with macOS lacks `gss_acquire_cred_from`, so Homebrew's is used there.
pub(crate) const LIBRARY: &str = match (cfg!(target_os = "macos"), cfg!(target_arch = "aarch64")) {
    (true, true) => "/opt/homebrew/opt/krb5/lib/libgssapi_krb5.2.2.dylib",
    (true, false) => "/usr/local/opt/krb5/lib/libgssapi_krb5.2.2.dylib",
    (false, _) => "libgssapi_krb5.so.2",
};

/// The command that installs the library.
pub(crate) const INSTALL: &str = if cfg!(target_os = "macos") {
    "brew install krb5"
} else {
    "in Debian and Ubuntu: apt install libgssapi-krb5-2"
};
