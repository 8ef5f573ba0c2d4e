//! Seeded changes of valid inputs.

use std::time::{Duration, Instant};

/// Pieces that mean something to one of the parsers.
const TOKENS: &str = "\r\n|\r\n\r\n|\r\n--cut|--|\"|\\|;|,|=|&|%|%2F|%00|+|/|:|<|>|</|<![CDATA[|]]>|&#|&#x1;|&amp;|\
    <!DOCTYPE a>|${filename}|0|-1|ffffffffffffffff|18446744073709551615|é|😀|\u{FFFF}|\t| |[|]|{|}";

pub struct Mutator(blake3::OutputReader);

impl Mutator {
    pub fn below(&mut self, bound: usize) -> usize {
        let mut bytes = [0; 4];
        self.0.fill(&mut bytes);
        u32::from_le_bytes(bytes) as usize % bound
    }

    pub fn pick<T: Copy>(&mut self, choices: &[T]) -> T {
        choices[self.below(choices.len())]
    }

    /// The input with up to four changes.
    pub fn change(&mut self, input: impl AsRef<[u8]>) -> Vec<u8> {
        let mut bytes = input.as_ref().to_vec();
        for _ in 0..self.below(5) {
            let at = self.below(bytes.len() + 1);
            let span = self.pick(&[2, 8, 80]);
            let end = bytes.len().min(at + self.below(span));
            let new = match self.below(5) {
                0 => Vec::new(),
                1 => vec![self.below(256) as u8],
                2 => bytes[at..end].repeat(self.pick(&[2, 3, 40])),
                _ => self.pick(&TOKENS.split('|').collect::<Vec<_>>()).into(),
            };
            bytes.splice(at..end, new);
        }
        bytes
    }
}

/// Runs 1,000 cases, and goes on for `FUZZ_SECONDS`. Their seeds count up from `FUZZ_SEED`. A case
/// returns whether its input was accepted: a run in which all or none are proves little.
pub fn run(case: fn(&mut Mutator) -> bool) {
    let [first, seconds] =
        ["FUZZ_SEED", "FUZZ_SECONDS"].map(|name| std::env::var(name).map_or(0, |text| text.parse().unwrap()));
    let end = Instant::now() + Duration::from_secs(seconds);
    let (mut cases, mut accepted) = (0, 0);
    while cases < 1_000 || Instant::now() < end {
        let seed = first + cases;
        let mut mutator = Mutator(blake3::Hasher::new().update(&seed.to_le_bytes()).finalize_xof());
        let outcome = std::panic::catch_unwind(move || case(&mut mutator));
        accepted += u64::from(outcome.unwrap_or_else(|_| panic!("FUZZ_SEED={seed} shows it again")));
        cases += 1;
    }
    println!(
        "{}: {cases} cases, {accepted} accepted",
        std::thread::current().name().unwrap_or_default()
    );
    assert!(cases / 50 < accepted && accepted < cases);
}
