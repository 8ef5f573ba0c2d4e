//! Detects a bucket in a host name that is under no base domain (decision 33).
//!
//! Most SDKs send `PUT /backups/f` to `photos.s3.example.org` for the key `backups/f` of the bucket `photos`. Read in
//! path style, that request writes into the bucket `backups`. But clients also reach nodes by names that no
//! configuration lists, and one request does not always show which is meant.
//!
//! **Invariant**: a guess can only refuse a request. It never chooses the bucket, or a team could capture the requests
//! of all others by naming a bucket like the server.

use std::net::Ipv4Addr;

use http::Method;
use http::header::CONTENT_TYPE;
use http::request::Parts;

use crate::error::ErrorCode::{InvalidBucketName, InvalidRequest, MalformedXML, NoSuchBucket, SignatureDoesNotMatch};
use crate::error::{S3Error, S3Result};
use crate::model::names::check_bucket_name;
use crate::request::parameters::defines_parameter;
use crate::request::{S3Endpoint, S3Head, host};

/// Words by which people name object stores and their machines, and hardly ever buckets.
const SERVER_WORDS: [&str; 7] = ["s3", "minio", "holdfast", "storage", "gateway", "node", "api"];
/// Words that, as a label below `localhost`, name a server as often as a bucket.
const AMBIGUOUS_WORDS: [&str; 5] = ["store", "objectstore", "objects", "files", "cdn"];
/// Top-level domains in which a name of two labels, such as `nas.lan`, is a machine.
const PRIVATE_DOMAINS: [&str; 6] = ["localhost", "local", "internal", "lan", "home", "test"];
/// The most leading labels of a host name that are tried as a bucket's name, which may have dots. Each further
/// candidate could cost a lookup.
const BUCKET_LABELS_MAX: usize = 4;

/// A host name that may begin with a bucket.
pub struct UnlistedHost<'a> {
    name: String,
    own_names: &'a [String],
}

/// One way to split a host name into a bucket and the name of the server.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct HostReading<'a> {
    pub bucket: &'a str,
    pub domain: &'a str,
    pub likelihood: Likelihood,
}

/// How strongly the host name alone suggests that a bucket is meant.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Likelihood {
    /// The host name probably has no bucket, as in `storage.example.org`. Only the shape of the request can show that
    /// one is meant.
    Unlikely,
    /// The host name may begin with a bucket, as in `photos.s3.example.org`. A bucket is meant if the client has one of
    /// that name.
    Plausible,
    /// The host name probably begins with a bucket, as in `photos.localhost`. A bucket is meant if anybody has one of
    /// that name.
    Presumed,
}

impl<'a> UnlistedHost<'a> {
    /// The request's host name, if it may begin with a bucket under no base domain. Returns `None` if the host is
    /// unambiguous. `own_names` are this server's names, in lower case.
    pub fn of(head: &Parts, endpoint: &S3Endpoint, own_names: &'a [String]) -> Option<Self> {
        let host = host(head);
        let name = without_port(&host);
        if !name.contains('.') || name.parse::<Ipv4Addr>().is_ok() {
            return None;
        }
        let name = name.to_ascii_lowercase();
        let is_under = |domain: &String| {
            let before = name.strip_suffix(without_port(domain));
            before.is_some_and(|before| before.is_empty() || before.ends_with('.'))
        };
        let is_kubernetes_service = name.split('.').nth(2) == Some("svc");
        let is_listed = own_names.contains(&name) || endpoint.base_domains.iter().any(is_under);
        (!is_listed && !is_kubernetes_service).then_some(Self { name, own_names })
    }

    pub fn readings(&self) -> impl Iterator<Item = HostReading<'_>> {
        let dots = self.name.match_indices('.').take(BUCKET_LABELS_MAX);
        dots.filter_map(|(at, _)| {
            let (bucket, domain) = (&self.name[..at], &self.name[at + 1..]);
            let likelihood = self.likelihood(bucket, domain);
            let counts = likelihood > Likelihood::Unlikely || !bucket.contains('.');
            (counts && bucket.len() >= 3 && check_bucket_name(bucket).is_ok()).then_some(HostReading {
                bucket,
                domain,
                likelihood,
            })
        })
    }

    fn likelihood(&self, bucket: &str, domain: &str) -> Likelihood {
        let (is_own, server) = (self.own_names.iter().any(|own| own == domain), first_label(domain));
        let is_plausible = if is_machine_name(first_label(bucket)) {
            // `storage.s3.example.org` may be a bucket, while `node1.s3.example.org` is a machine.
            (is_own || server == "s3") && domain != "localhost" && !bucket.ends_with(|c: char| c.is_ascii_digit())
        } else if domain == "localhost" && !bucket.contains('.') && !may_name_a_server(bucket) {
            return Likelihood::Presumed;
        } else {
            let labels = domain.split('.').count() - usize::from(has_two_label_suffix(domain));
            let is_private = domain
                .rsplit('.')
                .next()
                .is_some_and(|top| PRIVATE_DOMAINS.contains(&top));
            is_own || domain == "localhost" || names_a_server(server) || labels > 2 || (labels == 2 && is_private)
        };
        if is_plausible {
            Likelihood::Plausible
        } else {
            Likelihood::Unlikely
        }
    }

    /// Refuses a request that makes sense only if its host names a bucket, whether or not that exists.
    pub fn check_shape(&self, request: &S3Head) -> S3Result<()> {
        if !lacks_bucket(request) {
            return Ok(());
        }
        self.best_reading().map_or(Ok(()), |reading| Err(reading.refusal()))
    }

    /// Adds advice to an error that a bucket in the host name would cause.
    #[must_use]
    pub fn explain(&self, mut error: S3Error) -> S3Error {
        let is_typical = matches!(
            error.code,
            NoSuchBucket | InvalidBucketName | MalformedXML | SignatureDoesNotMatch
        );
        let reading = self.best_reading();
        if let Some(HostReading { bucket, domain, .. }) =
            reading.filter(|reading| is_typical && !names_a_server(reading.bucket))
        {
            error.message += &format!(
                " If {bucket} in the host name is a bucket, set the client to path style, or start the server with \
                 --base-domain {domain}"
            );
        }
        error
    }

    fn best_reading(&self) -> Option<HostReading<'_>> {
        self.readings()
            .min_by_key(|reading| std::cmp::Reverse(reading.likelihood))
    }
}

