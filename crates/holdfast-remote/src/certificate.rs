//! Reads the validity period of an X.509 certificate (RFC 5280, §4.1).

use serde::{Deserialize, Serialize};
use yasna::tags::TAG_UTCTIME;
use yasna::{ASN1Result, BERReader, Tag};

/// The first and the last second in which a certificate is valid, in Unix time.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub struct CertificateValidity {
    pub not_before_s: u64,
    pub not_after_s: u64,
}

impl CertificateValidity {
    /// Reads the validity period from a certificate in DER. Returns `None` if the bytes are no certificate.
    pub fn of(der: &[u8]) -> Option<Self> {
        let elements =
            |der: &[u8]| yasna::parse_der(der, |reader| reader.collect_sequence_of(|element| element.read_der())).ok();
        let fields = elements(elements(der)?.first()?)?;
        let first = yasna::parse_der(fields.first()?, |reader| reader.read_tagged_der()).ok()?;
        // Skips the fields before the validity period: the optional version, the serial number, the algorithm and the
        // issuer.
        let validity = fields.get(3 + usize::from(first.tag() == Tag::context(0)))?;
        let times = yasna::parse_der(validity, |reader| reader.collect_sequence_of(unix_seconds)).ok()?;
        let [not_before_s, not_after_s] = times.try_into().ok()?;
        Some(Self {
            not_before_s,
            not_after_s,
        })
    }
}

fn unix_seconds(reader: BERReader<'_, '_>) -> ASN1Result<u64> {
    let seconds = if reader.lookahead_tag()? == TAG_UTCTIME {
        reader.read_utctime()?.datetime().unix_timestamp()
    } else {
        reader.read_generalized_time()?.datetime().unix_timestamp()
    };
    Ok(seconds.try_into().unwrap_or(0))
}

#[cfg(test)]
mod tests {
    use rcgen::{CertificateParams, KeyPair, date_time_ymd};

    use super::CertificateValidity;

    /// Dates from 2050 on have another encoding.
    #[test]
    fn both_encodings_of_a_date_are_read() {
        let mut params = CertificateParams::default();
        (params.not_before, params.not_after) = (date_time_ymd(2020, 1, 1), date_time_ymd(2050, 1, 1));
        let certificate = params.self_signed(&KeyPair::generate().unwrap()).unwrap();
        let validity = CertificateValidity::of(certificate.der()).unwrap();
        assert_eq!(
            (validity.not_before_s, validity.not_after_s),
            (1_577_836_800, 2_524_608_000)
        );
        assert_eq!(CertificateValidity::of(&certificate.der()[..100]), None);
    }
}
