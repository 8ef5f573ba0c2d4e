//! Lists a bucket's open uploads in order of key and id: reads R homes of every shard, and merges their rows.
//!
//! Rows of closed uploads are read too, because a copy that has missed the closing still shows the upload as open.
//! Those rows stay for an hour or longer, so a page may have nothing else. The next page is then read at once, because
//! an empty page has no key to continue from.

use alloc::collections::BTreeMap;
use alloc::string::String;
use alloc::vec::Vec;
use bytes::Bytes;

use crate::coordinators::half::read_tally;
use crate::coordinators::{CoordinatorLayer, CoordinatorStep};
use crate::origin::Origin;
use crate::replica::rows::multipart::merge_values;
use crate::replica::step::{About, Step};
use crate::types::bucket::BucketSettings;
use crate::types::ids::{NodeId, UploadId, VersionId};
use crate::types::place::{Place, after_prefix, partition_of, seek_key, shard_position};
use crate::types::quorum::{QuorumState, Tally, Vote};
use crate::types::storage::Space;
use crate::wire::fault::timed_out_read;
use crate::wire::format::rows::decode_upload;
use crate::wire::message::{Message, MultipartRange, MultipartRow, OpId};
use crate::wire::operation::{Operation, Progress, RESEND_MS};
use crate::wire::request::{Answer, ReadFault, UploadInfo, UploadState};

/// How many rows a listing of uploads reads from each shard per requested upload, because some rows are of closed ones.
const ROWS_PER_UPLOAD: u32 = 4;

/// Largest number of rows to read from each shard. It is also used after a page with only closed
/// uploads, of which there may be very many.
const ROWS_MAX: u32 = 4_000;

/// The parameters of one page of a listing of multipart uploads.
pub(crate) struct UploadPage {
    pub(crate) settings: BucketSettings,
    pub(crate) prefix: String,
    pub(crate) after: (String, Option<UploadId>),
    pub(crate) count_max: u32,
}

/// The rows of uploads that a listing has read from the homes of one shard.
struct Shard {
    range: MultipartRange,
    tally: Tally,
    rows: BTreeMap<Vec<u8>, Bytes>,
    /// The lowest row key at which some home has truncated its reply.
    known_to: Option<Vec<u8>>,
}

/// The open uploads that a listing has merged from all shards.
struct Merged {
    uploads: Vec<UploadInfo>,
    more: bool,
    /// The last upload up to which every shard has been read. `None` if all shards were read to the end.
    horizon: Option<(String, UploadId)>,
}

pub(crate) struct UploadListOp {
    id: OpId,
    origin: Origin,
    page: UploadPage,
    shards: Vec<Shard>,
    rows_max: u32,
    deadline_us: u64,
}

impl UploadListOp {
    pub(crate) fn new(step: &mut CoordinatorStep<'_>, origin: Origin, deadline_ms: u32, page: UploadPage) -> Self {
        Self {
            id: step.new_op(),
            origin,
            shards: shards_of(step, &page),
            rows_max: page.count_max.saturating_mul(ROWS_PER_UPLOAD).clamp(16, ROWS_MAX),
            page,
            deadline_us: step.now().after_ms(u64::from(deadline_ms)),
        }
    }

    fn ask_all(&mut self, step: &mut CoordinatorStep<'_>) {
        let mut nodes: Vec<NodeId> = self.shards.iter().flat_map(|shard| shard.tally.homes()).collect();
        nodes.sort_unstable();
        nodes.dedup();
        for node in nodes {
            let vote = if step.is_up(node) { Vote::Asked } else { Vote::Down };
            self.shards.iter_mut().for_each(|shard| shard.tally.set(node, vote));
            if vote == Vote::Down {
                continue;
            }
            self.ask(step, node);
        }
    }

    fn ask(&self, step: &mut CoordinatorStep<'_>, node: NodeId) {
        let message = Message::ReadMultipart {
            op: self.id,
            ranges: self.ranges_of(node),
            count_max: self.rows_max,
        };
        step.send(node, message, About::default());
    }

    fn ranges_of(&self, node: NodeId) -> Vec<MultipartRange> {
        let held = self.shards.iter().filter(|shard| shard.tally.get(node).is_some());
        held.map(|shard| shard.range.clone()).collect()
    }

    fn add(&mut self, node: NodeId, read: Option<Vec<(Vec<MultipartRow>, bool)>>) {
        let mut answers = read.map(Vec::into_iter);
        for shard in self.shards.iter_mut().filter(|shard| shard.tally.get(node).is_some()) {
            let Some((rows, cut)) = answers.as_mut().and_then(Iterator::next) else {
                shard.tally.set(node, Vote::No);
                continue;
            };
            if let (true, Some(last)) = (cut, rows.last()) {
                let end = after_prefix(last.key.clone());
                shard.known_to = Some(shard.known_to.take().map_or(end.clone(), |known| known.min(end)));
            }
            for row in rows {
                let own = shard.rows.get(&row.key);
                if let Some(merged) = merge_values(row.space, own, &row.value) {
                    shard.rows.insert(row.key, merged);
                }
            }
            shard.tally.set(node, Vote::Yes);
        }
    }

