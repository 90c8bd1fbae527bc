//! Bindings to the system's GSS-API library (RFC 2744, with MIT's `gss_acquire_cred_from`). All unsafe code
//! of the crate is here.
//!
//! The library is loaded on first use, so neither the build nor a node without GSSAPI needs it. The calls are
//! sound because:
//! - the types and signatures below are those of its stable ABI;
//! - inputs are borrowed until the call returns;
//! - each returned handle is owned by one value, which releases it once;
//! - a context is used by one thread at a time, and the library itself locks names and credentials.

#![expect(unsafe_code, reason = "every item here calls the C library or owns one of its handles")]

use std::ffi::{CString, c_char, c_int, c_void};
use std::ptr::{null, null_mut};
use std::sync::OnceLock;
use std::time::Duration;

use auth::sasl::TicketError;
use libloading::Library;

use crate::KerberosError;
use crate::os::LIBRARY;

/// An opaque handle of the library; null means none.
type Handle = *mut c_void;

#[repr(C)]
struct Buffer {
    length: usize,
    value: *mut c_void,
}

/// On Intel Macs, `gssapi.h` packs its structures. Only this one has padding to lose.
#[repr(C)]
#[cfg_attr(all(target_os = "macos", target_arch = "x86_64"), repr(packed(2)))]
struct Oid {
    length: u32,
    elements: *const c_void,
}

#[repr(C)]
struct OidSet {
    count: usize,
    elements: *const Oid,
}

#[repr(C)]
struct KeyValue {
    key: *const c_char,
    value: *const c_char,
}

#[repr(C)]
struct KeyValues {
    count: u32,
    elements: *const KeyValue,
}

/// The OID of the Kerberos 5 mechanism: 1.2.840.113554.1.2.2.
const KERBEROS: &[u8] = b"\x2a\x86\x48\x86\xf7\x12\x01\x02\x02";
/// The name type of Kerberos principals: `alice@REALM`.
const PRINCIPAL: &[u8] = b"\x2a\x86\x48\x86\xf7\x12\x01\x02\x02\x01";
/// The name type `service@host`, which the library resolves to a principal.
const SERVICE: &[u8] = b"\x2a\x86\x48\x86\xf7\x12\x01\x02\x01\x04";

/// The error bits of a major status.
const FAILED: u32 = 0xffff_0000;
/// `GSS_S_CONTINUE_NEEDED`: more tokens must be exchanged.
const CONTINUE_NEEDED: u32 = 1;
const INDEFINITE: u32 = u32::MAX;
/// The context flags: mutual authentication, sequence checking and integrity.
const FLAGS: u32 = 2 | 8 | 32;

/// The status types of `gss_display_status`: a mechanism (minor) status, and a GSS-API (major) status.
const MECH_CODE: c_int = 2;
const GSS_CODE: c_int = 1;

/// The Kerberos codes of transient errors: a client or a ticket that is not yet valid, and a suspected
/// replay. Kafka lets clients retry after the same errors.
const TRANSIENT_ERRORS: [i32; 3] = [21, 33, 34];
/// The offset that the library adds to Kerberos error codes.
const ERROR_BASE: i32 = -1_765_328_384;

/// Declares the library's functions. Each takes the minor status as its first argument, returns the major
/// status, and is looked up by name.
macro_rules! functions {
    ($($name:ident($($argument:ty),*);)+) => {
        /// The loaded library and its functions.
        pub(crate) struct Gss {
            $($name: unsafe extern "C" fn(*mut u32, $($argument),*) -> u32,)+
            /// Keeps the function pointers valid.
            _library: Library,
        }

        impl Gss {
            fn find(library: Library) -> Result<Self, libloading::Error> {
                // SAFETY: the signatures are those of the library's header.
                $(let $name = *unsafe { library.get(concat!(stringify!($name), "\0").as_bytes()) }?;)+
                Ok(Self { $($name,)+ _library: library })
            }
        }
    };
}

