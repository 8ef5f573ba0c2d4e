//! Lets the static program resolve names without the host's NSS modules.
//!
//! Static glibc still loads each module that `nsswitch.conf` names, and with it the host's glibc, which can crash the
//! program (rust-lang/rust#100711). The defaults of Fedora and Arch name such modules. Since glibc 2.34 `files` and `dns`
//! are built in, so the program uses only those. Many hosts leave their own names to the module `myhostname`, so
//! those are answered here.
//!
//! **Weak**: names that only another module knows, as by mDNS or LDAP, are not found.

use std::ffi::{CStr, c_char, c_int, c_void};

/// The code from `netdb.h` for a temporary failure of name resolution.
const EAI_AGAIN: c_int = -3;

/// The NSS sources of each database. The standard library reads `passwd` for the home directory if `HOME` is not set.
const SOURCES: [(&CStr, &CStr); 2] = [(c"hosts", c"files dns"), (c"passwd", c"files")];

// SAFETY: these are the signatures of `nss.h` and `netdb.h`, with `addrinfo` left opaque.
unsafe extern "C" {
    fn __nss_configure_lookup(database: *const c_char, sources: *const c_char) -> c_int;
    #[link_name = "__real_getaddrinfo"]
    fn glibc_getaddrinfo(name: *const c_char, port: *const c_char, hints: *const c_void, found: *mut c_void) -> c_int;
}

/// Overrides `nsswitch.conf`, which glibc then never reads again. Call this before there are other threads.
pub fn use_built_in_sources() {
    for (database, sources) in SOURCES {
        // SAFETY: both are C strings, and no other thread is looking up a name.
        let status = unsafe { __nss_configure_lookup(database.as_ptr(), sources.as_ptr()) };
        assert_eq!(status, 0, "glibc knows the database {database:?}");
    }
}

/// Gives the loopback address for a name of this machine that `/etc/hosts` and DNS do not know. The linker puts this
/// function in the place of glibc's, by the option `--wrap` in `xtask/src/image.rs`.
///
/// # Safety
///
/// The arguments must be valid for glibc's function.
#[unsafe(export_name = "__wrap_getaddrinfo")]
unsafe extern "C" fn getaddrinfo(
    name: *const c_char,
    port: *const c_char,
    hints: *const c_void,
    found: *mut c_void,
) -> c_int {
    // SAFETY: the arguments are the caller's or a C string, and a failed call leaves nothing to free.
    unsafe {
        let status = glibc_getaddrinfo(name, port, hints, found);
        if status == 0 || name.is_null() || !is_this_machine(CStr::from_ptr(name), status) {
            return status;
        }
        glibc_getaddrinfo(c"127.0.0.1".as_ptr(), port, hints, found)
    }
}

fn is_this_machine(name: &CStr, failure: c_int) -> bool {
    let name = name.to_bytes().to_ascii_lowercase();
    let name = name.strip_suffix(b".").unwrap_or(&name);
    // RFC 6761 §6.3 reserves `localhost` and the names below it for loopback.
    if name == b"localhost" || name.ends_with(b".localhost") {
        return true;
    }
    // The host's own name gets no fallback while DNS is down: a server must not listen on loopback by mistake.
    failure != EAI_AGAIN && name.eq_ignore_ascii_case(rustix::system::uname().nodename().to_bytes())
}
