//! Which token admitted a gateway, and until when.
//!
//! The gateway states both in its greeting, and its certificate has a name that is made of them. So
//! the ordinary check of a name proves the statement, and no code parses certificates.

use holdfast_core::types::ids::ClusterId;

/// The token generation and the expiry that a gateway's certificate states. The default stands for a certificate that
/// release 0.1.0 has signed, which the first token admitted and which never expires.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct GatewayTerms {
    /// How many times the gateway token had been replaced before the one that admitted this gateway was made.
    pub generation: u64,
    /// When the certificate expires, in Unix seconds, or 0 if it never does.
    pub until_s: u64,
}

impl GatewayTerms {
    /// The DNS name by which a certificate states its token generation and expiry, or `None` for the default.
    #[must_use]
    pub fn name(self, cluster: ClusterId) -> Option<String> {
        let Self { generation, until_s } = self;
        (self != Self::default()).then(|| format!("token-{generation}-until-{until_s}.{cluster}.holdfast"))
    }

    #[must_use]
    pub const fn expires(self) -> bool {
        self.until_s != 0
    }
}
