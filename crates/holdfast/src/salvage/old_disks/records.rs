//! Offers the records of old disks page by page, and sends the bodies of those that the cluster wants.
//!
//! **Invariant**: a record is sent only once the cluster can read its chunks, because it may replace a readable object.

use std::collections::{BTreeMap, BTreeSet};

use holdfast_core::salvage::{OldRecordWalk, OldSource, chunks_of};
use holdfast_core::types::place::Place;
use holdfast_core::wire::message::Refusal;
use holdfast_core::wire::salvage::{RecordOffer, SalvageOffer, SalvageOutcome};
use holdfast_node::clock::unix_ms;
use holdfast_terminal::failure::Failure;

use super::cluster::TargetCluster;
use super::pieces::supply_awaited;
use super::report::{ObjectFinding, ObjectName, SalvageReport};
use super::source::{SourceDisk, SourceStore};

/// How many records one salvage request lists, without their bodies. With the longest headers they take 8 MiB.
pub const PAGE_RECORDS: usize = 512;

/// A batch of wanted records is sent once their bodies add up to this many bytes.
const BODY_BYTES_MAX: usize = 4 << 20;

/// How many records one request carries whose bodies replace damaged ones. A manifest may take about 1 MiB.
const MENDED_RECORDS: usize = 32;

pub enum RecordPass<'a> {
    /// A dry run, which collects the records that the salvage would restore, to show them to the operator.
    Preview(&'a mut BTreeSet<Place>),
    /// Restores only the records that the preview showed, even if a member that has since returned would allow more.
    WriteShown(&'a BTreeSet<Place>),
    WriteAll,
}

impl RecordPass<'_> {
    fn only_previews(&mut self, place: &Place) -> bool {
        match self {
            Self::Preview(shown) => {
                shown.insert(place.clone());
                true
            }
            Self::WriteShown(shown) => !shown.contains(place),
            Self::WriteAll => false,
        }
    }
}

pub async fn offer_records(
    cluster: &TargetCluster,
    disks: &[SourceDisk],
    mut pass: RecordPass<'_>,
    report: &mut SalvageReport,
) -> Result<(), Failure> {
    let sources = Vec::from_iter(disks.iter().flat_map(SourceDisk::stores).filter_map(SourceStore::rows));
    report.begin_stage(match pass {
        RecordPass::Preview(_) => "Comparing records",
        RecordPass::WriteShown(_) | RecordPass::WriteAll => "Saving records",
    });
    let old_buckets = BTreeMap::from_iter(sources.iter().flat_map(OldSource::bucket_names));
    let (mut walk, mut wanted) = (OldRecordWalk::new(&sources), WantedRecords::default());
    loop {
        let page = Vec::from_iter(walk.by_ref().take(PAGE_RECORDS));
        let Some(last) = page.last() else { break };
        let share = f64::from(last.place.partition.0) / last.disk.layout.partition_count() as f64;
        report.advance(page.len() as u64, Some(share));
        let outcomes = offer_and_mend(cluster, &sources, &page, report).await?;
        for (outcome, mut offer) in outcomes.into_iter().zip(page) {
            match outcome {
                SalvageOutcome::WantsRecord(bucket) if pass.only_previews(&offer.place) => {
                    report.list(ObjectFinding::Previewed, &name_of(bucket, &offer))?;
                }
                SalvageOutcome::WantsRecord(bucket) if OldSource::add_bodies(&sources, &mut offer) => {
                    wanted.add(name_of(bucket, &offer), offer);
                }
                SalvageOutcome::WantsRecord(bucket) => report.list(ObjectFinding::Damaged, &name_of(bucket, &offer))?,
                SalvageOutcome::Withheld(bucket) => report.list(ObjectFinding::Withheld, &name_of(bucket, &offer))?,
                SalvageOutcome::Undecryptable(bucket) => {
                    report.list(ObjectFinding::Undecryptable, &name_of(bucket, &offer))?;
                }
                SalvageOutcome::LacksBucket if old_buckets.contains_key(&offer.place.bucket) => {
                    let bucket = old_buckets[&offer.place.bucket].clone();
                    report.list(ObjectFinding::WithoutBucket, &name_of(bucket, &offer))?;
                }
                // The bucket was created again with other shards, so the key has another place in it.
                SalvageOutcome::Refused(Refusal::Malformed) if old_buckets.contains_key(&offer.place.bucket) => {
                    let bucket = old_buckets[&offer.place.bucket].clone();
                    report.list(ObjectFinding::Withheld, &name_of(bucket, &offer))?;
                }
                other => report.note_record_outcome(&other),
            }
            if wanted.body_bytes >= BODY_BYTES_MAX {
                std::mem::take(&mut wanted).send(cluster, disks, report).await?;
            }
        }
        std::mem::take(&mut wanted).send(cluster, disks, report).await?;
    }
    report.end_stage();
    Ok(())
}