functions! {
    gss_import_name(*const Buffer, *const Oid, *mut Handle);
    gss_canonicalize_name(Handle, *const Oid, *mut Handle);
    gss_display_name(Handle, *mut Buffer, *mut *const Oid);
    gss_release_name(*mut Handle);
    gss_release_buffer(*mut Buffer);
    gss_acquire_cred_from(
        Handle, u32, *const OidSet, c_int, *const KeyValues, *mut Handle, *mut *const OidSet, *mut u32
    );
    gss_release_cred(*mut Handle);
    gss_accept_sec_context(
        *mut Handle, Handle, *const Buffer, *const c_void, *mut Handle, *mut *const Oid, *mut Buffer, *mut u32,
        *mut u32, *mut Handle
    );
    gss_init_sec_context(
        Handle, *mut Handle, Handle, *const Oid, u32, u32, *const c_void, *const Buffer, *mut *const Oid,
        *mut Buffer, *mut u32, *mut u32
    );
    gss_delete_sec_context(*mut Handle, *mut Buffer);
    gss_wrap(Handle, c_int, u32, *const Buffer, *mut c_int, *mut Buffer);
    gss_unwrap(Handle, *const Buffer, *mut Buffer, *mut c_int, *mut u32);
    gss_display_status(u32, c_int, *const Oid, *mut u32, *mut Buffer);
}

/// The usage of credentials.
#[derive(Clone, Copy)]
pub(crate) enum Usage {
    /// To authenticate this process to servers.
    Initiate = 1,
    /// To verify clients.
    Accept = 2,
}

