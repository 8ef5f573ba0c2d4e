//! The clocks and the randomness of this process. The program defines libc's `clock_gettime` and `getrandom` itself.
//!
//! The product therefore runs unmodified, and a new `Instant::now`, hash map or `select!` in it or in a library cannot
//! break deterministic replay. madsim uses the same technique.
//!
//! **Weak**: it needs Linux, and does not reach code that makes these system calls without libc.

use std::ffi::{c_int, c_uint, c_void};
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;

use holdfast_sim::rng::{Rng, Stream};

/// The monotonic clock starts here, so that code can subtract durations from it.
const UPTIME_US: u64 = 86_400_000_000;

static NOW_US: AtomicU64 = AtomicU64::new(0);
static WALL_MS: AtomicU64 = AtomicU64::new(0);
static NEXT_SEED: AtomicU64 = AtomicU64::new(0);

/// The simulated time since the start of the run.
pub fn now_us() -> u64 {
    NOW_US.load(Relaxed)
}

/// Time never runs backwards, so an earlier time changes nothing.
pub fn advance_to(at_us: u64) {
    NOW_US.fetch_max(at_us, Relaxed);
}

/// Sets the wall clock to that of the machine whose code runs next.
pub fn set_wall_clock(unix_ms: u64) {
    WALL_MS.store(unix_ms, Relaxed);
}

pub fn seed_randomness(seed: u64) {
    NEXT_SEED.store(seed, Relaxed);
}

/// # Safety
///
/// `time` must be valid for a write.
// SAFETY: the signature is that of libc's function.
#[unsafe(no_mangle)]
unsafe extern "C" fn clock_gettime(clock: libc::clockid_t, time: *mut libc::timespec) -> c_int {
    let us = match clock {
        libc::CLOCK_REALTIME => WALL_MS.load(Relaxed) * 1_000,
        _ => UPTIME_US + now_us(),
    };
    // SAFETY: the caller passes a valid pointer.
    unsafe {
        (*time).tv_sec = (us / 1_000_000) as _;
        (*time).tv_nsec = (us % 1_000_000 * 1_000) as _;
    }
    0
}

/// # Safety
///
/// `buffer` must be valid for a write of `length` bytes.
// SAFETY: the signature is that of libc's function.
#[unsafe(no_mangle)]
unsafe extern "C" fn getrandom(buffer: *mut c_void, length: usize, _flags: c_uint) -> isize {
    let mut rng = Rng::new(NEXT_SEED.load(Relaxed), Stream::World);
    NEXT_SEED.store(rng.next_u64(), Relaxed);
    for at in 0..length {
        // SAFETY: the offset is within the caller's buffer.
        unsafe { buffer.cast::<u8>().add(at).write(rng.next_u64() as u8) };
    }
    length as isize
}
