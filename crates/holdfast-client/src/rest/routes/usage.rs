//! The routes for the load of the cluster and for its space.

use reqwest::Method;

use crate::error::Error;
use crate::rest::{Call, RestAnswer, RestClient};
use crate::types::usage::{Overview, TopLoad};

impl RestClient {
    /// The current load by bucket, access key, operation and object. The first call takes two seconds to measure it.
    pub async fn top(&self) -> Result<RestAnswer<TopLoad>, Error> {
        self.ask(Call::new(Method::GET, &["top"])).await
    }

    /// What the cluster stores, how much more fits, and its load in the last day.
    pub async fn overview(&self) -> Result<RestAnswer<Overview>, Error> {
        self.ask(Call::new(Method::GET, &["overview"])).await
    }
}
