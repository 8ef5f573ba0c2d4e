//! The parity is ISA-L's, any k fragments give the chunk back, and no wrong byte passes the checks.

use std::ops::Range;

use bytes::Bytes;
use holdfast_core::types::coding::{CodingJob, CodingResult, CodingTask, FragmentSlice};
use holdfast_core::types::erasure::{Code, PieceBody, Stripe};
use holdfast_core::types::planted::Planted;
use holdfast_erasure::{run, run_with_fault};
use proptest::prelude::proptest;

struct Coded {
    stripe: Stripe,
    chunk: Bytes,
    fragments: Vec<PieceBody>,
}

fn job(stripe: Stripe, task: CodingTask) -> CodingJob {
    let planted = None;
    CodingJob { stripe, task, planted }
}

fn encoding(stripe: Stripe, chunk: &Bytes, indexes: Range<u8>) -> CodingJob {
    let chunk = chunk.clone();
    job(stripe, CodingTask::Encode { chunk, indexes })
}

impl Coded {
    fn new((k, m): (u8, u8), chunk_length: u32, block_bytes: u32) -> Self {
        let code = Code::new(k, m).expect("valid");
        let stripe = Stripe {
            code,
            chunk_length,
            block_bytes,
        };
        let chunk: Bytes = (0..u64::from(chunk_length))
            .map(|at| (at * at / 7 + at * 131 + at / 251) as u8)
            .collect();
        let CodingResult::Encoded(fragments) = run(&encoding(stripe, &chunk, 0..k + m)) else {
            panic!("{stripe:?} is not encoded");
        };
        Self {
            stripe,
            chunk,
            fragments,
        }
    }

    /// From the fragments that have their bit set.
    fn assembling(&self, range: Range<u32>, present: u32) -> CodingJob {
        let fragments = self
            .fragments
            .iter()
            .filter(|body| present >> body.piece.index() & 1 == 1);
        let slice = |body: &PieceBody| FragmentSlice {
            index: body.piece.index(),
            from: 0,
            bytes: body.bytes.clone(),
        };
        let task = CodingTask::Assemble {
            range,
            slices: fragments.map(slice).collect(),
            checksums: Some(self.fragments[0].checksums.of_chunk.clone()),
        };
        job(self.stripe, task)
    }

    fn expected(&self, range: Range<u32>) -> CodingResult {
        CodingResult::Assembled(self.chunk.slice(range.start as usize..range.end as usize))
    }

    /// Every choice of k fragments.
    fn choices(&self) -> impl Iterator<Item = u32> {
        let code = self.stripe.code;
        (0..1 << code.width()).filter(move |bits: &u32| bits.count_ones() == u32::from(code.k()))
    }
}

fn all_codes() -> impl Iterator<Item = (u8, u8)> {
    (Code::K_MIN..=Code::K_MAX).flat_map(|k| (1..=Code::M_MAX).map(move |m| (k, m)))
}

/// Each line has k, the index of a parity fragment, and the bytes that ISA-L computed for it.
#[test]
fn the_parity_is_that_of_the_golden_file() {
    let golden: Vec<&str> = include_str!("../golden/parity.txt").lines().collect();
    for (k, m) in all_codes() {
        for body in &Coded::new((k, m), u32::from(k) * 96, 32).fragments[usize::from(k)..] {
            let hex: String = body.bytes.iter().map(|byte| format!("{byte:02x}")).collect();
            let line = format!("{k} {} {hex}", body.piece.index());
            assert!(golden.contains(&line.as_str()), "{line}");
        }
    }
}

#[test]
fn every_choice_of_k_fragments_gives_the_chunk_back() {
    for code in all_codes() {
        let length = u32::from(code.0) * 8 + 11;
        let coded = Coded::new(code, length, 8);
        for present in coded.choices() {
            assert_eq!(run(&coded.assembling(0..length, present)), coded.expected(0..length));
        }
    }
}

