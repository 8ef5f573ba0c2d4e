//! The functions of the server that commands call. The program provides them at its start, because it alone depends on
//! both sides.

use std::sync::OnceLock;

use bytes::Bytes;
use futures_util::stream::BoxStream;
use holdfast_client::types::remotes::RemoteDefinition;
use holdfast_client::types::webhooks::WebhookJson;
use holdfast_remote::RemoteClient;
use holdfast_s3::portable::VersionFrame;

use crate::failure::Failure;
use crate::server::local_node::LocalNode;

pub struct ServerCode {
    /// Reads the settings of a server from the environment, and finds the node that they describe.
    pub find_local_node: fn() -> Option<LocalNode>,
    /// Builds the client for another store as a node does, so what works for a command works for the nodes.
    pub connect_remote: fn(RemoteDefinition) -> Result<RemoteClient, Failure>,
    /// Says why the nodes would refuse a webhook.
    pub webhook_problem: fn(WebhookJson) -> Option<String>,
    /// Turns a stream of versions into the body of a request.
    pub encode_frames: fn(BoxStream<'static, VersionFrame>) -> BoxStream<'static, Bytes>,
}

static PROVIDED: OnceLock<ServerCode> = OnceLock::new();

impl ServerCode {
    /// Call this before any command runs.
    pub fn provide(self) {
        PROVIDED.get_or_init(|| self);
    }

    pub(crate) fn get() -> &'static Self {
        #[cfg(test)]
        WITHOUT_SERVER.provide();
        PROVIDED
            .get()
            .expect("the program provides the server's code at its start")
    }
}

/// The unit tests of this crate run without the program.
#[cfg(test)]
const WITHOUT_SERVER: ServerCode = ServerCode {
    find_local_node: || None,
    connect_remote: |_| panic!("a unit test has no remote"),
    webhook_problem: |_| None,
    encode_frames: |_| panic!("a unit test sends no versions"),
};