    fn judge(&mut self, step: &mut CoordinatorStep<'_>) -> Progress {
        let verdicts = self.shards.iter().map(|shard| shard.tally.verdict());
        if verdicts.clone().any(|verdict| verdict == QuorumState::Unreachable) {
            let down = self
                .shards
                .first()
                .map(|shard| shard.tally.with(Vote::Down).collect())
                .unwrap_or_default();
            let fault = ReadFault::Unavailable {
                needed: self.page.settings.r,
                reached: 0,
                down,
            };
            self.origin.answer(step, Answer::ReadFailed(fault));
            return Progress::Done;
        }
        if verdicts.clone().all(|verdict| verdict == QuorumState::Met) {
            let Merged { uploads, more, horizon } = self.merged();
            if let (true, true, Some((key, id))) = (uploads.is_empty(), more, horizon) {
                self.page.after = (key, Some(id));
                self.shards = shards_of(step, &self.page);
                self.rows_max = ROWS_MAX;
                self.id = step.new_op();
                return self.start(step);
            }
            self.origin.answer(step, Answer::Uploads(uploads, more));
            return Progress::Done;
        }
        Progress::Until(step.now().after_ms(RESEND_MS).min(self.deadline_us))
    }

    /// Merges the open uploads of all shards, up to the point to which every shard has been read.
    fn merged(&self) -> Merged {
        let mut more = false;
        let mut uploads = Vec::new();
        let mut horizon: Option<(String, UploadId)> = None;
        for shard in &self.shards {
            let known = |key: &Vec<u8>| shard.known_to.as_ref().is_none_or(|end| key < end);
            let mut last = None;
            for (_, value) in shard.rows.iter().filter(|(key, _)| known(key)) {
                let Ok(row) = decode_upload(value) else { continue };
                last = Some((row.info.key.clone(), row.info.id));
                if row.info.state == UploadState::Open {
                    uploads.push(row.info);
                }
            }
            if let (Some(_), Some(last)) = (&shard.known_to, last) {
                more = true;
                horizon = Some(horizon.map_or(last.clone(), |horizon| horizon.min(last)));
            }
        }
        uploads.sort_by(|a, b| (&a.key, a.id).cmp(&(&b.key, b.id)));
        if let Some((key, id)) = &horizon {
            uploads.retain(|upload| (&upload.key, &upload.id) <= (key, id));
        }
        if uploads.len() > self.page.count_max as usize {
            uploads.truncate(self.page.count_max as usize);
            more = true;
        }
        Merged { uploads, more, horizon }
    }
}

/// The range of upload rows that a listing reads from each shard, with that shard's read quorum.
fn shards_of(step: &CoordinatorStep<'_>, page: &UploadPage) -> Vec<Shard> {
    let settings = page.settings;
    let bits = step.layout().partition_bits();
    let shards = (0..settings.shards).map(|shard| {
        let partition = partition_of(shard_position(settings.id, shard, settings.shards), bits);
        let prefix = seek_key(partition, settings.id, shard, &page.prefix);
        let (key, id) = &page.after;
        let after = Place {
            partition,
            bucket: settings.id,
            shard,
            key: key.clone(),
            version: VersionId::NULL,
        };
        let first = match (key.is_empty(), id) {
            (true, _) => prefix.clone(),
            (false, None) => after_prefix(after.row_key()),
            (false, Some(id)) => after_prefix(after.upload_key(*id)),
        };
        let to = after_prefix(prefix.clone());
        // Clamp the start, so that a page that begins beyond its prefix gives an empty range, not a reversed one.
        let from = first.max(prefix).min(to.clone());
        let range = MultipartRange {
            space: Space::Uploads,
            from,
            to,
        };
        let tally = read_tally(step, partition, &settings);
        Shard {
            range,
            tally,
            rows: BTreeMap::new(),
            known_to: None,
        }
    });
    shards.collect()
}

impl Operation<CoordinatorLayer> for UploadListOp {
    fn id(&self) -> OpId {
        self.id
    }

    fn start(&mut self, step: &mut CoordinatorStep<'_>) -> Progress {
        self.ask_all(step);
        self.judge(step)
    }

    fn reply(&mut self, step: &mut CoordinatorStep<'_>, from: NodeId, message: Message) -> Progress {
        if let Message::ReadMultipartReply { result, .. } = message {
            self.add(from, result.ok());
        }
        self.judge(step)
    }

    fn timer(&mut self, step: &mut CoordinatorStep<'_>) -> Progress {
        if step.now().mono_us >= self.deadline_us {
            self.origin
                .answer(step, Answer::ReadFailed(timed_out_read(self.page.settings.r, 0)));
            return Progress::Done;
        }
        let unanswered = self.shards.iter().flat_map(|shard| shard.tally.with(Vote::Asked));
        let mut nodes: Vec<NodeId> = unanswered.collect();
        nodes.sort_unstable();
        nodes.dedup();
        for node in nodes {
            self.ask(step, node);
        }
        Progress::Until(step.now().after_ms(RESEND_MS).min(self.deadline_us))
    }

    fn layout_changed(&mut self, step: &mut CoordinatorStep<'_>) -> Progress {
        (self.id, self.shards) = (step.new_op(), shards_of(step, &self.page));
        self.start(step)
    }

    fn peer_down(&mut self, step: &mut CoordinatorStep<'_>, node: NodeId) -> Progress {
        self.shards
            .iter_mut()
            .for_each(|shard| shard.tally.set(node, Vote::Down));
        self.judge(step)
    }
}
