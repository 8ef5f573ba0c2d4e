//! The gateway tokens that a cluster accepts: the current one, and during a planned change the one
//! before it. They are the value of a setting, so a replacement holds on every node at once.

use crate::encoding::{from_hex, to_hex};
use crate::founding::TokenSecret;
use crate::tls::gateway_terms::GatewayTerms;

/// The setting with the accepted gateway tokens. It has no value until the token is first replaced.
pub(crate) const GATEWAY_TOKEN_SETTING: &str = "secret/gateway-token";

#[derive(Clone, Copy, Debug)]
pub(crate) struct AcceptedTokens {
    /// How many times the gateway token has been replaced.
    pub(crate) generation: u64,
    pub(crate) current: TokenSecret,
    previous: TokenSecret,
    /// Until when the previous token is accepted, in Unix seconds. It is 0 unless the change was planned, so that a
    /// slow clock revives no token.
    previous_until_s: u64,
}

impl AcceptedTokens {
    /// Parses the setting with the gateway tokens. `first` is the token of a cluster that has replaced none.
    pub(crate) fn parse(value: Option<&str>, first: TokenSecret) -> Option<Self> {
        let Some(value) = value else {
            return Some(Self {
                generation: 0,
                current: first,
                previous: first,
                previous_until_s: 0,
            });
        };
        let mut fields = value.split(' ');
        Some(Self {
            generation: fields.next()?.parse().ok()?,
            current: TokenSecret(from_hex(fields.next()?)?),
            previous: TokenSecret(from_hex(fields.next()?)?),
            previous_until_s: fields.next()?.parse().ok()?,
        })
    }

    /// The new value of the gateway tokens' setting, once `new` replaces the current token.
    pub(crate) fn replaced(&self, new: TokenSecret, old_until_s: u64) -> String {
        let (new, old) = (to_hex(&new.0), to_hex(&self.current.0));
        format!("{} {new} {old} {old_until_s}", self.generation + 1)
    }

    fn previous_generation(&self, now_s: u64) -> Option<u64> {
        self.generation.checked_sub(1).filter(|_| now_s < self.previous_until_s)
    }

    /// The generation of a gateway token (how many replacements preceded it), or `None` if it is not accepted.
    pub(crate) fn generation_of(&self, token: &TokenSecret, now_s: u64) -> Option<u64> {
        if self.current.matches(token) {
            return Some(self.generation);
        }
        self.previous_generation(now_s).filter(|_| self.previous.matches(token))
    }

    /// Checks that a gateway's token is still accepted and its certificate unexpired. Both sides log the error.
    pub(crate) fn check(&self, terms: GatewayTerms, now_s: u64) -> Result<(), &'static str> {
        if terms.generation != self.generation && Some(terms.generation) != self.previous_generation(now_s) {
            return Err("the token that admitted this gateway was replaced; give the gateway the new token");
        }
        if terms.expires() && terms.until_s < now_s {
            return Err("the certificate of this gateway has expired; the gateway's log says why it was not renewed");
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const FIRST: TokenSecret = TokenSecret([1; 16]);
    const SECOND: TokenSecret = TokenSecret([2; 16]);

    fn replaced(old_until_s: u64) -> AcceptedTokens {
        let value = AcceptedTokens::parse(None, FIRST)
            .unwrap()
            .replaced(SECOND, old_until_s);
        assert_eq!(
            value,
            format!("1 {} {} {old_until_s}", "02".repeat(16), "01".repeat(16))
        );
        AcceptedTokens::parse(Some(&value), FIRST).unwrap()
    }

    #[test]
    fn the_old_token_and_its_gateways_end_together() {
        for (old_until_s, now_s, is_accepted) in [(0, 0, false), (100, 99, true), (100, 100, false)] {
            let tokens = replaced(old_until_s);
            assert_eq!(tokens.generation_of(&FIRST, now_s), is_accepted.then_some(0));
            assert_eq!(tokens.check(GatewayTerms::default(), now_s).is_ok(), is_accepted);
            assert_eq!(tokens.generation_of(&SECOND, now_s), Some(1));
            assert_eq!(tokens.generation_of(&TokenSecret([3; 16]), now_s), None);
        }
    }

    #[test]
    fn an_unreadable_value_does_not_revive_the_first_token() {
        assert!(AcceptedTokens::parse(Some("1 02"), FIRST).is_none());
    }
}
