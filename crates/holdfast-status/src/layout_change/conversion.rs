//! What a change of erasure codes would do: the space before and after, the time, and the failures survived.
//!
//! **Weak**: buckets count their objects and bytes, but not the sizes of the objects. So the space is a range.

use std::collections::{BTreeMap, BTreeSet};

use holdfast_client::types::erasure::{ByteBounds, ConvertedBucket, ErasurePreview};
use holdfast_client::types::layout::{ChangePreview, ChangeRequest};
use holdfast_core::layout::LayoutEdit;
use holdfast_core::types::bucket::BucketSettings;
use holdfast_core::types::content::INLINE_BYTES_MAX;
use holdfast_core::types::erasure::Code;
use holdfast_core::types::ids::{NodeId, Partition};
use holdfast_core::wire::request::ObjectCount;
use holdfast_objects::storage::hidden_buckets::is_hidden;
use holdfast_store::DiskBytes;

use super::auto::{auto_advice, auto_code, unusable_space};
use super::codes::{WantedCode, code_name, code_text, is_about_codes};
use super::failure_sentence::failure_sentence;
use super::preview::PlannedChange;
use super::refusal::{member_noun, members_text};
use super::witness::lasting_code;
use super::{NamedBucket, throttled_unit};
use crate::layout_change::shares::{MemberShares, StorageForm, add_shares, coded_bytes_min};
use crate::wording::{bytes_text, counted, duration_text};

/// Most buckets that get a sentence in a conversion's summary. The field `buckets` lists all.
const NAMED_MAX: usize = 10;

/// The bytes that each member stores and receives in a conversion.
#[derive(Default)]
struct MemberLoads {
    /// What each member stores of the converting buckets afterwards, and what it stores when the conversion begins.
    stored: [MemberShares; 2],
    received: MemberShares,
    /// The fragments that each member gives away in the move that precedes the conversion for a witness.
    freed: MemberShares,
    /// The most partitions in which one bucket converts.
    partitions_count: usize,
}

/// Bounds the space that a bucket takes on all disks. At most each object's last chunk is too short for the code.
fn disk_bytes(count: ObjectCount, code: Option<Code>, n: u8) -> ByteBounds {
    let with_small = |small: u64| {
        let form = code.map_or(StorageForm::Copies(n), StorageForm::Coded);
        small.saturating_mul(n.into()) + ((count.bytes - small) as f64 * form.overhead()) as u64
    };
    let threshold = code.map_or(0, coded_bytes_min);
    ByteBounds {
        min: with_small(if count.bytes < threshold { count.bytes } else { 0 }),
        max: with_small(count.objects.saturating_mul(threshold).min(count.bytes)),
    }
}

fn bounds_text(ByteBounds { min, max }: ByteBounds) -> String {
    if max - min <= min / 10 {
        format!("about {}", bytes_text(min.midpoint(max)))
    } else {
        format!("between {} and {}", bytes_text(min), bytes_text(max))
    }
}

