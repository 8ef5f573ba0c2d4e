//! The conditions of `cp`. The cluster compares them when the object is written, after its last byte.

use clap::Args;

#[derive(Args, Debug, Default)]
pub struct ConditionArgs {
    /// Write only if the object in the cluster has this ETag, which `holdfast stat` shows
    #[arg(long, value_name = "ETAG", conflicts_with = "recursive")]
    pub if_match: Option<String>,
    /// With '*': write only if the cluster has no object with this key
    #[arg(long, value_name = "ETAG", conflicts_with = "recursive")]
    pub if_none_match: Option<String>,
}

impl ConditionArgs {
    pub fn headers(&self) -> Vec<(&'static str, String)> {
        let headers = [("if-match", &self.if_match), ("if-none-match", &self.if_none_match)];
        headers
            .into_iter()
            .filter_map(|(name, value)| Some((name, value.clone()?)))
            .collect()
    }
}
