//! The routes for the audit log.

use reqwest::Method;

use crate::error::Error;
use crate::rest::{Call, RestAnswer, RestClient};
use crate::types::audit::{AuditOptions, AuditPageJson, AuditSearch, AuditStatus};

impl RestClient {
    pub async fn audit_status(&self) -> Result<RestAnswer<AuditStatus>, Error> {
        self.ask(Call::new(Method::GET, &["audit"])).await
    }

    /// Turns the audit log on, or replaces all its options.
    pub async fn enable_audit(&self, options: &AuditOptions) -> Result<RestAnswer<AuditStatus>, Error> {
        self.ask(Call::new(Method::PUT, &["audit"]).json(options)).await
    }

    pub async fn disable_audit(&self) -> Result<RestAnswer<AuditStatus>, Error> {
        self.ask(Call::new(Method::DELETE, &["audit"])).await
    }

    /// Searches the audit log, and returns a page of records, newest first. The page's `next` is the `until` of the
    /// following page.
    pub async fn search_audit(&self, search: &AuditSearch) -> Result<RestAnswer<AuditPageJson>, Error> {
        let refused = search.refused.map(|refused| refused.to_string());
        let limit = search.limit.map(|limit| limit.to_string());
        let all = [
            ("bucket", &search.bucket),
            ("key", &search.key),
            ("prefix", &search.prefix),
            ("who", &search.who),
            ("operation", &search.operation),
            ("refused", &refused),
            ("since", &search.since),
            ("until", &search.until),
            ("limit", &limit),
        ];
        let query = Vec::from_iter(
            all.into_iter()
                .filter_map(|(name, value)| Some((name, value.as_deref()?))),
        );
        self.ask(Call::new(Method::GET, &["audit", "records"]).query(&query))
            .await
    }
}
