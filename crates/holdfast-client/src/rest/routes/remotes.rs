//! The routes for remotes, which are other S3 stores.

use holdfast_s3::error::ErrorReason;
use reqwest::Method;

use crate::error::Error;
use crate::rest::{Call, RestAnswer, RestClient, read_json};
use crate::types::imports::{RemoteJson, RemoteKey, RemoteList};
use crate::types::remotes::{ListedRemotes, RemoteDefinition, RemoteWithKey};

/// A server's definite answer to the lookup of a remote by name.
#[doc(hidden)]
pub enum RemoteLookup {
    Found(Box<RemoteWithKey>),
    /// No remote of this name is available to the client. The error is the server's refusal, which says why.
    Absent(Error),
}

impl RestClient {
    pub async fn remotes(&self) -> Result<RestAnswer<RemoteList>, Error> {
        self.ask(Call::new(Method::GET, &["remotes"])).await
    }

    /// Adds or replaces a remote. The node does not test the remote's access key.
    pub async fn set_remote(&self, name: &str, remote: &RemoteJson) -> Result<RestAnswer<RemoteList>, Error> {
        self.ask(Call::new(Method::PUT, &["remotes", name]).json(remote)).await
    }

    pub async fn delete_remote(&self, name: &str) -> Result<RestAnswer<RemoteList>, Error> {
        self.ask(Call::new(Method::DELETE, &["remotes", name])).await
    }

    /// Reads a remote's definition, including its secret key.
    pub async fn remote_key(&self, name: &str) -> Result<RestAnswer<RemoteKey>, Error> {
        self.ask(Call::new(Method::GET, &["remotes", name, "key"])).await
    }

    /// Like [`Self::remotes`], but also returns each remote's options.
    pub async fn list_remotes(&self) -> Result<RestAnswer<ListedRemotes>, Error> {
        self.ask(Call::new(Method::GET, &["remotes"])).await
    }

    /// Like [`Self::set_remote`], but also sets the remote's options.
    pub async fn define_remote(
        &self,
        name: &str,
        remote: &RemoteDefinition,
    ) -> Result<RestAnswer<ListedRemotes>, Error> {
        self.ask(Call::new(Method::PUT, &["remotes", name]).json(remote)).await
    }

    /// Like [`Self::remote_key`], but also returns the remote's options.
    pub async fn remote_definition(&self, name: &str) -> Result<RestAnswer<RemoteWithKey>, Error> {
        self.ask(Call::new(Method::GET, &["remotes", name, "key"])).await
    }

    /// Like [`Self::remote_definition`], but returns [`RemoteLookup::Absent`] instead of an error if the remote is
    /// certainly not available. For the command line.
    #[doc(hidden)]
    pub async fn find_remote(&self, name: &str) -> Result<RemoteLookup, Error> {
        let path = ["remotes", name, "key"];
        let call = Call::new(Method::GET, &path);
        let response = self.send_unchecked(&call).await?;
        match self.check_status(&call, response).await {
            Ok(response) => {
                let answer = RestAnswer::<RemoteWithKey>::from_json(read_json(response).await?)?;
                Ok(RemoteLookup::Found(Box::new(answer.into_typed())))
            }
            Err((error, reason)) if proves_absence(&error, reason) => Ok(RemoteLookup::Absent(error)),
            Err((error, _)) => Err(error),
        }
    }
}

/// Whether an error proves that the client has no such remote: the remote does not exist, the server lacks the route
/// (as a gateway does), or the access key is not an operator's.
fn proves_absence(error: &Error, reason: Option<ErrorReason>) -> bool {
    error.has_code("no_such_remote")
        || error.has_code("no_such_resource")
        || error.has_code("not_implemented")
        || (error.has_code("denied") && reason == Some(ErrorReason::NotOperator))
}

#[cfg(test)]
mod tests {
    use http::HeaderMap;

    use super::*;
    use crate::server_messages::reason_of;

    #[test]
    fn an_outage_or_a_refused_token_does_not_prove_that_a_remote_is_absent() {
        for (code, message, expected) in [
            (Some("no_such_remote"), "there is no remote old", true),
            (Some("no_such_resource"), "this path does not exist", true),
            (
                Some("denied"),
                "only the admin token and the root key may do this",
                true,
            ),
            (Some("denied"), "the admin token is wrong", false),
            (Some("unavailable"), "too few replicas can be reached", false),
            (Some(""), "remotes: status 404", false),
            (None, "timed out", false),
        ] {
            let error = Error {
                code: code.map(str::to_owned),
                ..Error::new("any words", "")
            };
            let reason = reason_of(&HeaderMap::new(), message);
            assert_eq!(proves_absence(&error, reason), expected, "{message}");
        }
    }
}
