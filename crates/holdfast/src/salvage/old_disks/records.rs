//! Offers the records of old disks page by page, and sends the bodies of those that the cluster wants.

use holdfast_core::salvage::{OldRecordWalk, OldSource};
use holdfast_core::wire::salvage::{RecordOffer, SalvageOffer, SalvageOutcome};
use holdfast_terminal::failure::Failure;

use super::cluster::TargetCluster;
use super::report::{Finding, ObjectName, SalvageReport};
use super::source::{SourceDisk, SourceStore};

/// Previews in one request. With the longest headers they take 8 MiB.
const PAGE_RECORDS: usize = 512;

/// Wanted records are sent once their bodies have this length.
const BODY_BYTES_MAX: usize = 4 << 20;

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum RecordPass {
    Preview,
    Write,
}

pub async fn offer_records(
    cluster: &TargetCluster,
    disks: &[SourceDisk],
    pass: RecordPass,
    report: &mut SalvageReport,
) -> Result<(), Failure> {
    let sources = Vec::from_iter(disks.iter().flat_map(SourceDisk::stores).filter_map(SourceStore::rows));
    report.begin_stage(match pass {
        RecordPass::Preview => "Comparing records",
        RecordPass::Write => "Saving records",
    });
    let (mut walk, mut wanted) = (OldRecordWalk::new(&sources), WantedRecords::default());
    loop {
        let page = Vec::from_iter(walk.by_ref().take(PAGE_RECORDS));
        let Some(last) = page.last() else { break };
        let share = f64::from(last.place.partition.0) / last.disk.layout.partition_count() as f64;
        report.advance(page.len() as u64, Some(share));
        let outcomes = cluster.offer(page.iter().cloned().map(SalvageOffer::Record).collect());
        for (outcome, mut offer) in outcomes.await?.into_iter().zip(page) {
            match outcome {
                SalvageOutcome::WantsRecord(bucket) if pass == RecordPass::Preview => {
                    report.list(Finding::Previewed, &name_of(bucket, &offer))?;
                }
                SalvageOutcome::WantsRecord(bucket) if OldSource::add_bodies(&sources, &mut offer) => {
                    wanted.add(name_of(bucket, &offer), offer);
                }
                SalvageOutcome::WantsRecord(bucket) => report.list(Finding::Damaged, &name_of(bucket, &offer))?,
                SalvageOutcome::Withheld(bucket) if offer.copy.record.visible().is_some() => {
                    report.list(Finding::Withheld, &name_of(bucket, &offer))?;
                }
                other => report.note_record_outcome(&other),
            }
            if wanted.body_bytes >= BODY_BYTES_MAX {
                std::mem::take(&mut wanted).send(cluster, report).await?;
            }
        }
        std::mem::take(&mut wanted).send(cluster, report).await?;
    }
    report.end_stage();
    Ok(())
}

fn name_of(bucket: String, offer: &RecordOffer) -> ObjectName {
    let version = offer.place.version;
    ObjectName {
        bucket,
        key: offer.place.key.clone(),
        version_id: (!version.is_null()).then(|| version.to_string()),
        is_deletion: offer.copy.record.visible().is_none(),
    }
}

#[derive(Default)]
struct WantedRecords {
    names: Vec<ObjectName>,
    offers: Vec<SalvageOffer>,
    body_bytes: usize,
}

impl WantedRecords {
    fn add(&mut self, name: ObjectName, offer: RecordOffer) {
        self.body_bytes += offer.copy.bodies.iter().map(|(_, body)| body.len()).sum::<usize>();
        self.names.push(name);
        self.offers.push(SalvageOffer::Record(offer));
    }

    async fn send(self, cluster: &TargetCluster, report: &mut SalvageReport) -> Result<(), Failure> {
        for (outcome, name) in cluster.offer(self.offers).await?.iter().zip(&self.names) {
            match outcome {
                SalvageOutcome::StoredRecord => report.list(Finding::Saved, name)?,
                other => report.note_record_outcome(other),
            }
        }
        Ok(())
    }
}
