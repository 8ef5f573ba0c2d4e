//! The messages about leases, and their bytes. They travel on the connections that carry the core's
//! messages, and differ from those in their first byte.

use std::time::Duration;

use holdfast_core::layout::LayoutStamp;
use holdfast_core::registry_history::RegistryDigest;
use holdfast_core::types::ids::Tick;

use crate::encoding::{FieldReader, Malformed, put_bytes};

const FIRST_BYTE: u8 = 0xf2;
/// The longest registry row key in a lease message. No real row key is longer.
const ROW_KEY_BYTES_MAX: usize = 4_096;

pub(crate) fn is_lease_message(head: &[u8]) -> bool {
    head.first() == Some(&FIRST_BYTE)
}

/// A lease request or reply, with the request's number, which its reply repeats.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum LeaseMessage {
    Request(u64, LeaseRequest),
    Reply(u64, LeaseReply),
}

/// A request about the registry's lease. A member refuses one that names another layout than its own (rule L4).
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum LeaseRequest {
    /// A member asks another for the digest of its registry, as one of a majority.
    Vouch(LayoutStamp),
    /// A member asks another for the remaining time of its lease.
    Share(LayoutStamp),
    /// A gateway asks a node for the remaining time of its lease, and for the rows changed since this registry digest.
    ShareWithGateway(Option<RegistryDigest>),
    /// A member asks another to confirm that it has this write of a row, and its gateways nothing older.
    Confirm(LayoutStamp, String, Tick),
    /// A gateway asks a node to get a `Confirm` of this write of a row from all members.
    ConfirmEverywhere(String, Tick),
    /// A node tells a gateway that a row has changed.
    Invalidate(String),
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum LeaseReply {
    Refused,
    Confirmed,
    Vouched(RegistryDigest),
    Granted(LeaseGrant),
}

/// The remaining time of a node's lease, which the node shares with another server.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct LeaseGrant {
    /// How much of the lease had passed when the node replied.
    pub(crate) age: Duration,
    /// The digest of the node's registry.
    pub(crate) digest: RegistryDigest,
    /// The registry rows that have changed since the gateway's last lease, or `None` if any row may have changed.
    pub(crate) changed: Option<Vec<String>>,
}

impl LeaseMessage {
    pub(crate) fn encode(&self) -> Vec<u8> {
        let (Self::Request(number, _) | Self::Reply(number, _)) = self;
        let mut out = [&[FIRST_BYTE][..], &number.to_le_bytes()].concat();
        match self {
            Self::Request(_, request) => request.write(&mut out),
            Self::Reply(_, reply) => reply.write(&mut out),
        }
        out
    }

    pub(crate) fn decode(head: &[u8]) -> Result<Self, Malformed> {
        let fields = &mut FieldReader(head);
        let (_, number) = (fields.u8()?, fields.u64()?);
        let request = |request| Self::Request(number, request);
        let reply = |reply| Self::Reply(number, reply);
        let message = match fields.u8()? {
            0 => request(LeaseRequest::Vouch(read_stamp(fields)?)),
            1 => request(LeaseRequest::Share(read_stamp(fields)?)),
            2 => request(LeaseRequest::ShareWithGateway(read_optional(fields, read_digest)?)),
            3 => request(LeaseRequest::Confirm(
                read_stamp(fields)?,
                read_row_key(fields)?,
                Tick(fields.u64()?),
            )),
            4 => request(LeaseRequest::ConfirmEverywhere(
                read_row_key(fields)?,
                Tick(fields.u64()?),
            )),
            5 => request(LeaseRequest::Invalidate(read_row_key(fields)?)),
            128 => reply(LeaseReply::Refused),
            129 => reply(LeaseReply::Confirmed),
            130 => reply(LeaseReply::Vouched(read_digest(fields)?)),
            131 => reply(LeaseReply::Granted(LeaseGrant {
                age: Duration::from_nanos(fields.u64()?),
                digest: read_digest(fields)?,
                changed: read_optional(fields, |fields| {
                    (0..fields.u32()?).map(|_| read_row_key(fields)).collect()
                })?,
            })),
            _ => return Err(Malformed),
        };
        fields.end().map(|()| message)
    }
}

