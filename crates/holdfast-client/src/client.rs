//! The entry point: all clients for one cluster, set up from the environment.

use std::path::Path;
use std::sync::Arc;

use crate::connection::{CaBundle, Credentials, DEFAULT_REGION, Endpoints, TrustedAuthorities, aws_endpoint};
use crate::error::{Error, ErrorKind};
use crate::rest::{Authentication, RestClient};
use crate::s3::S3Client;
use crate::transfer::TransferClient;

/// The most concurrent requests of all transfers together. Each request needs 4 to 8 MiB of memory.
const PARALLEL: usize = 4;

/// The clients for one cluster. Creating them sends no request.
pub struct Client {
    pub s3: Arc<S3Client>,
    pub transfers: TransferClient,
    pub rest: RestClient,
}

impl Client {
    /// Creates clients that sign all requests with one access key. Administration needs the root key.
    pub fn new(s3: &Endpoints, rest: &Endpoints, credentials: Credentials) -> Result<Self, Error> {
        let s3 = Arc::new(S3Client::new(s3, credentials.clone())?);
        Ok(Self {
            transfers: TransferClient::new(Arc::clone(&s3), PARALLEL).with_direct(rest, credentials.clone())?,
            rest: RestClient::new(rest, Authentication::AccessKey(credentials))?,
            s3,
        })
    }

    /// Reads the variables that `holdfast env` and `holdfast dev --env-file` write:
    ///
    /// | variable | meaning |
    /// |---|---|
    /// | `HOLDFAST_ENDPOINT`, else `HOLDFAST_S3_ENDPOINTS`, `AWS_ENDPOINT_URL_S3` or `AWS_ENDPOINT_URL` | S3 endpoints, separated by commas. AWS's count only without a REST endpoint |
    /// | `HOLDFAST_REST_ENDPOINT`, else `HOLDFAST_REST_ENDPOINTS` | REST endpoints. Without them, only calls of `rest` fail |
    /// | `AWS_ACCESS_KEY_ID`, `AWS_SECRET_ACCESS_KEY` | the access key |
    /// | `AWS_SESSION_TOKEN`, `AWS_REGION`, `AWS_CA_BUNDLE` | optional, as for the aws cli |
    /// | `HOLDFAST_ADMIN_TOKEN` | optional: `rest` signs with it instead of the access key |
    pub fn from_env() -> Result<Self, Error> {
        Self::from_variables(|name| std::env::var(name).ok())
    }

    /// Like [`Client::from_env`], with variables from another source.
    pub fn from_variables(variable: impl Fn(&str) -> Option<String>) -> Result<Self, Error> {
        // An empty environment variable counts as not set.
        let get = |name: &str| Some(variable(name)?.trim().to_owned()).filter(|value| !value.is_empty());
        let (Some(key_id), Some(secret)) = (get("AWS_ACCESS_KEY_ID"), get("AWS_SECRET_ACCESS_KEY")) else {
            return Err(Error::usage(
                "no access key is set",
                "set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY",
            ));
        };
        let credentials = Credentials {
            key_id,
            secret,
            session_token: get("AWS_SESSION_TOKEN"),
            region: get("AWS_REGION").unwrap_or_else(|| DEFAULT_REGION.to_owned()),
        };
        let endpoints = |list: Option<String>| -> Result<Endpoints, Error> {
            let endpoints = Endpoints::parse(&list.unwrap_or_default())?;
            match get("AWS_CA_BUNDLE").filter(|_| endpoints.uses_tls()) {
                Some(path) => Ok(endpoints.trusting(TrustedAuthorities::Only(read_bundle(Path::new(&path))?))),
                None => Ok(endpoints),
            }
        };
        let rest = endpoints(get("HOLDFAST_REST_ENDPOINT").or_else(|| get("HOLDFAST_REST_ENDPOINTS")))?;
        let s3 = get("HOLDFAST_ENDPOINT").or_else(|| get("HOLDFAST_S3_ENDPOINTS"));
        // Ignores AWS's endpoint variables if a REST endpoint is set, because they may name another store.
        let s3 = s3.or_else(|| aws_endpoint(get).filter(|_| rest.urls().is_empty()));
        let mut client = Self::new(&endpoints(s3)?, &rest, credentials)?;
        if let Some(token) = get("HOLDFAST_ADMIN_TOKEN") {
            client.rest = RestClient::new(&rest, Authentication::AdminToken(token))?;
        }
        Ok(client)
    }
}

fn read_bundle(path: &Path) -> Result<CaBundle, Error> {
    let pem = std::fs::read(path).map_err(|error| {
        Error::io(format!("the CA bundle {} cannot be read", path.display()), &error).kind(ErrorKind::Usage)
    })?;
    CaBundle::from_pem(&pem, path)
}