/// A name that the library has imported.
pub(crate) struct Name(&'static Gss, Handle);

/// Keys or tickets.
pub(crate) struct Credentials(&'static Gss, Handle);

/// One side of a security context.
pub(crate) struct Context(&'static Gss, Handle);

/// A client's name and the remaining lifetime of its ticket; `None` for no limit.
pub(crate) type Client = (Name, Option<Duration>);

// SAFETY: the library has no thread affinity, and locks names and credentials when it changes them.
unsafe impl Send for Name {}
unsafe impl Sync for Name {}
unsafe impl Send for Credentials {}
unsafe impl Sync for Credentials {}
// SAFETY: a context is only changed through `&mut`.
unsafe impl Send for Context {}

impl Gss {
    /// Returns the library, loading it on the first call.
    pub(crate) fn get() -> Result<&'static Self, KerberosError> {
        static LOADED: OnceLock<Result<Gss, String>> = OnceLock::new();
        if cfg!(target_feature = "crt-static") {
            return Err(KerberosError::Static);
        }
        // SAFETY: the library's initializers only set up its own locks, and it is never unloaded.
        let load =
            || unsafe { Library::new(LIBRARY) }.and_then(Self::find).map_err(|error| error.to_string());
        LOADED.get_or_init(load).as_ref().map_err(|error| KerberosError::NoLibrary(error.clone()))
    }

    /// Imports `alice@REALM`, or `alice` in the default realm.
    pub(crate) fn principal(&'static self, text: &str) -> Result<Name, TicketError> {
        self.name(text, PRINCIPAL)
    }

    /// Imports `service@host`.
    pub(crate) fn service(&'static self, text: &str) -> Result<Name, TicketError> {
        self.name(text, SERVICE)
    }

    fn name(&'static self, text: &str, kind: &'static [u8]) -> Result<Name, TicketError> {
        let mut name = Name(self, null_mut());
        // SAFETY: the text and its name type are borrowed for the call.
        self.call(|minor| unsafe {
            (self.gss_import_name)(minor, &input_buffer(text.as_bytes()), &oid(kind), &mut name.1)
        })?;
        Ok(name)
    }

    /// Acquires the keys or tickets of `name`, or of the default principal, from the keytab or cache that
    /// `store` specifies.
    pub(crate) fn credentials(
        &'static self,
        name: Option<&Name>,
        usage: Usage,
        store: &[(&str, &str)],
    ) -> Result<Credentials, TicketError> {
        let text = |text: &str| CString::new(text).map_err(|error| TicketError::permanent(error.to_string()));
        let texts: Result<Vec<_>, TicketError> =
            store.iter().map(|(key, value)| Ok((text(key)?, text(value)?))).collect();
        let texts = texts?;
        let pairs = texts.iter().map(|(key, value)| KeyValue { key: key.as_ptr(), value: value.as_ptr() });
        let pairs: Vec<_> = pairs.collect();
        let values =
            KeyValues { count: u32::try_from(pairs.len()).expect("a few"), elements: pairs.as_ptr() };
        // A null store selects the system's default locations.
        let store = if pairs.is_empty() { null() } else { &raw const values };
        let (mechanism, name) = (oid(KERBEROS), name.map_or(null_mut(), |name| name.1));
        let mechanisms = OidSet { count: 1, elements: &mechanism };
        let mut credentials = Credentials(self, null_mut());
        // SAFETY: every pointee lives until the end of this function.
        self.call(|minor| unsafe {
            let (usage, handle) = (usage as c_int, &mut credentials.1);
            (self.gss_acquire_cred_from)(
                minor,
                name,
                INDEFINITE,
                &mechanisms,
                usage,
                store,
                handle,
                null_mut(),
                null_mut(),
            )
        })?;
        Ok(credentials)
    }

    /// Creates an empty security context.
    pub(crate) fn context(&'static self) -> Context {
        Context(self, null_mut())
    }

    /// Calls a library function and converts its status to a result.
    fn call(&self, function: impl FnOnce(&mut u32) -> u32) -> Result<u32, TicketError> {
        let mut minor = 0;
        let status = function(&mut minor);
        if status & FAILED == 0 {
            return Ok(status);
        }
        let number = minor.cast_signed().wrapping_sub(ERROR_BASE);
        let reason = match self.status_message(minor, MECH_CODE) {
            Some(reason) if minor != 0 => reason,
            _ => self.status_message(status, GSS_CODE).unwrap_or_else(|| format!("error {status:#x}")),
        };
        Err(TicketError { reason, is_transient: TRANSIENT_ERRORS.contains(&number) })
    }

    /// Returns the library's message for a status.
    fn status_message(&self, status: u32, kind: c_int) -> Option<String> {
        let (mut minor, mut more, mut text) = (0, 0, OwnedBuffer::new(self));
        // SAFETY: the outputs are valid for the call. It bypasses `call`, which would recurse on an error.
        let major = unsafe {
            (self.gss_display_status)(&mut minor, status, kind, &oid(KERBEROS), &mut more, &mut text.1)
        };
        (major & FAILED == 0).then(|| String::from_utf8_lossy(&text.bytes()).into_owned())
    }
}

impl Name {
    /// Returns the canonical name, which includes the default realm if the name had none.
    pub(crate) fn canonicalize(&self) -> Result<Self, TicketError> {
        let mut canonical = Self(self.0, null_mut());
        // SAFETY: the name handle is valid.
        self.0.call(|minor| unsafe {
            (self.0.gss_canonicalize_name)(minor, self.1, &oid(KERBEROS), &mut canonical.1)
        })?;
        Ok(canonical)
    }

    /// Returns the display form of the name.
    pub(crate) fn text(&self) -> Result<String, TicketError> {
        let mut text = OwnedBuffer::new(self.0);
        // SAFETY: the name handle is valid.
        self.0.call(|minor| unsafe { (self.0.gss_display_name)(minor, self.1, &mut text.1, null_mut()) })?;
        String::from_utf8(text.bytes())
            .map_err(|_| TicketError::permanent("the Kerberos name is not valid UTF-8".to_owned()))
    }
}

impl Context {
    /// Processes a client's token. Returns the token to send and, once the context is established, the
    /// client's name and ticket lifetime.
    pub(crate) fn accept(
        &mut self,
        credentials: &Credentials,
        token: &[u8],
    ) -> Result<(Vec<u8>, Option<Client>), TicketError> {
        let gss = self.0;
        let (mut client, mut output, mut lifetime) = (Name(gss, null_mut()), OwnedBuffer::new(gss), 0);
        // SAFETY: the token is borrowed for the call, and each output is stored in a value that releases it.
        let status = gss.call(|minor| unsafe {
            let (token, name) = (input_buffer(token), &mut client.1);
            (gss.gss_accept_sec_context)(
                minor,
                &mut self.1,
                credentials.1,
                &token,
                null(),
                name,
                null_mut(),
                &mut output.1,
                null_mut(),
                &mut lifetime,
                null_mut(),
            )
        })?;
        let lifetime = (lifetime != INDEFINITE).then(|| Duration::from_secs(lifetime.into()));
        Ok((output.bytes(), (status & CONTINUE_NEEDED == 0).then_some((client, lifetime))))
    }

    /// Processes a server's token, which is empty on the first call. Returns the token to send, and whether
    /// the context is established.
    pub(crate) fn initiate(
        &mut self,
        credentials: &Credentials,
        server: &Name,
        token: &[u8],
    ) -> Result<(Vec<u8>, bool), TicketError> {
        let gss = self.0;
        let mut output = OwnedBuffer::new(gss);
        // SAFETY: as in `accept`.
        let status = gss.call(|minor| unsafe {
            let (token, mechanism) = (input_buffer(token), oid(KERBEROS));
            (gss.gss_init_sec_context)(
                minor,
                credentials.1,
                &mut self.1,
                server.1,
                &mechanism,
                FLAGS,
                0,
                null(),
                &token,
                null_mut(),
                &mut output.1,
                null_mut(),
                null_mut(),
            )
        })?;
        Ok((output.bytes(), status & CONTINUE_NEEDED == 0))
    }

    /// Signs a message.
    pub(crate) fn wrap(&mut self, message: &[u8]) -> Result<Vec<u8>, TicketError> {
        let mut wrapped = OwnedBuffer::new(self.0);
        // SAFETY: callers have an initialized context, and the library rejects an uninitialized one.
        self.0.call(|minor| unsafe {
            (self.0.gss_wrap)(minor, self.1, 0, 0, &input_buffer(message), null_mut(), &mut wrapped.1)
        })?;
        Ok(wrapped.bytes())
    }

    /// Verifies a message that the peer signed, and returns its content.
    pub(crate) fn unwrap(&mut self, wrapped: &[u8]) -> Result<Vec<u8>, TicketError> {
        let mut message = OwnedBuffer::new(self.0);
        // SAFETY: as in `wrap`.
        self.0.call(|minor| unsafe {
            (self.0.gss_unwrap)(minor, self.1, &input_buffer(wrapped), &mut message.1, null_mut(), null_mut())
        })?;
        Ok(message.bytes())
    }
}

/// A buffer that the library allocated, released on drop.
struct OwnedBuffer<'a>(&'a Gss, Buffer);

impl<'a> OwnedBuffer<'a> {
    fn new(gss: &'a Gss) -> Self {
        Self(gss, Buffer { length: 0, value: null_mut() })
    }

    fn bytes(&self) -> Vec<u8> {
        if self.1.value.is_null() {
            return Vec::new();
        }
        // SAFETY: the library returned a buffer of this length.
        unsafe { std::slice::from_raw_parts(self.1.value.cast::<u8>(), self.1.length) }.to_vec()
    }
}

impl Drop for OwnedBuffer<'_> {
    fn drop(&mut self) {
        // SAFETY: the library allocated the buffer, and this value owns it. A null buffer is allowed.
        unsafe { (self.0.gss_release_buffer)(&mut 0, &mut self.1) };
    }
}

impl Drop for Name {
    fn drop(&mut self) {
        if !self.1.is_null() {
            // SAFETY: the library allocated the handle, and this value owns it.
            unsafe { (self.0.gss_release_name)(&mut 0, &mut self.1) };
        }
    }
}

impl Drop for Credentials {
    fn drop(&mut self) {
        if !self.1.is_null() {
            // SAFETY: the library allocated the handle, and this value owns it.
            unsafe { (self.0.gss_release_cred)(&mut 0, &mut self.1) };
        }
    }
}

impl Drop for Context {
    fn drop(&mut self) {
        if !self.1.is_null() {
            // SAFETY: the library allocated the handle, and this value owns it.
            unsafe { (self.0.gss_delete_sec_context)(&mut 0, &mut self.1, null_mut()) };
        }
    }
}

/// Wraps bytes as an input buffer, which the library never writes to.
fn input_buffer(bytes: &[u8]) -> Buffer {
    Buffer { length: bytes.len(), value: bytes.as_ptr().cast_mut().cast() }
}

fn oid(bytes: &'static [u8]) -> Oid {
    Oid { length: u32::try_from(bytes.len()).expect("short"), elements: bytes.as_ptr().cast() }
}
