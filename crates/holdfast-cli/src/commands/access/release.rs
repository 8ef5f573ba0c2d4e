//! Explains the refusals of a server whose release has no groups and named policies yet.

use holdfast_client::Error;
use holdfast_client::rest::RestClient;
use holdfast_s3::policy::built_in::FULL_ACCESS;
use holdfast_terminal::failure::Failure;

pub const UPGRADE_ADVICE: &str = "upgrade all nodes and gateways to release 0.4.0 or later, and try again";

pub fn too_old() -> Failure {
    let what = "the server runs a release without groups and named policies, whose users exist only by their keys";
    Failure::new(what, UPGRADE_ADVICE)
}

/// Converts a client error into a failure, with the advice to upgrade if the server lacks the route.
pub fn or_too_old(error: Error) -> Failure {
    if error.has_code("no_such_resource") || error.has_code("method_not_allowed") {
        return too_old();
    }
    error.into()
}

/// Fails with the advice to upgrade if the server is too old for `flag`, whose field it would only call malformed.
pub async fn require_for(flag: &str, rest: &RestClient) -> Result<(), Failure> {
    match rest.policy(FULL_ACCESS).await {
        Err(error) if error.has_code("no_such_resource") => {
            let what = format!("the server runs a release that does not know {flag}");
            Err(Failure::new(what, UPGRADE_ADVICE))
        }
        answer => Ok(answer.map(drop)?),
    }
}
