//! Destroys versions for good, for `rm --all-versions` and `rb --all-versions`.
//!
//! A locked version does not stop the work: it stays, and is counted.

use futures_util::{StreamExt, stream};
use holdfast_client::HfUri;
use holdfast_client::rest::{KeySelection, RestClient};
use holdfast_terminal::confirm::confirm;
use holdfast_terminal::failure::{Changes, Exit, Failure};

use crate::commands::versions::selection::{VersionPages, counted, uri_of};

/// The number of concurrent requests, which is high enough that the nodes can batch their disk syncs.
const PARALLEL: usize = 32;

pub struct Purge {
    rest: RestClient,
    bypasses_governance: bool,
    /// The number of versions and delete markers removed so far.
    removed: u64,
    locked: u64,
}

impl Purge {
    /// Begins a purge of versions, and asks first unless `is_confirmed`. `what` names the objects in the prompt.
    pub fn begin(rest: RestClient, what: &str, is_confirmed: bool, bypasses_governance: bool) -> Result<Self, Failure> {
        if !is_confirmed {
            confirm(
                &format!("this destroys all versions of {what}, and nothing can bring them back"),
                "`holdfast rm` without --all-versions deletes objects and keeps their versions",
            )?;
        }
        Ok(Self {
            rest,
            bypasses_governance,
            removed: 0,
            locked: 0,
        })
    }

    pub const fn rest(&self) -> &RestClient {
        &self.rest
    }

    /// Removes the versions and markers of these keys. Calls `on_removed` for each.
    pub async fn remove(
        &mut self,
        bucket: &str,
        keys: KeySelection<'_>,
        mut on_removed: impl FnMut(&HfUri) -> Result<(), Failure>,
    ) -> Result<(), Failure> {
        let (rest, bypasses) = (&self.rest, self.bypasses_governance);
        // Markers are removed last, and stay on a key with a locked version, because its deleted object would reappear.
        for takes_markers in [false, true] {
            let mut pages = VersionPages::new(rest, bucket, keys);
            while let Some(page) = pages.next().await.map_err(|failure| partly(failure, self.removed))? {
                let is_last_key_open = page.next_version.is_some() && self.locked > 0;
                let open_key = page.next.as_ref().filter(|_| is_last_key_open);
                let by_key = page.versions.chunk_by(|one, other| one.key == other.key);
                let by_key = by_key.filter(|all| {
                    !takes_markers || (all.iter().all(|one| one.delete_marker) && Some(&all[0].key) != open_key)
                });
                let chosen = by_key.flatten().filter(|one| one.delete_marker == takes_markers);
                let requests = chosen.map(|version| async move {
                    let uri = uri_of(bucket, version);
                    rest.remove_version(&uri, bypasses).await.map(|_| uri)
                });
                let mut answers = stream::iter(requests).buffered(PARALLEL);
                while let Some(answer) = answers.next().await {
                    match answer {
                        Ok(uri) => {
                            self.removed += 1;
                            on_removed(&uri)?;
                        }
                        Err(failure) if failure.has_code("locked") => self.locked += 1,
                        Err(failure) => return Err(partly(failure.into(), self.removed)),
                    }
                }
            }
        }
        Ok(())
    }

    /// Returns how many versions and markers were removed. Fails if locks have kept some.
    pub fn finish(self, bucket: &str) -> Result<u64, Failure> {
        if self.locked == 0 {
            return Ok(self.removed);
        }
        let failure = Failure::new(
            format!("locks protect {}", counted(self.locked, "version")),
            format!(
                "see them with `holdfast ls --versions -r hf://{bucket}`; only governance retention yields to \
                 --bypass-governance"
            ),
        );
        Err(partly(failure.exit(Exit::Denied), self.removed))
    }
}

fn partly(failure: Failure, removed: u64) -> Failure {
    if removed == 0 {
        return failure;
    }
    failure.changes(Changes::Partial(format!("versions and markers removed: {removed}")))
}
