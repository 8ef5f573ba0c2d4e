//! Provides the client commands with the few functions of the server that they call, and tests that both sides agree
//! on what each defines for itself.

use holdfast_cli::failure::Failure;
use holdfast_cli::server::code::ServerCode;
use holdfast_client::connection::DEFAULT_REGION;
use holdfast_client::types::remotes::RemoteDefinition;
use holdfast_client::types::webhooks::WebhookJson;
use holdfast_objects::features::events::webhooks::{Webhook, WebhookError};
use holdfast_objects::features::portable::encode;
use holdfast_objects::features::remotes::{self, Remote, RemoteAddress, RemoteOptions};
use holdfast_remote::RemoteClient;

use crate::local_node;

pub const SERVER_CODE: ServerCode = ServerCode {
    find_local_node: || local_node::find(None, None).ok(),
    connect_remote,
    webhook_problem,
    encode_frames: encode,
};

fn connect_remote(given: RemoteDefinition) -> Result<RemoteClient, Failure> {
    let remote = Remote {
        address: RemoteAddress {
            url: given.url,
            region: given.region.unwrap_or_else(|| DEFAULT_REGION.to_owned()),
            key_id: given.access_key_id,
            ca: given.ca,
            options: RemoteOptions {
                proxy: given.proxy,
                virtual_hosts: given.virtual_hosts,
                no_tags: given.no_tags,
            },
        },
        secret: given.secret_access_key,
        session_token: given.session_token,
    };
    remotes::connect(remote).map_err(|problem| Failure::usage(problem.what, problem.advice))
}

fn webhook_problem(given: WebhookJson) -> Option<String> {
    let webhook = Webhook {
        url: given.url,
        token: given.token,
        ca: given.ca,
        backlog_max: given.backlog_max,
    };
    // Without a `ca`, a failure to load authorities is about this machine, and not about the nodes.
    let is_local = |why: &WebhookError| matches!(why, WebhookError::Http(_)) && webhook.ca.is_none();
    let problem = webhook.validate().err().filter(|why| !is_local(why));
    problem.map(|why| why.to_string())
}

#[cfg(test)]
mod tests {
    use holdfast_cli::server::rules;
    use holdfast_node::cluster::{LOCKED_COPIES_MIN, secrets};
    use holdfast_objects::access::keys::check_chosen_key;
    use holdfast_objects::features::audit::setting::KEEP_DAYS_DEFAULT;
    use holdfast_objects::features::audit::target::KEEP_DAYS_MAX;
    use holdfast_objects::features::remotes::is_remote_name;
    use holdfast_objects::features::replication::differences::is_difference;
    use holdfast_objects::features::replication::target::{FAILING_BACK, PROMOTED, PROMOTED_ADVICE};
    use holdfast_objects::names::dots::parse_dot;
    use holdfast_s3::model::names::ANONYMOUS_ID;

    use super::*;

    /// The SDK must not depend on the server's crates, so each side derives this id itself.
    #[test]
    fn client_and_server_derive_the_same_key_id_from_the_admin_token() {
        assert_eq!(
            holdfast_client::rest::admin_key_id("a token"),
            holdfast_objects::access::admin_key_id("a token")
        );
    }

    #[test]
    fn commands_and_server_have_the_same_names_and_limits() {
        assert_eq!(rules::ROOT_KEY, secrets::ROOT_KEY);
        assert_eq!(rules::ADMIN_TOKEN, secrets::ADMIN_TOKEN);
        assert_eq!(rules::GATEWAY_TOKEN, secrets::GATEWAY_TOKEN);
        assert_eq!(rules::CLUSTER_SECRET, secrets::CLUSTER_SECRET);
        assert_eq!(rules::CERTIFICATES, secrets::CERTIFICATES);
        assert_eq!(rules::LOCKED_COPIES_MIN, LOCKED_COPIES_MIN);
        assert_eq!(rules::KEEP_DAYS_DEFAULT, KEEP_DAYS_DEFAULT);
        assert_eq!(rules::KEEP_DAYS_MAX, KEEP_DAYS_MAX);
        assert_eq!(rules::PROMOTED, PROMOTED);
        assert_eq!(rules::PROMOTED_ADVICE, PROMOTED_ADVICE);
        assert_eq!(rules::FAILING_BACK, FAILING_BACK);
        assert!(rules::DIFFERENCES.into_iter().all(is_difference));
    }

    #[test]
    fn commands_and_server_accept_the_same_texts() {
        let of_each_length = (0..520).map(|length| "a".repeat(length));
        let with_each_character = (0..=u8::MAX)
            .map(char::from)
            .flat_map(|c| [format!("{c}abcdefgh"), format!("abcdefgh{c}")]);
        let reserved = [
            "admin",
            "anonymous",
            ANONYMOUS_ID,
            "ASIA0123456789ABCDEF",
            "ASIA0123456789ABCDE",
        ];
        let dots = ["7-a-ff", "round-1-2", "x-1-2", "1-2", "1-2-3-4"];
        let special = reserved.into_iter().chain(dots).map(str::to_owned);
        for text in of_each_length.chain(with_each_character).chain(special) {
            assert_eq!(rules::is_remote_name(&text), is_remote_name(&text), "{text:?}");
            assert_eq!(rules::parse_dot(&text), parse_dot(&text), "{text:?}");
            for (id, secret) in [(&*text, "a valid secret"), ("valid-id", &*text)] {
                assert_eq!(
                    rules::check_chosen_key(id, secret),
                    check_chosen_key(id, secret),
                    "{text:?}"
                );
            }
        }
    }

    #[test]
    fn a_webhook_is_checked_as_on_a_node() {
        let problem = |url: &str, ca: Option<&str>| {
            webhook_problem(WebhookJson {
                url: url.to_owned(),
                token: None,
                ca: ca.map(str::to_owned),
                backlog_max: None,
            })
        };
        assert_eq!(problem("https://example.org/events", None), None);
        assert!(problem("ftp://example.org", None).is_some());
        assert!(problem("https://example.org", Some("no PEM")).is_some());
    }
}