/// Previews records, and gives the cluster the small bodies that it has damaged. That needs no consent, because the
/// cluster's own records name those bodies. Returns the outcome for each record after that.
pub async fn offer_and_mend(
    cluster: &TargetCluster,
    sources: &[OldSource<'_>],
    page: &[RecordOffer],
    report: &mut SalvageReport,
) -> Result<Vec<SalvageOutcome>, Failure> {
    let preview = || cluster.offer(page.iter().cloned().map(SalvageOffer::Record).collect());
    let outcomes = preview().await?;
    let wanted = (page.iter().zip(&outcomes)).filter(|(_, outcome)| matches!(outcome, SalvageOutcome::WantsPieces(_)));
    let wanted = Vec::from_iter(wanted.map(|(offer, _)| offer));
    if wanted.is_empty() {
        return Ok(outcomes);
    }
    for some in wanted.chunks(MENDED_RECORDS) {
        let with_bodies = some.iter().filter_map(|offer| {
            let mut offer = (*offer).clone();
            let is_intact = OldSource::add_bodies(sources, &mut offer);
            offer.is_preview = true;
            is_intact.then_some(SalvageOffer::Record(offer))
        });
        for outcome in cluster.offer(with_bodies.collect()).await? {
            report.note_body_outcome(&outcome);
        }
    }
    preview().await
}

pub fn name_of(bucket: String, offer: &RecordOffer) -> ObjectName {
    let version = offer.place.version;
    ObjectName {
        bucket,
        key: offer.place.key.clone(),
        version_id: (!version.is_null()).then(|| version.to_string()),
        is_deletion: offer.copy.record.visible().is_none(),
        is_locked: (offer.copy.record.shown()).is_some_and(|shown| shown.content.lock().is_active(unix_ms())),
    }
}

#[derive(Default)]
struct WantedRecords {
    records: Vec<(ObjectName, RecordOffer)>,
    body_bytes: usize,
}

impl WantedRecords {
    fn add(&mut self, name: ObjectName, offer: RecordOffer) {
        self.body_bytes += offer.copy.bodies.iter().map(|(_, body)| body.len()).sum::<usize>();
        self.records.push((name, offer));
    }

    async fn send(
        self,
        cluster: &TargetCluster,
        disks: &[SourceDisk],
        report: &mut SalvageReport,
    ) -> Result<(), Failure> {
        let chunks = self.records.iter().flat_map(|(_, offer)| chunks_of(offer));
        let unreadable = supply_awaited(cluster, disks, chunks, report).await?;
        let (mut names, mut offers) = (Vec::new(), Vec::new());
        for (name, offer) in self.records {
            let obstacle = chunks_of(&offer).find_map(|chunk| unreadable.get(&chunk.id.part));
            match obstacle {
                Some(SalvageOutcome::WantsPieces(_)) => report.list(ObjectFinding::Damaged, &name)?,
                Some(other) => report.note_record_outcome(other),
                None => {
                    names.push(name);
                    offers.push(SalvageOffer::Record(offer));
                }
            }
        }
        for (outcome, name) in cluster.offer(offers).await?.iter().zip(&names) {
            match outcome {
                SalvageOutcome::StoredRecord => report.list(ObjectFinding::Saved, name)?,
                other => report.note_record_outcome(other),
            }
        }
        Ok(())
    }
}
