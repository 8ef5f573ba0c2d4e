//! The arithmetic of erasure coding: it carries out the core's [`CodingJob`]s.
//!
//! The parity is Cauchy Reed-Solomon, byte for byte as ISA-L writes it (docs/internals/format-parity.md). Nothing
//! leaves this crate unchecked: new parity has rebuilt data, and a rebuilt block has matched the checksum of
//! the first write (rule E4).
#![forbid(unsafe_code)]

// Layer: arithmetic on bytes.
mod combine;
mod field;

// Layer: stripes.
mod tasks;

use holdfast_core::types::coding::{CodingJob, CodingResult, CodingTask};

pub use crate::tasks::Buffer;
use crate::tasks::Coder;

#[must_use]
pub fn run(job: &CodingJob) -> CodingResult {
    run_in(job, &allocate_zeroed)
}

/// Carries out a coding job like [`run`], but allocates the results with the caller's `allocate`.
#[must_use]
pub fn run_in(job: &CodingJob, allocate: &dyn Fn(usize) -> Box<dyn Buffer>) -> CodingResult {
    carry_out(job, allocate, &mut |_| {})
}

/// Carries out a coding job like [`run`], for tests: `fault` may change each computed block before its check.
#[must_use]
pub fn run_with_fault(job: &CodingJob, fault: &mut dyn FnMut(&mut [u8])) -> CodingResult {
    carry_out(job, &allocate_zeroed, fault)
}

fn allocate_zeroed(length: usize) -> Box<dyn Buffer> {
    Box::new(vec![0; length])
}

fn carry_out(
    job: &CodingJob,
    allocate: &dyn Fn(usize) -> Box<dyn Buffer>,
    on_computed: &mut dyn FnMut(&mut [u8]),
) -> CodingResult {
    let mut coder = Coder {
        stripe: job.stripe,
        planted: job.planted,
        allocate,
        on_computed,
        failure: CodingResult::Mismatch,
    };
    let result = match &job.task {
        CodingTask::Encode { chunk, indexes } => coder.encode(chunk, indexes.clone()).map(CodingResult::Encoded),
        CodingTask::Assemble {
            range,
            slices,
            checksums,
        } => {
            let bytes = coder.assemble(range.clone(), slices, checksums.as_ref());
            bytes.map(CodingResult::Assembled)
        }
    };
    result.unwrap_or(coder.failure)
}
