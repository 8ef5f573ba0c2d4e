//! Decides which cluster a client command talks to, and with which keys: flags first, then `HOLDFAST_…` and `AWS_…`
//! variables, then the node on this machine. `AWS_ENDPOINT_URL` counts only without a local node and without a REST
//! endpoint, because it may name another store, and one command would then talk to two stores.

use std::path::{Path, PathBuf};
use std::sync::Once;

use clap::Args;
use holdfast_client::connection::{Credentials, Endpoints, TrustedAuthorities, Url, aws_endpoint};
use holdfast_client::rest::{Authentication, RestClient};
use holdfast_client::s3::S3Client;

use crate::failure::Failure;
use crate::input::flags::{local_path, path_text_argument};
use crate::input::{ca_bundle, root_key_file, secret_file};
use crate::local_node::{LocalNode, has_token_flag, names_rest_endpoint};
use crate::print::note;

#[derive(Args, Debug, Clone)]
pub struct S3Args {
    /// S3 endpoint, for example http://127.0.0.1:9000. Also --endpoint-url
    #[arg(
        long,
        alias = "endpoint-url",
        env = "HOLDFAST_ENDPOINT",
        value_name = "URL",
        help_heading = "Connection"
    )]
    pub endpoint: Option<String>,
    /// Several S3 endpoints, separated by commas. Ignored if --endpoint is set
    #[arg(
        long,
        env = "HOLDFAST_S3_ENDPOINTS",
        value_name = "URLS",
        help_heading = "Connection"
    )]
    pub endpoints: Option<String>,
    /// Id of the access key
    #[arg(long, env = "AWS_ACCESS_KEY_ID", value_name = "ID", help_heading = "Connection")]
    pub access_key: Option<String>,
    /// File with the secret of the access key. It goes before --secret-key
    #[arg(long = "secret-key-file", env = "HOLDFAST_SECRET_KEY_FILE", value_name = "FILE", value_parser = secret_file::read_argument, help_heading = "Connection")]
    pub secret_key_from_file: Option<String>,
    /// Secret of the access key. Set it in the environment: other users can see command lines
    #[arg(
        long,
        env = "AWS_SECRET_ACCESS_KEY",
        value_name = "SECRET",
        hide_env_values = true,
        help_heading = "Connection"
    )]
    pub secret_key: Option<String>,
    /// Session token of a temporary key
    #[arg(
        long,
        env = "AWS_SESSION_TOKEN",
        value_name = "TOKEN",
        hide_env_values = true,
        help_heading = "Connection"
    )]
    pub session_token: Option<String>,
    /// Region that requests are signed for
    #[arg(
        long,
        env = "AWS_REGION",
        value_name = "NAME",
        default_value = "us-east-1",
        help_heading = "Connection"
    )]
    pub region: String,
    /// Trusted certificates, in PEM. Without it, those of the system are trusted
    #[arg(long, env = "AWS_CA_BUNDLE", value_name = "FILE", help_heading = "Connection")]
    pub ca_bundle: Option<PathBuf>,
}

/// The REST endpoints of a command that signs with the access key of its [`S3Args`].
#[derive(Args, Debug, Clone, Default)]
pub struct RestUrlArgs {
    /// REST endpoint, for example http://127.0.0.1:9001. Versions and direct transfers need it
    #[arg(
        long,
        env = "HOLDFAST_REST_ENDPOINT",
        value_name = "URL",
        help_heading = "Connection"
    )]
    pub rest_endpoint: Option<String>,
    /// Several REST endpoints, separated by commas. Ignored if --rest-endpoint is set
    #[arg(
        long,
        env = "HOLDFAST_REST_ENDPOINTS",
        value_name = "URLS",
        help_heading = "Connection"
    )]
    pub rest_endpoints: Option<String>,
}

#[derive(Args, Debug, Clone)]
pub struct RestEndpointArgs {
    /// REST endpoint, for example http://127.0.0.1:9001
    #[arg(
        long,
        env = "HOLDFAST_REST_ENDPOINT",
        value_name = "URL",
        help_heading = "Connection"
    )]
    pub rest_endpoint: Option<String>,
    /// Several REST endpoints, separated by commas. Ignored if --rest-endpoint is set
    #[arg(
        long,
        env = "HOLDFAST_REST_ENDPOINTS",
        value_name = "URLS",
        help_heading = "Connection"
    )]
    pub rest_endpoints: Option<String>,
    /// File with the administrator's token. It goes before --admin-token
    #[arg(long = "admin-token-file", env = "HOLDFAST_ADMIN_TOKEN_FILE", value_name = "FILE", value_parser = secret_file::read_argument, help_heading = "Connection")]
    pub admin_token_from_file: Option<String>,
    /// Administrator's token, from the file admin-token in any node's data directory
    #[arg(
        long,
        env = "HOLDFAST_ADMIN_TOKEN",
        value_name = "TOKEN",
        hide_env_values = true,
        help_heading = "Connection"
    )]
    pub admin_token: Option<String>,
    /// Send the token itself instead of signing with it, as nodes of earlier releases need
    #[arg(long, env = "HOLDFAST_SEND_ADMIN_TOKEN", value_parser = clap::builder::FalseyValueParser::new(), help_heading = "Connection")]
    pub send_admin_token: bool,
    /// File with the root key, as `holdfast setup` writes it. It signs if no admin token is set
    #[arg(
        long,
        env = "HOLDFAST_ROOT_KEY_FILE",
        value_parser = path_text_argument,
        value_name = "FILE",
        help_heading = "Connection"
    )]
    pub root_key_file: Option<String>,
}