impl LeaseRequest {
    fn write(&self, out: &mut Vec<u8>) {
        match self {
            Self::Vouch(stamp) => {
                out.push(0);
                put_stamp(out, *stamp);
            }
            Self::Share(stamp) => {
                out.push(1);
                put_stamp(out, *stamp);
            }
            Self::ShareWithGateway(since) => {
                out.extend([2, u8::from(since.is_some())]);
                out.extend(since.iter().flat_map(|digest| digest.0.to_le_bytes()));
            }
            Self::Confirm(stamp, row_key, tick) => {
                out.push(3);
                put_stamp(out, *stamp);
                put_bytes(out, row_key.as_bytes());
                out.extend(tick.0.to_le_bytes());
            }
            Self::ConfirmEverywhere(row_key, tick) => {
                out.push(4);
                put_bytes(out, row_key.as_bytes());
                out.extend(tick.0.to_le_bytes());
            }
            Self::Invalidate(row_key) => {
                out.push(5);
                put_bytes(out, row_key.as_bytes());
            }
        }
    }
}

impl LeaseReply {
    fn write(&self, out: &mut Vec<u8>) {
        match self {
            Self::Refused => out.push(128),
            Self::Confirmed => out.push(129),
            Self::Vouched(digest) => {
                out.push(130);
                out.extend(digest.0.to_le_bytes());
            }
            Self::Granted(LeaseGrant { age, digest, changed }) => {
                out.push(131);
                out.extend(u64::try_from(age.as_nanos()).unwrap_or(u64::MAX).to_le_bytes());
                out.extend(digest.0.to_le_bytes());
                out.push(u8::from(changed.is_some()));
                if let Some(changed) = changed {
                    out.extend((changed.len() as u32).to_le_bytes());
                    changed.iter().for_each(|row_key| put_bytes(out, row_key.as_bytes()));
                }
            }
        }
    }
}

fn put_stamp(out: &mut Vec<u8>, stamp: LayoutStamp) {
    out.extend(stamp.era.to_le_bytes());
    out.extend(stamp.epoch.to_le_bytes());
}

fn read_stamp(fields: &mut FieldReader<'_>) -> Result<LayoutStamp, Malformed> {
    let (era, epoch) = (fields.u32()?, fields.u64()?);
    Ok(LayoutStamp { era, epoch })
}

fn read_digest(fields: &mut FieldReader<'_>) -> Result<RegistryDigest, Malformed> {
    fields.u128().map(RegistryDigest)
}

fn read_row_key(fields: &mut FieldReader<'_>) -> Result<String, Malformed> {
    fields.text(ROW_KEY_BYTES_MAX)
}

fn read_optional<T>(
    fields: &mut FieldReader<'_>,
    read: impl FnOnce(&mut FieldReader<'_>) -> Result<T, Malformed>,
) -> Result<Option<T>, Malformed> {
    match fields.u8()? {
        0 => Ok(None),
        1 => read(fields).map(Some),
        _ => Err(Malformed),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn messages_keep_their_format_and_are_refused_when_cut() {
        let (stamp, digest, row_key) = (LayoutStamp { era: 1, epoch: 2 }, RegistryDigest(3), || "k/A".to_owned());
        let requests = [
            LeaseRequest::Vouch(stamp),
            LeaseRequest::Share(stamp),
            LeaseRequest::ShareWithGateway(None),
            LeaseRequest::ShareWithGateway(Some(digest)),
            LeaseRequest::Confirm(stamp, row_key(), Tick(4)),
            LeaseRequest::ConfirmEverywhere(row_key(), Tick(4)),
            LeaseRequest::Invalidate(row_key()),
        ];
        let age = Duration::from_nanos(5);
        let granted = |changed| LeaseReply::Granted(LeaseGrant { age, digest, changed });
        let replies = [
            LeaseReply::Refused,
            LeaseReply::Confirmed,
            LeaseReply::Vouched(digest),
            granted(None),
            granted(Some(vec![row_key()])),
        ];
        let requests = requests.map(|request| LeaseMessage::Request(7, request));
        let mut all = Vec::new();
        for message in requests
            .into_iter()
            .chain(replies.map(|reply| LeaseMessage::Reply(7, reply)))
        {
            let bytes = message.encode();
            assert!(is_lease_message(&bytes));
            assert_eq!(LeaseMessage::decode(&bytes), Ok(message));
            assert!((0..bytes.len()).all(|length| LeaseMessage::decode(&bytes[..length]).is_err()));
            all.extend(bytes);
        }
        crate::golden::check("lease-messages", &all);
    }
}
