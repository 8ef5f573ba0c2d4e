//! Random bytes for the ids of requests and the names of partial files.

/// Returns random bytes from the operating system. Panics if it has none to give, because the cluster would mistake a
/// write with a repeated id for a retry, and drop it.
pub fn random_bytes<const N: usize>() -> [u8; N] {
    let mut bytes = [0; N];
    getrandom::fill(&mut bytes).expect("the operating system gives randomness");
    bytes
}
