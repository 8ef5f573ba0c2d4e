//! What a node keeps from gateways of earlier releases (rules L8, V12).
//!
//! **Invariant**: a gateway without versions gets nothing from a bucket that has them. It cannot read the bucket's
//! row, so it goes by the one that it has cached, and would show deleted objects and revoked ACLs.

use holdfast_core::wire::message::Message;
use holdfast_core::wire::request::{Answer, ReadFault, Request, StateChange, WriteError, WriteFault};
use holdfast_core::wire::{DISKS_LEVEL, EVIDENCE_LEVEL, SHARING_LEVEL, VERSIONS_LEVEL};
use tracing::warn;

use crate::gateway::level_1::fault_of_level_2;
use crate::gateway::registry_filter::named_buckets;
use crate::peer::Hello;
use crate::runtime::Inner;

/// Replaces a fault that the receiver could not decode, so that its client does not wait until the deadline.
/// `is_below` says whether the receiver is a gateway below a format level.
pub(in crate::runtime) fn adapt_reply(message: &mut Message, is_below: impl Fn(u16) -> bool) {
    if let Message::ForwardReply { answer, .. } = message {
        match answer {
            Answer::ReadFailed(fault @ ReadFault::Lost) if is_below(SHARING_LEVEL) => *fault = ReadFault::Damaged,
            Answer::WriteFailed(WriteError {
                fault: fault @ WriteFault::SettingsChanged,
                ..
            }) if is_below(VERSIONS_LEVEL) => *fault = WriteFault::NeedsUpgrade,
            Answer::WriteFailed(WriteError { fault, .. }) => {
                let level = match fault {
                    WriteFault::ReadOnly { .. } => EVIDENCE_LEVEL,
                    _ => DISKS_LEVEL,
                };
                if let WriteFault::TooFewHosts { needed, reached, down }
                | WriteFault::ReadOnly { needed, reached, down } = fault
                    && is_below(level)
                {
                    *fault = WriteFault::Unavailable {
                        needed: *needed,
                        reached: *reached,
                        down: std::mem::take(down),
                    };
                }
            }
            _ => {}
        }
    }
    if let Some(fault) = fault_of_level_2(message)
        && is_below(2)
    {
        // The client tries again, and by then the gateway has read the bucket anew.
        *fault = WriteFault::Overloaded;
    }
}

impl Inner {
    /// The refusal of a request whose bucket this gateway is too old for.
    pub(super) fn refuse_older_gateway(&self, gateway: &Hello, request: &Request) -> Option<Answer> {
        if gateway.format_levels.1 >= VERSIONS_LEVEL {
            return None;
        }
        let registry = self.registry.read().clone();
        let bucket = named_buckets(request)
            .filter_map(|id| registry.bucket_by_id(id))
            .find(|bucket| bucket.needs_versions_level())?;
        if let Some(left_out) = self.log_limiter.allow("versions") {
            warn!(
                gateway = %gateway.node,
                bucket = bucket.name,
                left_out,
                "refused a request, because the gateway's release cannot read this bucket; upgrade the gateway"
            );
        }
        Some(if request.is_read() {
            Answer::ReadFailed(ReadFault::Unavailable {
                needed: bucket.settings.r,
                reached: 0,
                down: Vec::new(),
            })
        } else {
            Answer::WriteFailed(WriteError {
                state: StateChange::Unchanged,
                fault: WriteFault::NeedsUpgrade,
            })
        })
    }
}
