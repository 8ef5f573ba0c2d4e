//! Offers the older records that old disks have of lost objects (rule U1). The pass over all records offers only the
//! newest of each key, but an older one may have the intact small body of the present object, or an earlier object.
//!
//! **Invariant**: an earlier object is written only with a consent of its own, because it ends all hope for the lost one.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use holdfast_core::salvage::{OldRecordWalk, OldSource, chunks_of};
use holdfast_core::types::place::Place;
use holdfast_core::wire::salvage::{RecordOffer, SalvageOffer, SalvageOutcome};
use holdfast_terminal::confirm::{can_ask, confirm};
use holdfast_terminal::failure::{Exit, Failure};
use holdfast_terminal::print::note;
use holdfast_terminal::wording::amount;

use super::Consent;
use super::cluster::TargetCluster;
use super::pieces::supply_awaited;
use super::records::{PAGE_RECORDS, name_of, offer_and_mend};
use super::report::{ObjectFinding, SalvageReport};
use super::source::{SourceDisk, SourceStore};

pub struct OlderRecords<'a> {
    disks: &'a [SourceDisk],
    sources: Vec<OldSource<'a>>,
    /// The different records of each place, the newest first.
    records: BTreeMap<Place, Vec<RecordOffer>>,
}

impl<'a> OlderRecords<'a> {
    /// Collects what each store has of these keys.
    pub fn find(disks: &'a [SourceDisk], keys: &BTreeSet<&str>) -> Self {
        let sources = Vec::from_iter(disks.iter().flat_map(SourceDisk::stores).filter_map(SourceStore::rows));
        let mut records = BTreeMap::<_, Vec<RecordOffer>>::new();
        for offer in sources.chunks(1).flat_map(OldRecordWalk::new) {
            if keys.contains(offer.place.key.as_str()) {
                records.entry(offer.place.clone()).or_default().push(offer);
            }
        }
        let newest = |offer: &RecordOffer| offer.copy.record.newest().map(|sibling| sibling.dot);
        for offers in records.values_mut() {
            offers.sort_by_key(|offer| Reverse(newest(offer)));
            offers.dedup_by_key(|offer| newest(offer));
        }
        Self {
            disks,
            sources,
            records,
        }
    }

    pub async fn mend_bodies(&self, cluster: &TargetCluster, report: &mut SalvageReport) -> Result<(), Failure> {
        let older = Vec::from_iter(self.records.values().flat_map(|offers| &offers[1..]).cloned());
        for page in older.chunks(PAGE_RECORDS) {
            offer_and_mend(cluster, &self.sources, page, report).await?;
        }
        Ok(())
    }

    /// Shows the earlier objects that can replace lost ones, and writes them if the operator agrees.
    pub async fn offer_earlier(
        &self,
        cluster: &TargetCluster,
        consent: Consent,
        report: &mut SalvageReport,
    ) -> Result<(), Failure> {
        let mut shown = Vec::new();
        for offers in self.records.values() {
            let found = match self.newest_complete(cluster, offers, report).await {
                Err(failure) if failure.exit == Exit::Usage => {
                    note("note: only a node of this release can put earlier objects in the place of lost ones");
                    return Ok(());
                }
                found => found?,
            };
            let Some((bucket, offer)) = found else { continue };
            if !consent.earlier {
                report.list(ObjectFinding::Earlier, &name_of(bucket.clone(), offer))?;
            }
            shown.push((bucket, offer));
        }
        let warning = format!(
            "this replaces {} by what the key held earlier. No later salvage can then bring back the lost content",
            amount(shown.len() as u64, "lost object")
        );
        let may_ask = !shown.is_empty() && !consent.records && can_ask();
        if !(consent.earlier || may_ask && confirm(&warning, "").is_ok()) {
            return Ok(());
        }
        report.forget(ObjectFinding::Earlier);
        for (bucket, offer) in shown {
            let mut offer = offer.clone();
            OldSource::add_bodies(&self.sources, &mut offer);
            let name = name_of(bucket, &offer);
            match cluster.offer(vec![SalvageOffer::Earlier(offer)]).await?.as_slice() {
                [SalvageOutcome::StoredRecord] => report.list(ObjectFinding::Reverted, &name)?,
                others => others.iter().for_each(|other| report.note_record_outcome(other)),
            }
        }
        Ok(())
    }

    /// The newest of a key's records that the cluster would take as an earlier object and can read, with its bucket.
    async fn newest_complete<'o>(
        &self,
        cluster: &TargetCluster,
        offers: &'o [RecordOffer],
        report: &mut SalvageReport,
    ) -> Result<Option<(String, &'o RecordOffer)>, Failure> {
        for offer in offers.iter().filter(|offer| offer.place.version.is_null()) {
            let outcome = cluster.offer(vec![SalvageOffer::Earlier(offer.clone())]).await?.pop();
            let Some(SalvageOutcome::WantsRecord(bucket)) = outcome else {
                continue;
            };
            let mut complete = offer.clone();
            if OldSource::add_bodies(&self.sources, &mut complete)
                && (supply_awaited(cluster, self.disks, chunks_of(&complete), report).await?).is_empty()
            {
                return Ok(Some((bucket, offer)));
            }
        }
        Ok(None)
    }
}
