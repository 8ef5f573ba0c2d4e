//! TLS 1.3 record protection (RFC 8446 §5.2) with the keys that rustls agreed on.
//!
//! rustls does the handshake and everything that needs judgement. What remains is AES-GCM over
//! records of 16 KiB with a counter as nonce. rustls' buffered interface reads a payload in steps
//! of 4 KiB and copies it three times more often than this module. And here the cipher can come
//! from the library that is fastest at it (see the workspace manifest). Together that halves the
//! cost of a GiB between two nodes. `rustls::kernel` exists for this use.
//!
//! A long record is encrypted from its payload to the send buffer, and decrypted from the read buffer to
//! its payload, without a copy. Only aws-lc can do that, so each direction has its key in both libraries.
//!
//! **Invariants:** a nonce is used once, because the sequence number only grows, and an ordinary
//! key update replaces a key long before the limit of its cipher. Nothing in a record is used
//! before its tag is verified.
//!
//! **Weak:** there is no padding, so the lengths of records are visible. A connection ends without
//! `close_notify`, so a cut between two frames looks like a close. Neither matters here: an
//! incomplete frame is not a message.

use aws_lc_rs::aead as aws;
use holdfast_store::buffers::BodyBuffer;
use parking_lot::Mutex;
use ring::aead::{AES_128_GCM, AES_256_GCM, Aad, CHACHA20_POLY1305, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use rustls::ConnectionTrafficSecrets;
use rustls::kernel::KernelConnection;
use std::ops::Range;
use std::sync::Arc;

/// The most content that a record may hold.
pub const CONTENT_BYTES_MAX: usize = 16 << 10;
/// The length of a TLS record's header: type, version and length.
pub const RECORD_HEADER_BYTES: usize = 5;
const TAG_BYTES: usize = 16;
/// The shortest record that aws-lc encrypts or decrypts without a copy. ring handles shorter ones, whose copy is cheap.
const OUT_OF_PLACE_BYTES_MIN: usize = 8 << 10;
/// The longest record that another implementation may send, with padding.
pub const RECORD_BYTES_MAX: usize = RECORD_HEADER_BYTES + CONTENT_BYTES_MAX + 256;
/// Records (64 GiB) after which a key is updated: a quarter of the 2²⁴ that are safe for AES-GCM (RFC 8446 §5.5).
const RECORDS_PER_KEY_MAX: u64 = 1 << 22;

const TYPE_ALERT: u8 = 21;
const TYPE_HANDSHAKE: u8 = 22;
const TYPE_DATA: u8 = 23;
const MESSAGE_KEY_UPDATE: u8 = 24;
/// A key update that does not ask for one in return.
const KEY_UPDATE: [u8; 5] = [MESSAGE_KEY_UPDATE, 0, 0, 1, 0];

/// Why a record cannot be read or made. The connection cannot be used any more.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum RecordError {
    /// Not a record of TLS 1.3, or longer than one may be.
    #[error("received bytes that are not TLS 1.3")]
    Malformed,
    /// The tag does not match: the record is damaged or forged.
    #[error("received a damaged or forged TLS record")]
    Forged,
    /// The other side ends the connection for this reason (0: a normal close).
    #[error("TLS alert {0} from the other side: {meaning}", meaning = alert_meaning(*.0))]
    Alert(u8),
    /// Keys could not be made or used.
    #[error("a TLS key cannot be made or used: {0}")]
    Keys(String),
}

const fn alert_meaning(alert: u8) -> &'static str {
    match alert {
        0 => "closed",
        42 | 43 | 46 => "it does not accept this node's certificate",
        48 => "it belongs to another cluster, whose authority did not sign this node's certificate",
        116 => "it requires a certificate",
        _ => "see RFC 8446 §6",
    }
}

/// With VAES but without AVX-512, ring and a copy are faster than aws-lc alone (decision 3).
fn is_out_of_place_faster() -> bool {
    #[cfg(target_arch = "x86_64")]
    if is_x86_feature_detected!("vaes") {
        return is_x86_feature_detected!("avx512vl");
    }
    true
}

/// Key, initialisation vector and sequence number of one direction.
struct Protection {
    key: LessSafeKey,
    /// The same key in aws-lc, which handles long records without a copy.
    out_of_place: Option<aws::LessSafeKey>,
    iv: [u8; NONCE_LEN],
    sequence: u64,
}

