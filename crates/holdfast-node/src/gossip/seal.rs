//! Seals and opens single datagrams. `sessions.rs` decides whether an opened one is fresh.
//!
//! Every process has a key of its own, which derives from the shared key, the sender and the
//! process. Its counter is the nonce. A virtual machine that resumes twice from one snapshot repeats
//! nonces, which AES-GCM-SIV (RFC 8452) survives. The receiver's id is authenticated but not sent,
//! so a datagram is valid for one node only.
//!
//! **Weak:** all members share the secret, so a member could send in the name of another.

use aws_lc_rs::aead::{AES_256_GCM_SIV, Aad, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use bytes::Bytes;
use holdfast_core::types::ids::NodeId;
use holdfast_core::wire::format::datagram::SEAL_BYTES_MAX;

/// The format version of sealed datagrams. Release 0.1.0 sent version 1, which had no protection against replays.
const VERSION: u8 = 2;
const HEADER_BYTES: usize = 1 + 5 * 8;
const TAG_BYTES: usize = 16;

const _: () = assert!(HEADER_BYTES + TAG_BYTES <= SEAL_BYTES_MAX);

/// The part of a datagram that is sent in the clear.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct SealHeader {
    pub(super) sender: NodeId,
    pub(super) process: u64,
    pub(super) counter: u64,
    pub(super) challenges: Challenges,
}

/// The challenge and response in a gossip datagram, which prove that it is no replay from an earlier process.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Challenges {
    /// The sender's challenge, which the receiver must echo.
    pub(super) own: u64,
    /// The receiver's challenge, as the sender last heard it.
    pub(super) echo: u64,
}

impl SealHeader {
    fn encode(&self) -> Vec<u8> {
        let Challenges { own, echo } = self.challenges;
        let numbers = [self.sender.0, self.process, self.counter, own, echo].map(u64::to_be_bytes);
        [&[VERSION], numbers.as_flattened()].concat()
    }

    /// Splits a sealed datagram into its header and its encrypted contents.
    fn decode(sealed: &[u8]) -> Option<(Self, &[u8])> {
        let mut rest = sealed.strip_prefix(&[VERSION])?;
        let mut number = || Some(u64::from_be_bytes(rest.split_off(..8)?.try_into().ok()?));
        let header = Self {
            sender: NodeId(number()?),
            process: number()?,
            counter: number()?,
            challenges: Challenges {
                own: number()?,
                echo: number()?,
            },
        };
        Some((header, rest))
    }

    fn cipher(&self, shared: &[u8; 32], receiver: NodeId) -> Option<(LessSafeKey, Nonce, Aad<Vec<u8>>)> {
        let material = [&shared[..], &self.sender.0.to_be_bytes(), &self.process.to_be_bytes()].concat();
        let key = blake3::derive_key("holdfast gossip sender v2", &material);
        let key = UnboundKey::new(&AES_256_GCM_SIV, &key).ok()?;
        let mut nonce = [0; NONCE_LEN];
        nonce[NONCE_LEN - 8..].copy_from_slice(&self.counter.to_be_bytes());
        let bound = [&self.encode()[..], &receiver.0.to_be_bytes()].concat();
        Some((
            LessSafeKey::new(key),
            Nonce::assume_unique_for_key(nonce),
            Aad::from(bound),
        ))
    }
}

pub(super) fn seal(shared: &[u8; 32], header: SealHeader, to: NodeId, bytes: &[u8]) -> Option<Vec<u8>> {
    let (key, nonce, bound) = header.cipher(shared, to)?;
    let mut contents = bytes.to_vec();
    key.seal_in_place_append_tag(nonce, bound, &mut contents).ok()?;
    Some([header.encode(), contents].concat())
}

/// Authenticates and decrypts a datagram. Returns `None` unless a holder of this key sealed it for this node.
pub(super) fn open(shared: &[u8; 32], me: NodeId, sealed: &[u8]) -> Option<(SealHeader, Bytes)> {
    let (header, contents) = SealHeader::decode(sealed)?;
    let (key, nonce, bound) = header.cipher(shared, me)?;
    let mut contents = contents.to_vec();
    let length = key.open_in_place(nonce, bound, &mut contents).ok()?.len();
    contents.truncate(length);
    Some((header, contents.into()))
}

#[cfg(test)]
mod tests {
    use super::*;

    const KEY: [u8; 32] = [7; 32];
    const BOB: NodeId = NodeId(2);
    const HEADER: SealHeader = SealHeader {
        sender: NodeId(1),
        process: 10,
        counter: 0,
        challenges: Challenges { own: 3, echo: 4 },
    };

    #[test]
    fn only_the_receiver_opens_a_datagram_and_only_an_unchanged_one() {
        let sealed = seal(&KEY, HEADER, BOB, b"up").expect("sealed");
        assert_eq!(open(&KEY, BOB, &sealed), Some((HEADER, Bytes::from_static(b"up"))));
        assert_eq!(open(&KEY, NodeId(3), &sealed), None);
        assert_eq!(open(&[8; 32], BOB, &sealed), None);
        for bit in 0..sealed.len() * 8 {
            let mut flipped = sealed.clone();
            flipped[bit / 8] ^= 1 << (bit % 8);
            assert_eq!(open(&KEY, BOB, &flipped), None, "bit {bit}");
            assert_eq!(open(&KEY, BOB, &sealed[..bit / 8]), None);
        }
    }

    /// With AES-GCM, two datagrams with one nonce shared their key stream.
    #[test]
    fn a_repeated_nonce_repeats_no_key_stream() {
        let stream = |header: SealHeader, byte: u8| -> Vec<u8> {
            let sealed = seal(&KEY, header, BOB, &[byte; 16]).expect("sealed");
            sealed[header.encode().len()..][..16]
                .iter()
                .map(|sent| sent ^ byte)
                .collect()
        };
        assert_ne!(stream(HEADER, 1), stream(HEADER, 2));
    }

    #[test]
    fn datagrams_keep_their_format() {
        crate::golden::check("gossip-datagram-2", &seal(&KEY, HEADER, BOB, b"up").expect("sealed"));
    }
}