impl HostReading<'_> {
    #[must_use]
    pub fn refusal(&self) -> S3Error {
        let Self { bucket, domain, .. } = self;
        InvalidRequest.because(format!(
            "The host name seems to begin with the bucket {bucket}, but this server reads the bucket from the path; \
             nothing was changed. Set the client to path style, or start the server with --base-domain {domain}. If \
             the whole name is the server's, start it with --base-domain {bucket}.{domain}"
        ))
    }
}

/// Whether the request is about a bucket or an object, and its path is too short to name it.
fn lacks_bucket(request: &S3Head) -> bool {
    let S3Head { head, query, .. } = request;
    if !request.bucket.is_empty() {
        // Detects an object operation without a key by `x-id`, the query parameter in which the SDKs for Go and
        // JavaScript name their operation.
        return request.key.is_empty() && query.get("x-id").is_some_and(|name| name.ends_with("Object"));
    }
    let count = |names: [&str; 3]| names.iter().filter(|name| query.get(name).is_some()).count();
    match head.method {
        Method::PUT | Method::DELETE => true,
        Method::POST => {
            let kind = request.header(CONTENT_TYPE).unwrap_or_default();
            query.get("delete").is_some() || kind.to_ascii_lowercase().starts_with("multipart/form-data")
        }
        // One listing parameter alone does not imply a bucket: ListBuckets has a prefix, too, and some clients send it
        // a delimiter.
        Method::GET => {
            let is_of_bucket = |(name, _): (&str, &str)| defines_parameter(name) && !is_of_list_buckets(name);
            query.iter().any(is_of_bucket) || count(["prefix", "delimiter", "max-keys"]) > 1
        }
        _ => head.method == Method::HEAD,
    }
}

fn is_of_list_buckets(parameter: &str) -> bool {
    matches!(
        parameter,
        "prefix"
            | "delimiter"
            | "max-keys"
            | "max-buckets"
            | "max-directory-buckets"
            | "continuation-token"
            | "bucket-region"
    )
}

fn without_port(host: &str) -> &str {
    host.split(':').next().unwrap_or_default().trim_matches('.')
}

fn first_label(name: &str) -> &str {
    name.split('.').next().unwrap_or_default()
}

/// Whether a domain ends in a public suffix of two labels, like `example.co.uk`, which is as bare a domain as
/// `example.org`.
fn has_two_label_suffix(domain: &str) -> bool {
    let mut labels = domain.rsplit('.');
    labels.next().is_some_and(|top| top.len() == 2)
        && matches!(labels.next(), Some("co" | "com" | "org" | "net" | "ac"))
}

/// Whether a DNS label is a server word with at most a number, like `minio`, `node1` and `holdfast-0`. False for
/// `api-logs`, which may well be a bucket.
fn is_machine_name(label: &str) -> bool {
    let mut endings = SERVER_WORDS.into_iter().filter_map(|word| label.strip_prefix(word));
    endings.any(|ending| ending.chars().all(|c| c == '-' || c.is_ascii_digit()))
}

/// Whether any word of a DNS label may name a server, as in `shop-minio`, `s3-eu` and `store`.
fn may_name_a_server(label: &str) -> bool {
    label
        .split('-')
        .any(|word| names_a_server(word) || AMBIGUOUS_WORDS.contains(&word))
}

/// Whether a DNS label begins with a server word, like `minio`, `node1`, `holdfast-0` and `s3-eu`. False for
/// `photo-storage`.
fn names_a_server(label: &str) -> bool {
    let word = label.split('-').next().unwrap_or_default();
    let unnumbered = word.trim_end_matches(|c: char| c.is_ascii_digit());
    SERVER_WORDS.contains(&word) || SERVER_WORDS.contains(&unnumbered)
}
