//! Runs the core's erasure coding jobs, which encode and rebuild chunks, outside the core's lock.
//!
//! Each job is a task. On a thread of tokio that task runs next, while the bytes are still in the processor's cache,
//! and no other thread is woken. A thread of the store only hands it over. A chunk takes about a millisecond, which is
//! less than hashing it took, so it needs no blocking thread.

use bytes::Bytes;
use holdfast_core::node::Input;
use holdfast_core::types::coding::{CodingJob, CodingTask};
use holdfast_core::wire::message::OpId;
use holdfast_erasure::Buffer;
use holdfast_store::buffers::BodyBuffer;

use super::Inner;

/// A pooled buffer for the output of a coding job, so that the memory need not be zeroed or faulted in.
struct PooledOutput {
    buffer: BodyBuffer,
    length: usize,
}

impl Buffer for PooledOutput {
    fn bytes_mut(&mut self) -> &mut [u8] {
        self.buffer.spare(self.length)
    }

    fn into_bytes(mut self: Box<Self>) -> Bytes {
        self.buffer.spare(self.length);
        self.buffer.advance(self.length);
        self.buffer.into_bytes()
    }
}

/// The offset within a page at which the store writes parity without a copy. The chunk is placed for its own record,
/// and the header of parity is longer by a checksum for each block.
fn page_offset(job: &CodingJob, length: usize) -> usize {
    match &job.task {
        CodingTask::Encode { chunk, .. } => {
            chunk.as_ptr().addr() + length.div_ceil(job.stripe.block_bytes as usize) * size_of::<u64>()
        }
        CodingTask::Assemble { .. } => 0,
    }
}

fn pooled_output(job: &CodingJob, length: usize) -> Box<dyn Buffer> {
    let buffer = BodyBuffer::new(length, page_offset(job, length));
    Box::new(PooledOutput { buffer, length })
}

impl Inner {
    pub(super) fn spawn_coding(&self, op: OpId, job: Box<CodingJob>) {
        let inner = self.itself.clone();
        self.runtime.spawn(async move {
            let result = holdfast_erasure::run_in(&job, &|length| pooled_output(&job, length));
            drop(job);
            if let Some(inner) = inner.upgrade() {
                inner.feed(Input::Coded(op, result));
            }
        });
    }
}
