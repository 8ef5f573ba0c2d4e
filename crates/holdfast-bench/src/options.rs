//! The command line. Its defaults make the published table.

use clap::Parser;
use std::path::PathBuf;

#[derive(Debug, Clone, Parser)]
#[command(
    name = "holdfast-bench",
    about = "Measure an S3 endpoint: rates, latencies, and the resources that its servers use"
)]
pub struct BenchOptions {
    /// An endpoint such as http://127.0.0.1:9000. With several, the clients are spread over them
    #[arg(long = "endpoint", required = true, value_name = "URL")]
    pub endpoints: Vec<String>,
    #[arg(long, env = "AWS_ACCESS_KEY_ID", hide_env_values = true)]
    pub access_key: String,
    #[arg(long, env = "AWS_SECRET_ACCESS_KEY", hide_env_values = true)]
    pub secret_key: String,
    #[arg(long, env = "AWS_REGION", default_value = "us-east-1")]
    pub region: String,
    /// Process ids of the servers, to report their CPU time, memory and disk writes
    #[arg(long, value_delimiter = ',')]
    pub pids: Vec<u32>,
    #[arg(long, default_value = "holdfast-bench")]
    pub bucket: String,
    /// Spread the small objects over this many buckets, which the step `create-buckets` creates
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u64).range(1..))]
    pub buckets: u64,
    /// Small objects to load before the measurements
    #[arg(long, default_value_t = 1_000_000)]
    pub keys: u64,
    /// Keys that `load` and `get-once` skip, because an earlier run has done them
    #[arg(long, default_value_t = 0)]
    pub skip_keys: u64,
    /// Runs with the same seed request the same keys
    #[arg(long, default_value_t = 0)]
    pub seed: u32,
    /// Bytes of a small object, also in the steps that are named after 4 KiB
    #[arg(long, default_value_t = 4_096)]
    pub small_bytes: usize,
    /// Sign requests without the hash of their bodies, as clients do over TLS
    #[arg(long)]
    pub unsigned_payload: bool,
    /// End each step after this many operations
    #[arg(long)]
    pub operations: Option<u64>,
    /// Seconds for each step
    #[arg(long, default_value_t = 60)]
    pub seconds: u64,
    /// MiB that a step with large bodies may write
    #[arg(long, default_value_t = 2_048)]
    pub large_mib_max: u64,
    /// Seconds between the load and the measurement of the idle servers, which takes a minute; 0
    /// leaves it out
    #[arg(long, default_value_t = 60)]
    pub idle_after: u64,
    /// Few keys and few seconds: shows that everything works, but the figures mean little
    #[arg(long)]
    pub quick: bool,
    /// Run only this step; may be repeated. `load` loads the keys
    #[arg(long = "step", value_name = "NAME")]
    pub steps: Vec<String>,
    /// Clients of every step, instead of the step's own number
    #[arg(long)]
    pub clients: Option<std::num::NonZeroUsize>,
    /// Also write the results to FILE as JSON
    #[arg(long, value_name = "FILE")]
    pub json: Option<PathBuf>,
}

impl BenchOptions {
    /// Applies `--quick`.
    pub fn effective(mut self) -> Self {
        if self.quick {
            self.keys = self.keys.min(2_000);
            self.seconds = self.seconds.min(3);
            self.large_mib_max = self.large_mib_max.min(256);
            self.idle_after = self.idle_after.min(5);
        }
        self
    }

    pub fn wants(&self, step: &str) -> bool {
        self.steps.is_empty() || self.steps.iter().any(|name| name == step)
    }
}