impl Protection {
    fn new(sequence: u64, secrets: &ConnectionTrafficSecrets) -> Result<Self, RecordError> {
        let (algorithm, in_aws, key, iv) = match secrets {
            ConnectionTrafficSecrets::Aes128Gcm { key, iv } => (&AES_128_GCM, &aws::AES_128_GCM, key, iv),
            ConnectionTrafficSecrets::Aes256Gcm { key, iv } => (&AES_256_GCM, &aws::AES_256_GCM, key, iv),
            ConnectionTrafficSecrets::Chacha20Poly1305 { key, iv } => {
                (&CHACHA20_POLY1305, &aws::CHACHA20_POLY1305, key, iv)
            }
            _ => return Err(RecordError::Keys("a cipher that was not offered".into())),
        };
        let out_of_place = aws::UnboundKey::new(in_aws, key.as_ref())
            .ok()
            .filter(|_| is_out_of_place_faster());
        let key = UnboundKey::new(algorithm, key.as_ref()).map_err(|error| RecordError::Keys(error.to_string()))?;
        let iv = iv
            .as_ref()
            .try_into()
            .map_err(|_| RecordError::Keys("no initialisation vector".into()))?;
        Ok(Self {
            key: LessSafeKey::new(key),
            out_of_place: out_of_place.map(aws::LessSafeKey::new),
            iv,
            sequence,
        })
    }

    /// The nonce of the next record (RFC 8446 §5.3).
    fn nonce(&mut self) -> [u8; NONCE_LEN] {
        let mut nonce = self.iv;
        for (byte, count) in nonce[NONCE_LEN - 8..].iter_mut().zip(self.sequence.to_be_bytes()) {
            *byte ^= count;
        }
        self.sequence += 1;
        nonce
    }
}

/// Makes the next keys of a connection.
pub trait Rekey {
    fn update_sending(&mut self) -> Result<(u64, ConnectionTrafficSecrets), rustls::Error>;
    fn update_receiving(&mut self) -> Result<(u64, ConnectionTrafficSecrets), rustls::Error>;
}

impl<Data> Rekey for KernelConnection<Data> {
    fn update_sending(&mut self) -> Result<(u64, ConnectionTrafficSecrets), rustls::Error> {
        self.update_tx_secret()
    }

    fn update_receiving(&mut self) -> Result<(u64, ConnectionTrafficSecrets), rustls::Error> {
        self.update_rx_secret()
    }
}

/// The key schedule of a connection. Its two halves share it for key updates only.
pub type SharedKeys = Arc<Mutex<Box<dyn Rekey + Send>>>;

/// Encrypts outgoing TLS records.
pub struct RecordSealer {
    protection: Protection,
    keys: SharedKeys,
    records_per_key_max: u64,
}

impl RecordSealer {
    pub fn new(sequence: u64, secrets: &ConnectionTrafficSecrets, keys: SharedKeys) -> Result<Self, RecordError> {
        let protection = Protection::new(sequence, secrets)?;
        Ok(Self {
            protection,
            keys,
            records_per_key_max: RECORDS_PER_KEY_MAX,
        })
    }

    #[cfg(test)]
    pub fn update_keys_every(&mut self, records: u64) {
        self.records_per_key_max = records;
    }

    /// Appends one record with this content, which is at most [`CONTENT_BYTES_MAX`] long.
    pub fn seal(&mut self, content: &[u8], out: &mut BodyBuffer) -> Result<(), RecordError> {
        if self.protection.sequence >= self.records_per_key_max {
            self.seal_as(TYPE_HANDSHAKE, &KEY_UPDATE, out)?;
            let mut keys = self.keys.lock();
            let (sequence, secrets) = keys
                .update_sending()
                .map_err(|error| RecordError::Keys(error.to_string()))?;
            self.protection = Protection::new(sequence, &secrets)?;
        }
        self.seal_as(TYPE_DATA, content, out)
    }