#[derive(Args, Debug, Clone)]
pub struct RestArgs {
    #[command(flatten)]
    pub to: RestEndpointArgs,
    /// Trusted certificates, in PEM. Without it, those of the system are trusted
    #[arg(long, env = "AWS_CA_BUNDLE", value_name = "FILE", help_heading = "Connection")]
    pub ca_bundle: Option<PathBuf>,
}

/// Extends the advice for a missing connection setting by how to set all of them at once.
fn or_use_env(advice: &str) -> String {
    format!(
        "{advice}. Or set everything at once: on a node's machine with `eval \"$(holdfast env --data DIR)\"`, for `holdfast dev` with \
         its --env-file"
    )
}

impl S3Args {
    pub fn client(&self) -> Result<S3Client, Failure> {
        Ok(S3Client::new(&self.trusted_endpoints()?, self.credentials()?)?)
    }

    pub fn trusted_endpoints(&self) -> Result<Endpoints, Failure> {
        with_trust(self.endpoints()?, self.ca_bundle.as_deref())
    }

    fn endpoints(&self) -> Result<Vec<Url>, Failure> {
        if let Some(given) = parse_endpoints(self.endpoint.as_deref(), self.endpoints.as_deref()) {
            return given;
        }
        let variable = |name: &str| present(std::env::var(name).ok().as_deref()).map(str::to_owned);
        let of_aws = parse_endpoints(aws_endpoint(variable).as_deref(), None);
        if let Some(local_node) = LocalNode::in_environment() {
            if of_aws.is_some_and(|urls| !urls.is_ok_and(|urls| urls.iter().all(|url| local_node.serves(url)))) {
                static NOTED: Once = Once::new();
                NOTED.call_once(|| {
                    note("note: AWS_ENDPOINT_URL is ignored beside a node; name another store with --endpoint")
                });
            }
            return Ok(vec![local_node.s3()?]);
        }
        let what = match of_aws {
            Some(urls) if !names_rest_endpoint() => return urls,
            Some(_) => "no S3 endpoint is set; AWS_ENDPOINT_URL is ignored beside a REST endpoint",
            None => "no S3 endpoint is set",
        };
        Err(Failure::usage(
            what,
            or_use_env("add --endpoint URL, or set HOLDFAST_ENDPOINT"),
        ))
    }

    pub fn credentials(&self) -> Result<Credentials, Failure> {
        let secret = present(self.secret_key_from_file.as_deref()).or(present(self.secret_key.as_deref()));
        let no_key = || {
            Failure::usage(
                "no access key is set",
                or_use_env("set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY"),
            )
        };
        let (key_id, secret, session_token) = match (present(self.access_key.as_deref()), secret) {
            (Some(id), Some(secret)) => (id.to_owned(), secret.to_owned(), present(self.session_token.as_deref())),
            (None, None) => {
                let (id, secret) = LocalNode::in_environment().ok_or_else(no_key)?.root_key()?;
                (id, secret, None)
            }
            _ => return Err(no_key()),
        };
        Ok(Credentials {
            key_id,
            secret,
            session_token: session_token.map(str::to_owned),
            region: self.region.clone(),
        })
    }
}

impl RestUrlArgs {
    pub fn client(&self, s3: &S3Args) -> Result<RestClient, Failure> {
        let key = Authentication::AccessKey(s3.credentials()?);
        Ok(RestClient::new(&self.endpoints(s3)?, key)?)
    }

    /// Whether a flag or the environment names a REST endpoint.
    pub fn has_endpoint(&self) -> bool {
        parse_endpoints(self.rest_endpoint.as_deref(), self.rest_endpoints.as_deref()).is_some()
            || LocalNode::in_environment().is_some()
    }

