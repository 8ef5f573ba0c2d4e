//! Distinguishes the tokens that sign a client in to Holdfast from all else that a provider signs with the same keys:
//! logout tokens, refresh tokens, and tokens of other applications (RFC 8725 §3.9 to §3.12, OpenID Connect Core §2 and
//! §3.1.3.7).

use serde_json::Value;

use crate::backend::oidc::jwt::texts;
use crate::backend::oidc::providers::ProviderConfig;

/// The accepted values of a JWT's header `typ`: plain tokens (RFC 7519 §5.1, RFC 7515 §4.1.9), access tokens (RFC
/// 9068), and ID tokens with an explicit type.
const MEDIA_TYPES: [&str; 4] = ["jwt", "jose", "at+jwt", "id_token+jwt"];
/// Values of Keycloak's claim `typ` for tokens that are not meant for applications.
const KEYCLOAK_INTERNAL_TYPES: [&str; 4] = ["Refresh", "Offline", "Logout", "Serialized-ID"];
/// How far a JWT's `iat` may lie in the future. Generous, because `nbf`, not `iat`, says from when a token is valid.
const ISSUED_AHEAD_S_MAX: f64 = 300.0;

pub(crate) fn has_audience(claims: &Value, client_id: &str) -> bool {
    texts(&claims["aud"]).any(|audience| audience == client_id)
}

/// Whether a JWT is a logout token or another security event (Back-Channel Logout §2.4, RFC 8417 §2.2).
pub(crate) fn is_event(header: &Value, claims: &Value) -> bool {
    claims["events"].is_object() || matches!(media_type(&header["typ"]).as_str(), "logout+jwt" | "secevent+jwt")
}

/// Checks that a validly signed JWT is meant for signing in to Holdfast. The error says why it is not.
pub(crate) fn check(header: &Value, claims: &Value, config: &ProviderConfig, now_s: f64) -> Result<(), String> {
    if !header["typ"].is_null() && !MEDIA_TYPES.contains(&media_type(&header["typ"]).as_str()) {
        return Err(format!("its type {} is no ID or access token", quoted(&header["typ"])));
    }
    if KEYCLOAK_INTERNAL_TYPES.iter().any(|kind| claims["typ"] == *kind) {
        return Err(format!("its type {} is no ID or access token", quoted(&claims["typ"])));
    }
    if media_type(&header["cty"]) == "jwt" || header["b64"] == false {
        return Err("its header announces a nested or unencoded token".into());
    }
    if claims.get("cnf").is_some() {
        return Err("its claim cnf demands a proof of possession, which STS cannot check".into());
    }
    match claims["iat"].as_f64() {
        None => return Err("its claim iat is missing or no number".into()),
        Some(issued_s) if issued_s > now_s + ISSUED_AHEAD_S_MAX => {
            return Err("its claim iat is in the future by this server's clock".into());
        }
        Some(_) => {}
    }
    if texts(&claims["aud"]).next().is_none() {
        return Err("it has no claim aud".into());
    }
    // Fall back to the claim `client_id`, in which access tokens of RFC 9068 name their application.
    let party = [&claims["azp"], &claims["client_id"]]
        .into_iter()
        .find(|party| !party.is_null());
    let mut trusted = config.trusted_clients.iter().chain([&config.client_id]);
    match party {
        Some(party) if !trusted.any(|client| party == client) => Err(format!(
            "it was issued to the application {}, which `holdfast oidc set --trust-client` has not named",
            quoted(party)
        )),
        _ => Ok(()),
    }
}

/// Normalizes a media type, which is case-insensitive and may omit `application/` (RFC 7515 §4.1.9).
fn media_type(value: &Value) -> String {
    let text = value.as_str().unwrap_or_default().to_ascii_lowercase();
    text.strip_prefix("application/").unwrap_or(&text).to_owned()
}

/// Quotes a value from a JWT for an error message: truncated, and without control characters.
pub(crate) fn quoted(value: &Value) -> String {
    match value {
        Value::Null => "(none)".to_owned(),
        _ => format!("{:.200}", value.to_string().replace(char::is_control, "\u{FFFD}")),
    }
}