    fn seal_as(&mut self, kind: u8, content: &[u8], out: &mut BodyBuffer) -> Result<(), RecordError> {
        let sealed_bytes = content.len() + 1 + TAG_BYTES;
        let length = u16::try_from(sealed_bytes)
            .map_err(|_| RecordError::Malformed)?
            .to_be_bytes();
        let header = [TYPE_DATA, 3, 3, length[0], length[1]];
        let nonce = self.protection.nonce();
        out.extend_from_slice(&header);
        let sealed = out.spare(sealed_bytes);
        let is_sealed = match &self.protection.out_of_place {
            Some(key) if content.len() >= OUT_OF_PLACE_BYTES_MIN => {
                let (nonce, header) = (aws::Nonce::assume_unique_for_key(nonce), aws::Aad::from(header));
                let (ciphertext, kind_and_tag) = sealed.split_at_mut(content.len());
                key.seal_out_of_place_scatter(nonce, header, content, ciphertext, &[kind], kind_and_tag)
                    .is_ok()
            }
            _ => {
                let (plain, tag) = sealed.split_at_mut(content.len() + 1);
                plain[..content.len()].copy_from_slice(content);
                plain[content.len()] = kind;
                let (key, nonce) = (&self.protection.key, Nonce::assume_unique_for_key(nonce));
                let made = key.seal_in_place_separate_tag(nonce, Aad::from(header), plain);
                made.map(|made| tag.copy_from_slice(made.as_ref())).is_ok()
            }
        };
        if !is_sealed {
            return Err(RecordError::Keys("encryption failed".into()));
        }
        out.advance(sealed_bytes);
        Ok(())
    }
}

/// The contents of a record.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum OpenedRecord {
    /// Application data of this length.
    Data(usize),
    /// A message for TLS itself, which has been handled.
    Nothing,
}

/// Verifies and decrypts incoming TLS records.
pub struct RecordOpener {
    protection: Protection,
    keys: SharedKeys,
}

/// Where the first record in these bytes lies, without its header. `None`: it is incomplete.
pub fn record(bytes: &[u8]) -> Result<Option<Range<usize>>, RecordError> {
    let Some(header) = bytes.first_chunk::<RECORD_HEADER_BYTES>() else {
        return Ok(None);
    };
    let length = usize::from(u16::from_be_bytes([header[3], header[4]]));
    if header[0] != TYPE_DATA || RECORD_HEADER_BYTES + length > RECORD_BYTES_MAX || length < 1 + TAG_BYTES {
        return Err(RecordError::Malformed);
    }
    let end = RECORD_HEADER_BYTES + length;
    Ok((bytes.len() >= end).then_some(RECORD_HEADER_BYTES..end))
}

impl RecordOpener {
    pub fn new(sequence: u64, secrets: &ConnectionTrafficSecrets, keys: SharedKeys) -> Result<Self, RecordError> {
        Ok(Self {
            protection: Protection::new(sequence, secrets)?,
            keys,
        })
    }

    /// Decrypts a whole record in place. The content then begins after the record's header.
    pub fn open(&mut self, record: &mut [u8]) -> Result<OpenedRecord, RecordError> {
        let (header, sealed) = record
            .split_first_chunk_mut::<RECORD_HEADER_BYTES>()
            .ok_or(RecordError::Malformed)?;
        let nonce = Nonce::assume_unique_for_key(self.protection.nonce());
        let plain = self
            .protection
            .key
            .open_in_place(nonce, Aad::from(&*header), sealed)
            .map_err(|_| RecordError::Forged)?;
        let length = plain.len();
        self.read_content(&sealed[..length])
    }

    /// Decrypts a long record to the end of `out`, if its content is at most `bytes_max` long. Returns
    /// `false` if the record must be opened in place instead.
    pub fn open_into(&mut self, record: &[u8], out: &mut BodyBuffer, bytes_max: usize) -> Result<bool, RecordError> {
        let (header, sealed) = record
            .split_first_chunk::<RECORD_HEADER_BYTES>()
            .ok_or(RecordError::Malformed)?;
        let (ciphertext, tag) = sealed.split_last_chunk::<TAG_BYTES>().ok_or(RecordError::Malformed)?;
        // A record may exceed `bytes_max` by one byte: its content type, which needs room but is no content.
        let fits = (OUT_OF_PLACE_BYTES_MIN..=out.room().min(bytes_max + 1)).contains(&ciphertext.len());
        if !fits || self.protection.out_of_place.is_none() {
            return Ok(false);
        }
        let nonce = aws::Nonce::assume_unique_for_key(self.protection.nonce());
        let (key, plain) = (self.protection.out_of_place.as_ref(), out.spare(ciphertext.len()));
        key.and_then(|key| {
            key.open_separate_gather(nonce, aws::Aad::from(header), ciphertext, tag, plain)
                .ok()
        })
        .ok_or(RecordError::Forged)?;
        if let OpenedRecord::Data(bytes) = self.read_content(plain)? {
            out.advance(bytes);
        }
        Ok(true)
    }

