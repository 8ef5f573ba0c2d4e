//! The host names under which the S3 port serves websites instead of S3.
//!
//! Websites have no port of their own, because every deployment would have to open it. A gateway with `--website-host
//! '*'` serves as such a port.
//!
//! **Invariant**: only the operator's settings make a host name a website's. Otherwise a team could name a bucket like
//! the S3 endpoint, and answer the requests of all other teams.

use http::Uri;
use http::request::Parts;

use crate::request::host;

/// The domains and host names under which websites are served, all in lower case.
#[derive(Clone, Default, PartialEq, Eq, Debug)]
pub struct WebsiteHosts {
    /// The domains under which `bucket.domain` is the website of that bucket.
    pub domains: Vec<String>,
    /// The host names that are each the website of the bucket with the same name. `*` stands for every host.
    pub names: Vec<String>,
}

impl WebsiteHosts {
    /// The bucket whose website a request is for. For a request to S3 this allocates nothing.
    pub fn bucket_of(&self, head: &Parts) -> Option<String> {
        let host = host(head);
        let host = match host.rsplit_once(':') {
            Some((name, port)) if port.parse::<u16>().is_ok() => name,
            _ => &host,
        };
        let host = host.trim_end_matches('.');
        let below = self.domains.iter().filter_map(|domain| {
            let (bucket, end) = host.split_at_checked(host.len().checked_sub(domain.len())?)?;
            bucket.strip_suffix('.').filter(|_| end.eq_ignore_ascii_case(domain))
        });
        let bucket = self
            .lists(host)
            .then_some(host)
            .or_else(|| below.min_by_key(|bucket| bucket.len()));
        bucket
            .or_else(|| self.lists("*").then_some(host))
            .map(str::to_ascii_lowercase)
    }

    /// The address of a bucket's website, with the scheme and the port of the S3 endpoint.
    pub fn url(&self, bucket: &str, s3_url: &str) -> Option<String> {
        let s3: Uri = s3_url.parse().ok()?;
        let host = if self.lists(bucket) {
            bucket.to_owned()
        } else {
            format!("{bucket}.{}", self.domains.first()?)
        };
        let port = s3.port().map(|port| format!(":{port}")).unwrap_or_default();
        Some(format!("{}://{host}{port}/", s3.scheme()?))
    }

    fn lists(&self, host: &str) -> bool {
        self.names.iter().any(|name| name.eq_ignore_ascii_case(host))
    }
}