#[test]
fn fragments_carry_the_checksums_of_their_blocks() {
    let coded = Coded::new((6, 2), 4 << 20, 64 << 10);
    for body in &coded.fragments {
        let checksum = |block| crc_fast::checksum(crc_fast::CrcAlgorithm::Crc64Nvme, block);
        let actual: Vec<u64> = body.bytes.chunks(64 << 10).map(checksum).collect();
        assert_eq!(
            body.checksums.of_piece(body.piece, 4 << 20, 64 << 10),
            Some(&actual[..])
        );
    }
    let alone = run(&encoding(coded.stripe, &coded.chunk, 7..8));
    assert_eq!(alone, CodingResult::Encoded(coded.fragments[7..].to_vec()));
}

#[test]
fn a_wrong_byte_in_any_computed_block_is_noticed() {
    let coded = Coded::new((4, 2), 75, 10);
    for (mut job, blocks, unchecked) in [
        (encoding(coded.stripe, &coded.chunk, 0..6), 4, Planted::ParityUntested),
        (encoding(coded.stripe, &coded.chunk, 5..6), 2, Planted::ParityUntested),
        (coded.assembling(3..72, 0b11_0110), 4, Planted::RebuiltBlockUnchecked),
    ] {
        let run_wrong = |job: &CodingJob, wrong: u32| {
            let mut numbers = 0..;
            run_with_fault(job, &mut |block| {
                *block.last_mut().expect("not empty") ^= u8::from(numbers.next() == Some(wrong));
            })
        };
        assert!((0..blocks).all(|wrong| run_wrong(&job, wrong) == CodingResult::Mismatch));
        assert_ne!(run_wrong(&job, blocks), CodingResult::Mismatch);
        job.planted = Some(unchecked);
        assert_ne!(run_wrong(&job, 0), CodingResult::Mismatch);
    }
}

#[test]
fn jobs_that_contradict_themselves_are_refused() {
    let coded = Coded::new((2, 2), 40, 10);
    let mangles: [fn(&mut Vec<FragmentSlice>); 6] = [
        |slices| drop(slices.pop()),
        |slices| slices[1].index = 9,
        |slices| slices[1].index = 2,
        |slices| slices[1].from = 1,
        |slices| slices[1].bytes.truncate(19),
        |slices| slices[1].bytes = vec![0; 20].into(),
    ];
    for (number, mangle) in mangles.into_iter().enumerate() {
        let mut job = coded.assembling(0..40, 0b1100);
        if let CodingTask::Assemble { slices, .. } = &mut job.task {
            mangle(slices);
        }
        // Only the last job has slices of the right shape.
        let failure = if number == 5 {
            CodingResult::WrongFragments
        } else {
            CodingResult::Mismatch
        };
        assert_eq!(run(&job), failure);
    }
    for job in [
        coded.assembling(0..41, 0b11),
        encoding(coded.stripe, &coded.chunk.slice(1..), 0..4),
        encoding(coded.stripe, &coded.chunk, 0..5),
    ] {
        assert_eq!(run(&job), CodingResult::Mismatch);
    }
}

proptest! {
    #[test]
    fn another_library_computes_the_same_parity(k in 2..=12_u8, m in 1..=4_u8, length in 1..3_000_u32, block in 1..200_u32) {
        let coded = Coded::new((k, m), length, block);
        let (data, parity) = coded.fragments.split_at(k.into());
        let pad = |body: &PieceBody| [&body.bytes[..], &vec![0; data[0].bytes.len() - body.bytes.len()]].concat();
        let padded: Vec<Vec<u8>> = data.iter().map(pad).collect();
        let judge = rusty_erasure::coder(rusty_erasure::Matrix::cauchy(k.into(), m.into()).expect("valid")).expect("valid");
        let data: Vec<&[u8]> = padded.iter().map(Vec::as_slice).collect();
        let parity: Vec<&[u8]> = parity.iter().map(|body| &body.bytes[..]).collect();
        assert_eq!(judge.verify(&data, &parity), Ok(true));
    }

    #[test]
    fn any_range_is_rebuilt(k in 2..=6_u8, length in 1..900_u32, block in 1..90_u32, a in 0..900_u32, b in 0..900_u32) {
        let coded = Coded::new((k, 2), length, block);
        let (a, b) = (a % (length + 1), b % (length + 1));
        for present in coded.choices() {
            assert_eq!(run(&coded.assembling(a.min(b)..a.max(b), present)), coded.expected(a.min(b)..a.max(b)));
        }
    }
}
