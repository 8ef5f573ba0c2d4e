//! Makes the allocator keep memory while the node is busy, and return it when the node is idle.
//!
//! mimalloc's defaults suit programs that are always busy. It uses huge pages, of which one live
//! byte keeps two megabytes. And a thread only returns memory when it next allocates, which a
//! thread of an idle node does not. So each thread is asked to return its memory once. With the
//! defaults, idle nodes kept up to twice as much memory as with glibc's allocator.
//!
//! Returning memory sooner does not help: the kernel clears every page that it hands out again.
//! With a delay of 10 ms that cost a tenth of the CPU time of a large put.
//!
//! **Weak**: the delay has no safe interface, only a number that may change between versions. It is
//! only set while it has the default value that we know. If the numbers change, nothing is set, and
//! the test below fails.

#[cfg(feature = "mimalloc")]
#[expect(unsafe_code, reason = "an allocator has no safe interface")]
mod thread_cache;

use std::time::Duration;

#[cfg(feature = "mimalloc")]
#[global_allocator]
static ALLOCATOR: thread_cache::CachedMiMalloc = thread_cache::CachedMiMalloc;

/// Turns off huge pages, and shortens the allocator's purge delay. Call this before there are other threads.
pub fn configure() {
    // Without huge pages, only memory in use is resident. If the kernel refuses, the process merely needs more memory.
    let _ = rustix::thread::disable_transparent_huge_pages(true);
    #[cfg(feature = "mimalloc")]
    replace_default(PURGE_DELAY, PURGE_DELAY_DEFAULT_MS, PURGE_DELAY_MS);
}

/// Gives each thread of a runtime a cache of small blocks, for as long as it runs.
pub fn with_thread_caches(runtime: &mut tokio::runtime::Builder) -> &mut tokio::runtime::Builder {
    #[cfg(feature = "mimalloc")]
    runtime
        .on_thread_start(thread_cache::enable)
        .on_thread_stop(thread_cache::disable);
    runtime
}

/// `mi_option_purge_delay`, and its default in version 3.
#[cfg(feature = "mimalloc")]
const PURGE_DELAY: i32 = 15;
#[cfg(feature = "mimalloc")]
const PURGE_DELAY_DEFAULT_MS: i64 = 1000;
/// How long mimalloc keeps freed memory: long enough that the buffers of the next body can reuse it.
#[cfg(feature = "mimalloc")]
const PURGE_DELAY_MS: i64 = 500;

/// How long a thread blocks before it returns its memory. Meanwhile the other threads run the other release tasks and
/// clear their caches, whose blocks would keep pages of this thread in use.
const PAUSE: Duration = Duration::from_millis(2);

/// Asks all threads of the runtime to return unused memory. Call it within the runtime.
pub fn release_all() {
    for _ in 0..tokio::runtime::Handle::current().metrics().num_workers() {
        tokio::spawn(async {
            #[cfg(feature = "mimalloc")]
            thread_cache::clear();
            std::thread::sleep(PAUSE);
            release();
        });
    }
}

/// Returns this thread's unused memory to the operating system.
#[cfg_attr(
    feature = "mimalloc",
    expect(unsafe_code, reason = "the allocator's functions have no safe interface")
)]
pub fn release() {
    // SAFETY: takes no pointers, and may be called by any thread at any time.
    #[cfg(feature = "mimalloc")]
    unsafe {
        libmimalloc_sys::mi_collect(true);
    }
}

/// Sets a mimalloc option if it has the expected default value. Returns whether it did.
#[cfg(feature = "mimalloc")]
#[expect(unsafe_code, reason = "the allocator's settings have no safe interface")]
fn replace_default(setting: i32, default: i64, wanted: i64) -> bool {
    // SAFETY: both calls read or write one integer of a static table, whose bounds they check
    // themselves; nothing else changes it after the process has started.
    unsafe {
        if libmimalloc_sys::mi_option_get(setting) != default {
            return false;
        }
        libmimalloc_sys::mi_option_set(setting, wanted);
    }
    true
}

#[cfg(all(test, feature = "mimalloc"))]
mod tests {
    use super::*;

    #[test]
    fn the_number_is_that_of_this_version() {
        assert!(
            replace_default(PURGE_DELAY, PURGE_DELAY_DEFAULT_MS, PURGE_DELAY_MS),
            "it is another setting now"
        );
        assert!(!replace_default(PURGE_DELAY, PURGE_DELAY_DEFAULT_MS, PURGE_DELAY_MS));
    }
}
