//! Keys that the user names as BUCKET/KEY: those to leave out, and those that the source's listings hide.

use std::collections::BTreeMap;
use std::path::Path;

use holdfast_client::rest::RestClient;
use holdfast_client::types::imports::ImportKeys;
use holdfast_s3::model::addresses::path_in;
use holdfast_terminal::failure::{Changes, Exit, Failure};
use holdfast_terminal::print::{escape_control, note};
use holdfast_terminal::wording::amount;
use holdfast_text::text_file;

/// The size limit of the file of `--also`: about a million keys. A wrong path must not fill the memory.
const FILE_BYTES_MAX: u64 = 64 << 20;
/// The most keys that the REST route for importing named keys accepts in one request.
const BATCH_KEYS_MAX: usize = 1_000;

#[derive(Default, Debug)]
pub struct NamedKeys(BTreeMap<String, Vec<String>>);

impl NamedKeys {
    /// Parses BUCKET/KEY names without trimming, as keys may begin or end with a space. `origin` names the flag.
    pub fn parse<'a>(names: impl Iterator<Item = &'a str>, buckets: &[String], origin: &str) -> Result<Self, Failure> {
        let mut keys = Self::default();
        for name in names.filter(|name| !name.trim().is_empty()) {
            let path = path_in(name).unwrap_or(name);
            let Some((bucket, key)) = path.split_once('/').filter(|(_, key)| !key.is_empty()) else {
                return Err(Failure::usage(
                    format!("{origin}: `{name:.200}` names no key"),
                    "write BUCKET/KEY",
                ));
            };
            if !buckets.iter().any(|known| known == bucket) {
                return Err(Failure::usage(
                    format!("{origin}: {bucket:.200} is not among the buckets that this command imports"),
                    "write BUCKET/KEY, without the name of the remote",
                ));
            }
            keys.0.entry(bucket.to_owned()).or_default().push(key.to_owned());
        }
        Ok(keys)
    }

    /// Reads the file of `--also`.
    pub fn read(path: Option<&Path>, buckets: &[String]) -> Result<Self, Failure> {
        let Some(path) = path else { return Ok(Self::default()) };
        let text = text_file::read(path, FILE_BYTES_MAX)
            .map_err(|error| Failure::io(format!("{} cannot be read", path.display()), &error).exit(Exit::Usage))?;
        Self::parse(text.lines(), buckets, &path.display().to_string())
    }

    pub fn of(&self, bucket: &str) -> &[String] {
        self.0.get(bucket).map_or(&[], Vec::as_slice)
    }

    /// Has the cluster copy the named keys of these buckets from the source. `rest` must have no timeout.
    pub async fn copy(&self, rest: &RestClient, buckets: &[String]) -> Result<(), Failure> {
        let mut failed = 0;
        for bucket in buckets {
            for keys in self.of(bucket).chunks(BATCH_KEYS_MAX) {
                let answer = rest.import_keys(bucket, &ImportKeys { keys: keys.to_vec() }).await?;
                for problem in &answer.problems {
                    note(escape_control(&format!("{bucket}/{}: {}", problem.key, problem.reason)));
                    failed += 1;
                }
            }
        }
        if failed == 0 {
            return Ok(());
        }
        let failure = Failure::new(
            format!("{} of --also cannot be copied", amount(failed, "key")),
            "correct or remove their lines, and run the command again",
        );
        Err(failure.changes(Changes::Partial(
            "the other keys were copied, and the import goes on".to_owned(),
        )))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_are_grouped_by_bucket_and_kept_as_written() {
        let parse = |text: &str| NamedKeys::parse(text.lines(), &["photos".to_owned()], "--also");
        let keys = parse("photos/a/b\r\n\nhf://photos/ c \n").expect("valid");
        assert_eq!(keys.of("photos"), ["a/b", " c "]);
        for wrong in ["photos", "photos/", "old/photos/a"] {
            assert_eq!(parse(wrong).expect_err(wrong).exit, Exit::Usage);
        }
    }
}
