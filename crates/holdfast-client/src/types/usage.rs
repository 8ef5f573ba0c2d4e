//! The load of a cluster, what it stores, and how much more fits.

use serde::{Deserialize, Serialize};

use super::cluster::NodeJson;
use super::status::Success;

/// The load of the last two seconds. Each list has the heaviest entries first
#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct TopLoad {
    pub status: Success,
    /// The node or gateway asked
    pub node: NodeJson,
    /// True: only the requests of this gateway. False: those of all nodes, and of no gateway
    pub gateway: bool,
    /// Members whose requests are missing, because they are down, did not answer, or run an older release
    pub silent: Vec<NodeJson>,
    /// The load of all requests that name a bucket. This entry's name is empty
    pub total: LoadRates,
    pub buckets: Vec<LoadRates>,
    /// By access key
    pub keys: Vec<LoadRates>,
    pub operations: Vec<LoadRates>,
    /// The load by object, named `BUCKET/KEY`. A long name is cut in the middle
    pub objects: Vec<LoadRates>,
}

/// The load of one bucket, access key, operation or object
#[derive(Clone, Default, Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct LoadRates {
    pub name: String,
    /// The name that an access key was given. Only operators get it
    pub label: Option<String>,
    pub requests_per_s: f64,
    /// Requests answered with a 4xx status
    pub refused_per_s: f64,
    /// Requests answered with a 5xx status
    pub failed_per_s: f64,
    pub bytes_in_per_s: f64,
    pub bytes_out_per_s: f64,
    /// Mean time until the answer was sent completely. Null if no request has ended
    pub mean_ms: Option<f64>,
    pub max_ms: Option<f64>,
}

/// What the cluster stores, how much more fits, and its load in the last day
#[derive(Clone, Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct Overview {
    pub status: Success,
    /// The node or gateway asked
    pub node: NodeJson,
    pub stored: StoredTotal,
    /// Null on a gateway, and if no disk is known
    pub room: Option<RoomLeft>,
    pub forecast: RoomForecast,
    /// The ten largest buckets
    pub largest: Vec<BucketSize>,
    /// The ten busiest buckets of the last day
    pub busiest: Vec<BucketLoad>,
    /// The requests of the last day. Null if the usage history cannot be read
    pub last_day: Option<LoadSeries>,
    /// The stored bytes of up to six weeks, the oldest first
    pub stored_history: Vec<StoredSample>,
    /// What is missing in these figures, and why
    pub warnings: Vec<String>,
}

/// The objects of all buckets. Their copies are not counted
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct StoredTotal {
    pub bytes: u64,
    pub objects: u64,
    pub buckets: u64,
    /// Buckets that are missing in `bytes` and `objects`, because they could not be counted in time
    pub buckets_uncounted: u64,
}

/// An estimate of how much more the cluster can store
#[derive(Clone, Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct RoomLeft {
    /// Bytes of objects that fit until the first disk refuses data
    pub bytes: u64,
    /// The most copies that any bucket has. The estimate assumes them for each object, unless a bucket is coded
    pub copies: u64,
    /// The members on the file system that fills first
    pub limited_by: Vec<NodeJson>,
    /// The estimate of the free capacity, in a sentence
    pub message: String,
}

/// How long the free capacity lasts
#[derive(Clone, Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct RoomForecast {
    /// Growth in the last week. Negative: shrinking. Null with less than a day of history
    pub bytes_per_day: Option<i64>,
    /// Days until the cluster is full. Null without growth, or if the growth or the free capacity is unknown
    pub days_left: Option<f64>,
    /// The forecast of when the cluster is full, in a sentence
    pub message: String,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct BucketSize {
    pub name: String,
    /// The code that it has or converts to, such as `4+2`. Absent for copies, and if a gateway was asked
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub erasure: Option<String>,
    pub bytes: u64,
    pub objects: u64,
}

/// The requests of a bucket in the last day
#[derive(Clone, Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct BucketLoad {
    pub name: String,
    pub requests: u64,
    /// Requests answered with a 4xx status
    pub refused: u64,
    /// Requests answered with a 5xx status
    pub failed: u64,
    pub bytes_in: u64,
    pub bytes_out: u64,
}

/// The requests of all nodes and gateways. Each list has a sum for each step, and the last step is the current one
#[derive(Clone, Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct LoadSeries {
    /// When the first interval of the time series began
    #[cfg_attr(feature = "openapi", schema(format = DateTime))]
    pub begins: String,
    pub step_ms: u64,
    pub requests: Vec<u64>,
    /// Requests answered with a 4xx status
    pub refused: Vec<u64>,
    /// Requests answered with a 5xx status
    pub failed: Vec<u64>,
    pub bytes_in: Vec<u64>,
    pub bytes_out: Vec<u64>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct StoredSample {
    #[cfg_attr(feature = "openapi", schema(format = DateTime))]
    pub at: String,
    pub bytes: u64,
}