    /// A REST client for routes that only operators may call. It signs with the admin token, if the environment has
    /// one.
    pub fn operator_client(&self, s3: &S3Args) -> Result<RestClient, Failure> {
        let variable = |name| present(std::env::var(name).ok().as_deref()).map(str::to_owned);
        let token = match (variable("HOLDFAST_ADMIN_TOKEN_FILE"), variable("HOLDFAST_ADMIN_TOKEN")) {
            (Some(path), _) => secret_file::read(&local_path(path)?)?,
            // On a node's machine, prefers its root key, which is current, because its environment may still hold a
            // replaced admin token.
            (None, Some(token)) if LocalNode::in_environment().is_none() => token,
            _ => return self.client(s3),
        };
        Ok(RestClient::new(
            &self.endpoints(s3)?,
            Authentication::AdminToken(token),
        )?)
    }

    /// A REST client without a timeout, for requests that take as long as a copy of an object.
    pub fn client_without_timeout(&self, s3: &S3Args) -> Result<RestClient, Failure> {
        let key = Authentication::AccessKey(s3.credentials()?);
        Ok(RestClient::without_timeout(&self.endpoints(s3)?, key)?)
    }

    fn endpoints(&self, s3: &S3Args) -> Result<Endpoints, Failure> {
        let urls = rest_endpoints(self.rest_endpoint.as_deref(), self.rest_endpoints.as_deref())?;
        with_trust(urls, s3.ca_bundle.as_deref())
    }
}

fn rest_endpoints(one: Option<&str>, many: Option<&str>) -> Result<Vec<Url>, Failure> {
    let local_node = || LocalNode::in_environment().map(|local_node| local_node.rest().map(|url| vec![url]));
    parse_endpoints(one, many).or_else(local_node).ok_or_else(|| {
        let advice = or_use_env("add --rest-endpoint URL, or set HOLDFAST_REST_ENDPOINT");
        Failure::usage("no REST endpoint is set", advice)
    })?
}

impl RestArgs {
    pub fn client(&self) -> Result<RestClient, Failure> {
        self.client_at(self.endpoints()?)
    }

    /// A REST client for commands that ordinary users may run, too. Without an admin token, it signs with the access
    /// key of the environment.
    pub fn client_or_key(&self) -> Result<RestClient, Failure> {
        let variable = |name| present(std::env::var(name).ok().as_deref()).map(str::to_owned);
        let (Err(_), Some(key_id)) = (self.authentication(), variable("AWS_ACCESS_KEY_ID")) else {
            return self.client();
        };
        let secret_path = variable("HOLDFAST_SECRET_KEY_FILE");
        let key = S3Args {
            endpoint: None,
            endpoints: None,
            access_key: Some(key_id),
            secret_key_from_file: secret_path
                .map(|path| secret_file::read(&local_path(path)?))
                .transpose()?,
            secret_key: variable("AWS_SECRET_ACCESS_KEY"),
            session_token: variable("AWS_SESSION_TOKEN"),
            // Signs for a fixed region, because the REST port accepts any.
            region: "us-east-1".to_owned(),
            ca_bundle: None,
        };
        let endpoints = with_trust(self.endpoints()?, self.ca_bundle.as_deref())?;
        Ok(RestClient::new(
            &endpoints,
            Authentication::AccessKey(key.credentials()?),
        )?)
    }

    pub fn client_at(&self, urls: Vec<Url>) -> Result<RestClient, Failure> {
        let endpoints = with_trust(urls, self.ca_bundle.as_deref())?;
        Ok(RestClient::new(&endpoints, self.authentication()?)?.on_warning(note_once))
    }

    /// A REST client without a timeout, for requests that take as long as a copy of an object.
    pub fn client_without_timeout(&self) -> Result<RestClient, Failure> {
        self.client_without_timeout_at(self.endpoints()?)
    }

    pub fn client_without_timeout_at(&self, urls: Vec<Url>) -> Result<RestClient, Failure> {
        let endpoints = with_trust(urls, self.ca_bundle.as_deref())?;
        Ok(RestClient::without_timeout(&endpoints, self.authentication()?)?.on_warning(note_once))
    }

    pub fn endpoints(&self) -> Result<Vec<Url>, Failure> {
        rest_endpoints(self.to.rest_endpoint.as_deref(), self.to.rest_endpoints.as_deref())
    }

    pub fn root_key_path(&self) -> Option<&Path> {
        present(self.to.root_key_file.as_deref()).map(Path::new)
    }

    /// A REST client that signs with the root key in this file, even if an admin token is set.
    pub fn client_with_root_key(&self, path: &Path) -> Result<RestClient, Failure> {
        let endpoints = with_trust(self.endpoints()?, self.ca_bundle.as_deref())?;
        Ok(RestClient::new(&endpoints, root_key(path)?)?)
    }