    /// Interprets a decrypted record by its content type, which is the last non-zero byte before the padding.
    fn read_content(&mut self, plain: &[u8]) -> Result<OpenedRecord, RecordError> {
        let content = plain
            .iter()
            .rposition(|byte| *byte != 0)
            .ok_or(RecordError::Malformed)?;
        match (plain[content], &plain[..content]) {
            (TYPE_DATA, _) if content <= CONTENT_BYTES_MAX => Ok(OpenedRecord::Data(content)),
            (TYPE_ALERT, [_, alert]) => Err(RecordError::Alert(*alert)),
            // The last byte asks for a key update in return. That is ignored: the nonces of this
            // side are never at risk.
            (TYPE_HANDSHAKE, [MESSAGE_KEY_UPDATE, 0, 0, 1, 0 | 1]) => {
                let mut keys = self.keys.lock();
                let updated = keys
                    .update_receiving()
                    .map_err(|error| RecordError::Keys(error.to_string()))?;
                self.protection = Protection::new(updated.0, &updated.1)?;
                Ok(OpenedRecord::Nothing)
            }
            _ => Err(RecordError::Malformed),
        }
    }
}

#[cfg(test)]
pub(super) mod tests {
    use super::{
        CONTENT_BYTES_MAX, OpenedRecord, RECORD_HEADER_BYTES, RecordError, RecordOpener, RecordSealer, Rekey,
        SharedKeys, record,
    };
    use holdfast_store::buffers::BodyBuffer;
    use parking_lot::Mutex;
    use proptest::prelude::{any, proptest};
    use rustls::ConnectionTrafficSecrets;
    use rustls::crypto::cipher::{AeadKey, Iv};
    use std::sync::Arc;

    fn secrets(byte: u8) -> ConnectionTrafficSecrets {
        ConnectionTrafficSecrets::Aes256Gcm {
            key: AeadKey::from([byte; 32]),
            iv: Iv::from([byte; 12]),
        }
    }

    /// Keys that both sides of a test count in the same way.
    struct Counted(u8, u8);

    impl Rekey for Counted {
        fn update_sending(&mut self) -> Result<(u64, ConnectionTrafficSecrets), rustls::Error> {
            self.0 += 1;
            Ok((0, secrets(self.0)))
        }

        fn update_receiving(&mut self) -> Result<(u64, ConnectionTrafficSecrets), rustls::Error> {
            self.1 += 1;
            Ok((0, secrets(self.1)))
        }
    }

    pub fn pair() -> (RecordSealer, RecordOpener) {
        let keys = || -> SharedKeys { Arc::new(Mutex::new(Box::new(Counted(1, 1)))) };
        (
            RecordSealer::new(0, &secrets(1), keys()).expect("sealer"),
            RecordOpener::new(0, &secrets(1), keys()).expect("opener"),
        )
    }

    fn open_all(opener: &mut RecordOpener, bytes: &[u8]) -> Result<Vec<u8>, RecordError> {
        let (mut bytes, mut content) = (bytes.to_vec(), Vec::new());
        while let Some(found) = record(&bytes)? {
            if let OpenedRecord::Data(length) = opener.open(&mut bytes[..found.end])? {
                content.extend_from_slice(&bytes[RECORD_HEADER_BYTES..RECORD_HEADER_BYTES + length]);
            }
            bytes.drain(..found.end);
        }
        assert!(bytes.is_empty());
        Ok(content)
    }

