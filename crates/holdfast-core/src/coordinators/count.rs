//! Counts the objects and bytes of a bucket: the sum over its partitions, each of which one home
//! counts. The result is approximate while replicas differ.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use crate::coordinators::{CoordinatorLayer, CoordinatorStep};
use crate::origin::Origin;
use crate::replica::step::{About, Step};
use crate::types::bucket::BucketSettings;
use crate::types::ids::{NodeId, Partition};
use crate::types::place::{partition_of, shard_position};
use crate::wire::fault::timed_out_read;
use crate::wire::message::{Message, OpId};
use crate::wire::operation::{Operation, Progress};
use crate::wire::request::{Answer, ObjectCount, ReadFault};

pub(crate) struct CountOp {
    id: OpId,
    origin: Origin,
    settings: BucketSettings,
    /// The partitions that have not been assigned to a home for counting yet.
    partitions: Vec<Partition>,
    /// The partitions that each node was asked to count.
    asked: BTreeMap<NodeId, Vec<Partition>>,
    /// The nodes that the count no longer asks, because they were slow, were down or refused.
    avoid: Vec<NodeId>,
    sum: ObjectCount,
    deadline_us: u64,
}

impl CountOp {
    pub(crate) fn new(
        step: &mut CoordinatorStep<'_>,
        origin: Origin,
        deadline_ms: u32,
        settings: BucketSettings,
    ) -> Self {
        let bits = step.layout().partition_bits();
        let mut partitions: Vec<Partition> = (0..settings.shards)
            .map(|shard| partition_of(shard_position(settings.id, shard, settings.shards), bits))
            .collect();
        partitions.sort_unstable();
        partitions.dedup();
        Self {
            id: step.new_op(),
            origin,
            settings,
            partitions,
            asked: BTreeMap::new(),
            avoid: Vec::new(),
            sum: ObjectCount::default(),
            deadline_us: step.now().after_ms(u64::from(deadline_ms)),
        }
    }

    /// Asks one home of each partition for its count, preferring this node. Pending requests are repeated under a new
    /// operation id, because a reply does not say which partitions it covers.
    fn ask(&mut self, step: &mut CoordinatorStep<'_>) -> Progress {
        let me = step.me();
        if !self.asked.is_empty() {
            let owed = core::mem::take(&mut self.asked);
            self.partitions.extend(owed.into_values().flatten());
            self.id = step.new_op();
        }
        let mut questions: BTreeMap<NodeId, Vec<Partition>> = BTreeMap::new();
        for partition in core::mem::take(&mut self.partitions) {
            let mut homes: Vec<NodeId> = step.layout().homes(partition, self.settings.copies()).collect();
            // Prefer the homes of the old layout, because a new home may not have received its data yet.
            let old = step.layout().old_list(partition, self.settings.copies());
            homes.sort_by_key(|home| (!old.contains(home), *home != me));
            let home = homes
                .into_iter()
                .find(|home| step.is_up(*home) && !self.avoid.contains(home));
            let Some(home) = home else {
                let fault = ReadFault::Unavailable {
                    needed: 1,
                    reached: 0,
                    down: self.avoid.clone(),
                };
                self.origin.answer(step, Answer::ReadFailed(fault));
                return Progress::Done;
            };
            questions.entry(home).or_default().push(partition);
        }
        for (home, partitions) in questions {
            let bucket = self.settings.id;
            let message = Message::Count {
                op: self.id,
                bucket,
                partitions: partitions.clone(),
            };
            step.send(home, message, About::default());
            self.asked.insert(home, partitions);
        }
        self.judge(step)
    }

    fn judge(&mut self, step: &mut CoordinatorStep<'_>) -> Progress {
        if self.asked.is_empty() {
            self.origin.answer(step, Answer::Counted(self.sum));
            return Progress::Done;
        }
        Progress::Until(
            step.now()
                .after_ms(crate::wire::operation::RESEND_MS)
                .min(self.deadline_us),
        )
    }

    /// Whether every partition that `node` was asked to count has another usable home.
    fn has_other_homes(&self, step: &CoordinatorStep<'_>, node: NodeId) -> bool {
        self.asked.get(&node).into_iter().flatten().all(|partition| {
            let mut homes = step.layout().homes(*partition, self.settings.copies());
            homes.any(|home| home != node && step.is_up(home) && !self.avoid.contains(&home))
        })
    }

    /// Reassigns the partitions that `node` was asked to count to other homes.
    fn give_up_on(&mut self, step: &mut CoordinatorStep<'_>, node: NodeId) -> Progress {
        let Some(partitions) = self.asked.remove(&node) else {
            return self.judge(step);
        };
        self.avoid.push(node);
        self.partitions = partitions;
        self.ask(step)
    }
}

impl Operation<CoordinatorLayer> for CountOp {
    fn id(&self) -> OpId {
        self.id
    }

    fn start(&mut self, step: &mut CoordinatorStep<'_>) -> Progress {
        self.ask(step)
    }

    fn reply(&mut self, step: &mut CoordinatorStep<'_>, from: NodeId, message: Message) -> Progress {
        match message {
            Message::CountReply { result: Ok(count), .. } if self.asked.remove(&from).is_some() => {
                self.sum += count;
                self.judge(step)
            }
            Message::CountReply { result: Err(_), .. } => self.give_up_on(step, from),
            _ => self.judge(step),
        }
    }

    fn timer(&mut self, step: &mut CoordinatorStep<'_>) -> Progress {
        if step.now().mono_us >= self.deadline_us {
            self.origin.answer(step, Answer::ReadFailed(timed_out_read(1, 0)));
            return Progress::Done;
        }
        match self.asked.keys().next().copied() {
            // Retry the last usable home until the deadline, because its disk may only be slow.
            Some(slow) if !self.has_other_homes(step, slow) => self.ask(step),
            Some(slow) => self.give_up_on(step, slow),
            None => self.judge(step),
        }
    }

    fn layout_changed(&mut self, step: &mut CoordinatorStep<'_>) -> Progress {
        self.ask(step)
    }

    fn peer_down(&mut self, step: &mut CoordinatorStep<'_>, node: NodeId) -> Progress {
        self.give_up_on(step, node)
    }
}