    fn authentication(&self) -> Result<Authentication, Failure> {
        let token = match (self.token(), self.root_key_path()) {
            (Err(_), Some(path)) => return root_key(path),
            (token, _) => token?,
        };
        Ok(if self.to.send_admin_token {
            Authentication::BearerToken(token)
        } else {
            Authentication::AdminToken(token)
        })
    }

    fn token(&self) -> Result<String, Failure> {
        // Prefers the local node's token file, which is current, because its environment may still hold a replaced
        // admin token.
        let is_local = parse_endpoints(self.to.rest_endpoint.as_deref(), self.to.rest_endpoints.as_deref()).is_none();
        if is_local
            && !has_token_flag()
            && let Some(Ok(token)) = LocalNode::in_environment().map(LocalNode::admin_token)
        {
            return Ok(token);
        }
        if let Some(token) =
            present(self.to.admin_token_from_file.as_deref()).or(present(self.to.admin_token.as_deref()))
        {
            return Ok(token.to_owned());
        }
        match LocalNode::in_environment() {
            Some(local_node) => local_node.admin_token(),
            None => Err(Failure::usage(
                "no admin token is set",
                "set HOLDFAST_ADMIN_TOKEN to the content of the file admin-token in any node's data directory, \
                 or ask the cluster's operator to run the command",
            )),
        }
    }
}

fn root_key(path: &Path) -> Result<Authentication, Failure> {
    let (id, secret) = root_key_file::read(path)?;
    Ok(Authentication::AccessKey(Credentials::new(id, secret)))
}

fn note_once(warning: &str) {
    static NOTED: Once = Once::new();
    NOTED.call_once(|| note(format_args!("note: {warning}")));
}

/// Chooses the certificates to trust for these URLs: only the given bundle or, without one, the system's and that of
/// the node on this machine.
pub fn with_trust(urls: Vec<Url>, bundle: Option<&Path>) -> Result<Endpoints, Failure> {
    let endpoints = Endpoints::new(urls);
    if !endpoints.uses_tls() {
        return Ok(endpoints);
    }
    let local_node = LocalNode::in_environment();
    // Trusts the local node's own certificate only if all URLs are that node's own ports.
    let addressed = local_node.filter(|node| endpoints.urls().iter().all(|url| node.serves(url)));
    let hosts = addressed.map(LocalNode::hosts).unwrap_or_default();
    let trusted = if let Some(path) = bundle.filter(|path| !path.as_os_str().is_empty()) {
        TrustedAuthorities::Only(ca_bundle::read(path)?.served_by(hosts))
    } else if let Some(path) = local_node.and_then(LocalNode::ca_bundle) {
        TrustedAuthorities::SystemAnd(ca_bundle::read(&path)?.served_by(hosts))
    } else if let Some(path) = addressed.and_then(LocalNode::readable_certificate) {
        TrustedAuthorities::SystemAnd(ca_bundle::read(path)?.leaf_only().served_by(hosts))
    } else {
        TrustedAuthorities::System
    };
    Ok(endpoints.trusting(trusted))
}

/// Treats an empty variable as not set, since `AWS_REGION= holdfast …` is how a shell unsets a
/// variable for one command.
fn present(text: Option<&str>) -> Option<&str> {
    text.map(str::trim).filter(|text| !text.is_empty())
}

/// Parses the flag for one endpoint or, failing that, the flag for several. Returns `None` if neither is set.
pub fn parse_endpoints(one: Option<&str>, many: Option<&str>) -> Option<Result<Vec<Url>, Failure>> {
    let parsed = Endpoints::parse(present(one).or(present(many))?);
    Some(parsed.map(|endpoints| endpoints.urls().to_vec()).map_err(Failure::from))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn urls(one: Option<&str>, many: Option<&str>) -> Vec<String> {
        parse_endpoints(one, many)
            .expect("given")
            .expect("valid")
            .iter()
            .map(Url::to_string)
            .collect()
    }

    #[test]
    fn one_endpoint_goes_before_many() {
        assert_eq!(urls(Some("http://a:1"), Some("http://b:2")), ["http://a:1/"]);
        assert_eq!(
            urls(Some(""), Some("http://b:2, https://[::1]:3,")),
            ["http://b:2/", "https://[::1]:3/"]
        );
        assert!(parse_endpoints(None, Some(" ")).is_none());
    }

    #[test]
    fn plain_http_needs_no_certificates() {
        let endpoints = parse_endpoints(Some("http://127.0.0.1:1"), None)
            .expect("given")
            .expect("valid");
        let endpoints = with_trust(endpoints, Some(Path::new("/nonexistent")));
        assert!(endpoints.is_ok_and(|endpoints| endpoints.http().is_ok()));
    }
}
