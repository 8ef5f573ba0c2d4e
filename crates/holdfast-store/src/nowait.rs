//! Reads rows only if they are in memory: in a memtable, the block cache or the page cache.
//!
//! A thread that serves requests may read a cached row itself, which saves two context switches, but it
//! must never wait for the disk. fjall has no call for that. It reads every block with the C library's
//! `pread`, so this module defines that function for the whole program. It behaves as the library's
//! does, except within [`if_cached`], where it sets `RWF_NOWAIT` (preadv2(2)) and notes a miss. Decision
//! 1 has the alternatives.
//!
//! **Invariant**: whatever was read during a miss is dropped, errors included. So a miss is never taken
//! for damage or absence.
//!
//! **Weak**: a file system without `RWF_NOWAIT`, such as FUSE or tmpfs, misses whenever the block cache
//! does. On other systems than Linux, and if fjall stops using `pread`, reads never miss and may wait.
//! A test notices the latter. A cached read also waits while fjall opens a file, or ends a merge and syncs its result.

use std::cell::Cell;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum ReadMode {
    MayWait,
    CachedOnly,
    /// Reads must not wait, as with `CachedOnly`, and one of them has already missed the cache.
    Missed,
}

thread_local! {
    static MODE: Cell<ReadMode> = const { Cell::new(ReadMode::MayWait) };
}

/// Restores the thread's read mode when it is dropped, also after a panic.
struct Restore(ReadMode);

impl Drop for Restore {
    fn drop(&mut self) {
        MODE.set(self.0);
    }
}

/// Runs `read` without waiting for the disk. Returns `None` if something that it needed was not cached.
pub(crate) fn if_cached<T>(read: impl FnOnce() -> T) -> Option<T> {
    let _restore = Restore(MODE.replace(ReadMode::CachedOnly));
    let result = read();
    (!has_missed()).then_some(result)
}

/// Runs `read` and lets it wait for the disk, even within [`if_cached`].
pub(crate) fn may_wait<T>(read: impl FnOnce() -> T) -> T {
    let _restore = Restore(MODE.replace(ReadMode::MayWait));
    read()
}

/// Whether this thread runs within [`if_cached`], and so must not wait for the disk.
pub(crate) fn is_cached_only() -> bool {
    MODE.get() != ReadMode::MayWait
}

/// Whether a read within the current call of [`if_cached`] has missed the cache. The error of such a read means
/// nothing.
pub(crate) fn has_missed() -> bool {
    MODE.get() == ReadMode::Missed
}

/// `pread` as Rust's standard library calls it.
///
/// # Safety
///
/// `buffer` must be valid for writes of `count` bytes, as for the C library's function.
#[cfg(all(target_os = "linux", target_pointer_width = "64"))]
#[expect(unsafe_code, reason = "a function of the C library has no safe interface")]
// SAFETY: the function has the signature and the contract of the one whose name it takes.
#[cfg_attr(target_env = "gnu", unsafe(export_name = "pread64"))]
// SAFETY: the same holds for musl's name of it.
#[cfg_attr(not(target_env = "gnu"), unsafe(export_name = "pread"))]
unsafe extern "C" fn pread(fd: libc::c_int, buffer: *mut libc::c_void, count: usize, offset: i64) -> isize {
    let vector = libc::iovec {
        iov_base: buffer,
        iov_len: count,
    };
    if MODE.get() == ReadMode::MayWait {
        // SAFETY: the vector describes the caller's buffer.
        return unsafe { libc::preadv(fd, &raw const vector, 1, offset) };
    }
    // SAFETY: the vector describes the caller's buffer.
    let read = unsafe { libc::preadv2(fd, &raw const vector, 1, offset, libc::RWF_NOWAIT) };
    // Counts any short or failed read as a cache miss. A partly cached range gives a short read, and a real error
    // recurs when the read is repeated in blocking mode.
    if usize::try_from(read) != Ok(count) {
        MODE.set(ReadMode::Missed);
    }
    read
}