    #[test]
    fn keys_are_updated_between_records() {
        let (mut sealer, mut opener) = pair();
        sealer.update_keys_every(3);
        let mut wire = BodyBuffer::default();
        let content: Vec<u8> = (0..100).collect();
        for byte in &content {
            sealer.seal(&[*byte], &mut wire).expect("seal");
        }
        assert_eq!(open_all(&mut opener, &wire), Ok(content));
        let keys = sealer.keys.lock().update_sending().expect("update");
        assert!(matches!(keys.1, ConnectionTrafficSecrets::Aes256Gcm { key, .. } if key.as_ref()[0] == 35));
    }

    #[test]
    fn a_record_repeated_dropped_or_changed_is_refused() {
        let (mut sealer, mut opener) = pair();
        let (mut first, mut second) = (BodyBuffer::default(), BodyBuffer::default());
        sealer.seal(b"first", &mut first).expect("seal");
        sealer.seal(b"second", &mut second).expect("seal");
        assert_eq!(open_all(&mut opener, &first), Ok(b"first".to_vec()));
        assert_eq!(open_all(&mut opener, &first), Err(RecordError::Forged), "repeated");
        let (_, mut opener) = pair();
        assert_eq!(
            open_all(&mut opener, &second),
            Err(RecordError::Forged),
            "the one before was dropped"
        );
        for at in 0..first.len() {
            let (_, mut opener) = pair();
            let mut changed = first.to_vec();
            changed[at] ^= 1;
            assert!(opener.open(&mut changed).is_err(), "byte {at}");
        }
    }

    /// Older versions have only ring, and so has a node whose processor favours it.
    #[test]
    fn both_libraries_make_and_open_the_same_records() {
        let key = || {
            let key = super::aws::UnboundKey::new(&super::aws::AES_256_GCM, &[1; 32]).expect("a key");
            Some(super::aws::LessSafeKey::new(key))
        };
        let content: Vec<u8> = (0..CONTENT_BYTES_MAX).map(|at| (at % 251) as u8).collect();
        let [in_place, wire] = [None, key()].map(|key| {
            let (mut sealer, mut wire) = (pair().0, BodyBuffer::default());
            sealer.protection.out_of_place = key;
            sealer.seal(&content, &mut wire).expect("seal");
            wire.to_vec()
        });
        assert!(wire == in_place);
        let open = |record: &[u8], bytes_max| {
            let (mut opener, mut out) = (pair().1, BodyBuffer::unpooled(2 * CONTENT_BYTES_MAX));
            opener.protection.out_of_place = key();
            (opener.open_into(record, &mut out, bytes_max), out.to_vec())
        };
        assert!(open(&wire, content.len()) == (Ok(true), content.clone()));
        assert_eq!(open(&wire, content.len() - 1), (Ok(false), Vec::new()));
        for at in [1, 9_000, wire.len() - 1] {
            let mut changed = wire.clone();
            changed[at] ^= 1;
            assert_eq!(open(&changed, content.len()), (Err(RecordError::Forged), Vec::new()));
        }
    }

    #[test]
    fn an_alert_is_reported_with_its_reason() {
        let (mut sealer, mut opener) = pair();
        let mut wire = BodyBuffer::default();
        sealer.seal_as(super::TYPE_ALERT, &[2, 48], &mut wire).expect("seal");
        assert_eq!(open_all(&mut opener, &wire), Err(RecordError::Alert(48)));
    }

    proptest! {
        #[test]
        fn sealed_content_is_opened_unchanged(content in proptest::collection::vec(any::<u8>(), 0..=CONTENT_BYTES_MAX)) {
            let (mut sealer, mut opener) = pair();
            let mut wire = BodyBuffer::default();
            sealer.seal(&content, &mut wire).expect("seal");
            sealer.seal(&content, &mut wire).expect("seal");
            assert_eq!(open_all(&mut opener, &wire).expect("opens"), [&content[..], &content[..]].concat());
        }

        #[test]
        fn arbitrary_bytes_are_not_accepted_as_records(bytes in any::<Vec<u8>>(), length in 0_u16..80) {
            let (_, mut opener) = pair();
            let _ = record(&bytes);
            let mut framed = vec![23, 3, 3];
            framed.extend_from_slice(&length.to_be_bytes());
            framed.extend_from_slice(&bytes);
            if let Ok(Some(found)) = record(&framed) {
                assert_eq!(opener.open(&mut framed[..found.end]), Err(RecordError::Forged));
            }
        }
    }
}