impl PlannedChange<'_> {
    /// A bucket's target code before the change, and after it.
    fn codes(&self, row: BucketSettings) -> [Option<Code>; 2] {
        let [before, after] = [self.before, self.next].map(|layout| layout.target_code(row.copies()));
        [before, lasting_code(self.next, after)]
    }

    /// The cluster's default code once the change has ended.
    fn next_default_code(&self) -> Option<Code> {
        lasting_code(self.next, self.next.default_code())
    }

    pub(crate) fn converting_buckets(&self) -> impl Iterator<Item = &NamedBucket<'_>> {
        self.buckets.iter().filter(|(name, row)| {
            let [before, after] = self.codes(*row);
            before != after && !is_hidden(name)
        })
    }

    /// Adds the effects of changed codes to the preview. `counts` has the converting buckets that could be counted.
    pub(crate) fn add_conversion(
        &self,
        preview: &mut ChangePreview,
        request: &ChangeRequest,
        counts: &BTreeMap<String, ObjectCount>,
    ) {
        self.add_advice(preview);
        let for_witness = self.conversion_for_witness();
        if for_witness.is_some() || self.change.edits.iter().any(is_about_codes) {
            preview.summary.extend(for_witness);
            preview.summary.extend(self.auto_sentences(request));
            self.add_converted_buckets(preview, counts);
        }
        preview.summary.extend(self.room_on_the_way(preview));
    }

    fn add_converted_buckets(&self, preview: &mut ChangePreview, counts: &BTreeMap<String, ObjectCount>) {
        self.add_default_copies(preview);
        let (mut loads, mut buckets) = (MemberLoads::default(), Vec::new());
        for (name, row) in self.converting_buckets() {
            let (bucket, sentence) = self.convert_bucket(name, *row, counts.get(*name).copied(), &mut loads);
            preview.summary.extend((buckets.len() < NAMED_MAX).then_some(sentence));
            buckets.push(bucket);
        }
        if let Some(more) = buckets.len().checked_sub(NAMED_MAX).filter(|more| *more > 0) {
            let more = counted(more as u64, "further bucket converts", "further buckets convert");
            preview.summary.push(format!("{more}."));
        }
        let longest_us = (loads.received.iter()).map(|(node, bytes)| self.next.move_us(*node, *bytes as u64));
        let longest_s = longest_us.max().unwrap_or(0) / 1_000_000;
        let erasure = ErasurePreview {
            changes_nothing: self.change.edits.iter().all(is_about_codes)
                && self.before.default_code() == self.next.default_code()
                && self.before.default_n() == self.next.default_n()
                && self.before.code_choices().eq(self.next.code_choices()),
            default_erasure: code_name(self.next_default_code()),
            buckets,
            moved_bytes: loads.received.values().sum::<f64>() as u64,
            extra_bytes: self.reserve_room(preview, &loads),
            duration_s: (self.next.settings().move_bytes_per_s > 0).then_some(longest_s),
        };
        if erasure.changes_nothing {
            preview.summary.push(match self.before.conversion() {
                Some(_) => "The codes are set like that already, and the conversion goes on.".to_owned(),
                None => "The codes are like that already.".to_owned(),
            });
        } else {
            preview.summary.extend(self.conversion_summary(&erasure));
            preview.warnings.extend(self.conversion_warnings());
        }
        preview.erasure = Some(erasure);
    }

    /// Says where the default code does not suit the members, if the change concerns either.
    fn add_advice(&self, preview: &mut ChangePreview) {
        let sets_code = |edit: &LayoutEdit| matches!(edit, LayoutEdit::Code { bucket: None, .. });
        let changes_members = !self.before.serving().eq(self.next.serving());
        let has_code = self.next.default_code().is_some();
        if self.change.edits.iter().any(sets_code) || changes_members && has_code || self.changes_shape() {
            let advice = auto_advice(self.next);
            preview
                .warnings
                .extend(advice.map(|why| format!("{why} Run `holdfast cluster erasure auto` afterwards.")));
            preview.warnings.extend(unusable_space(self.next));
        }
    }

    fn auto_sentences(&self, request: &ChangeRequest) -> Vec<String> {
        let row_of = |name: &str| {
            self.buckets
                .iter()
                .find(|(known, _)| *known == name)
                .map(|(_, row)| *row)
        };
        let of_buckets = request.erasure.iter().map(|(name, text)| (row_of(name), text));
        let wanted = request
            .default_erasure
            .iter()
            .map(|text| (None, text))
            .chain(of_buckets);
        let sentence = |(row, _)| {
            let members = members_text(self.before, self.before.serving().count());
            match auto_code(self.before, row) {
                Some(code) => {
                    format!("`auto` chooses {code}, which has the most room of its codes that are safe on {members}.")
                }
                None if self.before.witness().is_some() => {
                    "`auto` keeps copies: beside a witness, each of the two servers needs a whole copy to survive \
                     the loss of the other."
                        .to_owned()
                }
                None => format!("`auto` keeps copies: none of its codes is safe on {members} and has more room."),
            }
        };
        let automatic = wanted.filter(|(_, text)| WantedCode::parse(text).is_ok_and(|code| code == WantedCode::Auto));
        automatic.map(sentence).collect()
    }

    fn convert_bucket(
        &self,
        name: &str,
        row: BucketSettings,
        count: Option<ObjectCount>,
        loads: &mut MemberLoads,
    ) -> (ConvertedBucket, String) {
        let (codes, n) = (
            self.codes(row),
            self.next.homes_count(self.next.chunk_copies(row.copies())) as u8,
        );
        let n_before = if self.next.has_witness() {
            self.before.homes_count(self.before.chunk_copies(row.copies())) as u8
        } else {
            n
        };
        // Groups the partitions by their present code, which differs once a conversion has begun.
        let mut present = BTreeMap::<Option<Code>, Vec<Partition>>::new();
        for partition in self.before.partitions() {
            let code = self.before.code_of(partition, row.copies());
            present.entry(code).or_default().push(partition);
        }
        let disk_bytes_before = count.map(|count| {
            let mut sum = ByteBounds { min: 0, max: 0 };
            for (code, partitions) in &present {
                let share = partitions.len() as f64 / self.before.partition_count() as f64;
                let ByteBounds { min, max } = disk_bytes(count, *code, n_before);
                sum.min += (min as f64 * share) as u64;
                sum.max += (max as f64 * share) as u64;
            }
            sum
        });
        let disk_bytes = count.map(|count| {
            let mut bounds = disk_bytes(count, codes[1], n);
            // The bodies in records have one more copy, on the witness.
            if self.next.witness().is_some() {
                bounds.max += count.objects.saturating_mul(INLINE_BYTES_MAX as u64).min(count.bytes);
            }
            bounds
        });
        if let Some(count) = count.filter(|count| count.bytes > 0) {
            self.add_loads(loads, count, n, &present, codes[1]);
        }
        let space = match (count, disk_bytes_before.zip(disk_bytes)) {
            (Some(count), _) if count.bytes == 0 => "It is empty.".to_owned(),
            (Some(count), Some((before, after))) => format!(
                "Its {} take {} of the disks now, and {} afterwards.",
                bytes_text(count.bytes),
                bounds_text(before),
                bounds_text(after)
            ),
            _ => "It cannot be counted now, so the figures below leave it out.".to_owned(),
        };
        let [from, to] = [code_text(codes[0], n_before), code_text(codes[1], n)];
        let [erasure_before, erasure] = codes.map(code_name);
        let bucket = ConvertedBucket {
            name: name.to_owned(),
            erasure_before,
            erasure,
            disk_bytes_before,
            disk_bytes,
        };
        (bucket, format!("Bucket {name} converts from {from} to {to}. {space}"))
    }

    /// Adds to `loads` the bytes of a bucket's partitions that do not have its target code yet.
    fn add_loads(
        &self,
        loads: &mut MemberLoads,
        count: ObjectCount,
        n: u8,
        present: &BTreeMap<Option<Code>, Vec<Partition>>,
        target: Option<Code>,
    ) {
        let form = |code: Option<Code>| {
            let of_large = code.map_or(StorageForm::Copies(n), StorageForm::Coded);
            of_large.for_objects(count, n)
        };
        let (after, bytes, mut partitions_count) = (form(target), count.bytes as f64, 0);
        // To re-encode, the home of a copy or of parity reads the whole chunk, and a data fragment's home only its
        // share.
        let read = match after {
            StorageForm::Copies(n) => n,
            StorageForm::Coded(code) => 1 + code.m(),
        };
        for (code, partitions) in present.iter().filter(|(code, _)| form(**code) != after) {
            let shares = after.shares_in(self.next, partitions.iter().copied());
            let mut shares_before = form(*code).shares_in(self.before, partitions.iter().copied());
            // The conversion for a witness begins when the fragments have moved to their new slots (rule W2).
            if self.gains_witness() {
                let moved = form(*code).shares_in(self.next, partitions.iter().copied());
                for (node, share) in &shares_before {
                    let kept = moved.get(node).copied().unwrap_or(0.0);
                    *loads.freed.entry(*node).or_default() += (share - kept).max(0.0) * bytes;
                }
                shares_before = moved;
            }
            add_shares(&mut loads.stored[0], &shares, bytes);
            add_shares(&mut loads.stored[1], &shares_before, bytes);
            add_shares(&mut loads.received, &shares, bytes * f64::from(read) / after.overhead());
            partitions_count += partitions.len();
        }
        loads.partitions_count = loads.partitions_count.max(partitions_count);
    }

    /// The largest fraction of the partitions that is re-encoded at once. Old pieces stay until new ones exist (rule
    /// E9).
    fn step_share(&self, loads: &MemberLoads) -> f64 {
        let count_of = |node: &NodeId| {
            let stored = self.members.get(node).and_then(|space| space.stored_bytes);
            self.next.step_partitions_count(*node, stored.unwrap_or(0))
        };
        let largest = loads.stored[0].keys().map(count_of).max().unwrap_or(0);
        (largest as f64 / loads.partitions_count.max(1) as f64).min(1.0)
    }

    /// Marks the members that lack room for a conversion. Returns the peak of the extra bytes on all members.
    fn reserve_room(&self, preview: &mut ChangePreview, loads: &MemberLoads) -> u64 {
        let (mut all, step_share) = (0, self.step_share(loads));
        for (node, after) in &loads.stored[0] {
            let before = loads.stored[1].get(node).copied().unwrap_or(0.0);
            // A member's disk use peaks in the first batch of partitions if its share shrinks, and in the last if it
            // grows.
            let extra = (after * step_share).max(after - before * (1.0 - step_share)) as u64;
            all += extra;
            let Some(member) = preview.members.iter_mut().find(|member| member.id == node.to_string()) else {
                continue;
            };
            member.receives_bytes += extra.saturating_sub(loads.freed.get(node).copied().unwrap_or(0.0) as u64);
            if let Some(disk) = self.members.get(node).and_then(|space| space.disk) {
                let used = disk.used + member.receives_bytes;
                let disk = DiskBytes { used, ..disk };
                member.free_bytes = Some(disk.free());
                member.fits = member.receives_bytes == 0 || !disk.has_only_reserve();
            }
        }
        all
    }

    fn conversion_summary(&self, erasure: &ErasurePreview) -> Vec<String> {
        let (mut lines, settings) = (Vec::new(), self.next.settings());
        if self.before.default_code() != self.next_default_code() {
            lines.push(match self.next_default_code() {
                Some(code) if self.next.has_raised_default() => format!("New buckets get the code {code}."),
                Some(code) => format!("New buckets with 3 copies get the code {code}."),
                None => "New buckets keep copies.".to_owned(),
            });
        } else if erasure.buckets.is_empty() {
            lines.push("No bucket converts.".to_owned());
        }
        let new_codes = self.converting_buckets().filter_map(|(_, row)| self.codes(*row)[1]);
        if let Some(code) = new_codes.max() {
            let smallest = bytes_text(coded_bytes_min(code));
            lines.push(format!("With {code}, objects below {smallest} keep their copies."));
        }
        if erasure.moved_bytes > 0 {
            let time = erasure.duration_s.map_or_else(
                || ", without a throttle".to_owned(),
                |seconds| {
                    format!(
                        ". That takes at least {} at {}/s for each {}",
                        duration_text(seconds.max(1).saturating_mul(1_000)),
                        bytes_text(settings.move_bytes_per_s),
                        throttled_unit(settings)
                    )
                },
            );
            lines.push(format!("About {} will move{time}.", bytes_text(erasure.moved_bytes)));
            lines.push(format!(
                "Meanwhile the disks hold up to {} more than now.",
                bytes_text(erasure.extra_bytes)
            ));
        }
        // The preview of a change of members has its own sentences on failures.
        if !self.change.edits.iter().any(is_about_codes) {
            return lines;
        }
        for (when, layout) in [("Now", self.before), ("Afterwards", self.next)] {
            let sentence = failure_sentence(&layout.converted(), self.buckets, self.losses, self.drives);
            lines.push(format!("{when}: {sentence}"));
        }
        lines
    }

    fn conversion_warnings(&self) -> Vec<String> {
        let mut warnings = Vec::new();
        let of_buckets = self.converting_buckets().filter_map(|(_, row)| self.codes(*row)[1]);
        let new_default = self
            .next_default_code()
            .filter(|code| self.before.default_code() != Some(*code));
        for code in &BTreeSet::from_iter(of_buckets.chain(new_default)) {
            let n = self
                .converting_buckets()
                .map(|(_, row)| self.next.chunk_n(row.copies())[1])
                .max();
            let (coded, copies) = (
                self.next.survival_of(*code),
                self.next.survival_of_copies(n.unwrap_or(3)),
            );
            let kinds = [
                (coded.members, copies.members, member_noun(self.next)),
                (coded.hosts, copies.hosts, "host"),
                (coded.zones, copies.zones, "zone"),
            ];
            if let Some((coded, copies, noun)) = kinds.into_iter().find(|(coded, copies, ..)| coded < copies) {
                let coded = counted(coded as u64, noun, &format!("{noun}s"));
                warnings.push(format!(
                    "With {code}, objects survive the loss of {coded}. Copies survive {copies}."
                ));
            }
        }
        let begins_pieces = self.next.handles_pieces() && !self.before.handles_pieces();
        if begins_pieces && !self.next.names_default_n() && !self.next.has_witness() {
            let cause = match self.next.needed_codes().first() {
                Some(_) => "After the first code",
                None => "The layout records `off` like a code. After that",
            };
            warnings.push(format!(
                "{cause}, no server can go back to a release without erasure coding."
            ));
        }
        if self.next.serving().any(|member| !self.up.contains(&member.id)) {
            warnings.push("The conversion begins only when everything is up.".to_owned());
        }
        warnings
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_space_lies_between_all_large_and_as_many_small_objects_as_possible() {
        let space = |objects, bytes, code| {
            let ByteBounds { min, max } = disk_bytes(ObjectCount { objects, bytes }, code, 3);
            [min >> 10, max >> 10]
        };
        assert_eq!(space(2, 4 << 20, None), [12_288; 2]);
        assert_eq!(space(2, 4 << 20, Code::new(4, 2)), [6_144, 6_912]);
        assert_eq!(space(100, 4 << 20, Code::new(4, 2)), [6_144, 12_288]);
        assert_eq!(space(1, 100 << 10, Code::new(4, 2)), [300; 2]);
    }
}
