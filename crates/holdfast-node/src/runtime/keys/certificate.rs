//! The key and the certificate with which this process authenticates to other nodes. The node signs
//! them itself and keeps them in memory, so a node that was stopped for years starts with a valid
//! certificate.

use std::sync::Arc;

use crate::identity::NodeIdentity;
use crate::identity::keyring::Keyring;
use crate::tls::authority::{CERTIFICATE_LIFE_S, DAY_S, generate_key, public_key};
use crate::tls::{CredentialsError, MemberTls, unusable};

pub(super) struct NodeCertificate {
    pub(super) tls: Arc<MemberTls>,
    issued_s: u64,
}

impl NodeCertificate {
    /// Issues this node's certificate. `now_s` is the time on the members' fastest clock. The certificate is valid for
    /// all clocks behind that one, so a wrong clock shuts no node out.
    pub(super) fn issue(identity: &NodeIdentity, keyring: &Keyring, now_s: u64) -> Result<Self, CredentialsError> {
        let mut credentials = identity.credentials();
        // A node without the authority's key has only the certificate that it was given.
        if identity.authority_key.is_some() || !keyring.is_as_founded() {
            let signer = keyring.used().signer().map_err(unusable)?;
            credentials.key = generate_key().map_err(unusable)?;
            let public_key = public_key(&credentials.key).map_err(unusable)?;
            let certificate = signer.admit_until(identity.node, &public_key, Some(now_s + CERTIFICATE_LIFE_S));
            credentials.certificate = certificate.map_err(unusable)?;
            credentials.authority = signer.certificate().to_vec();
        }
        let tls = MemberTls::new(&credentials, keyring.authorities(), &keyring.used().link)?;
        Ok(Self {
            tls: Arc::new(tls),
            issued_s: now_s,
        })
    }

    /// Whether the certificate should be renewed: a day has passed since its issue, or a clock has jumped by as much.
    pub(super) const fn is_due(&self, now_s: u64) -> bool {
        self.issued_s.abs_diff(now_s) >= DAY_S
    }
}
