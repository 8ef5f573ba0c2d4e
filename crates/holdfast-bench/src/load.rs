//! A closed loop: each client sends its next request when it has the response to the last one.

use crate::histogram::Histogram;
use crate::s3::{BenchClient, RequestBody, RequestFailure};
use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::time::{Duration, Instant, UNIX_EPOCH};

pub const MEDIUM_BYTES: usize = 1024 * 1024;
/// The part size of the aws command line.
pub const PART_BYTES: usize = 8 * 1024 * 1024;
pub const PARTS: u32 = 8;
/// Several bodies, so that no server gains from equal ones. Few of them, because each is hashed
/// once.
const SMALL_BODIES: u64 = 64;
const MEDIUM_BODIES: u64 = 8;
/// Puts that race for each key.
pub const RACERS: u64 = 16;
/// A prime, so that its multiples visit every loaded key once, unless their number is a multiple of it.
const STRIDE: u64 = 2_147_483_647;
/// The benchmark of versions compares a long history with one of this length.
const VERSIONS_LEFT: usize = 10;
const VERSIONING_XML: &str = "<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>";
const SAME_KEY: &str = "same";
const IF_ABSENT: (&str, &str) = ("if-none-match", "*");

/// What the clients do in one step.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Work {
    /// Puts each key once, for the steps that follow.
    Load,
    /// Half of the puts replace a loaded object, half create a new one.
    PutSmall,
    GetSmall,
    ListPage,
    PutMedium,
    GetMedium,
    PutParts,
    GetParts,
    PutNew,
    PutIfAbsent,
    /// All clients put the same body under one key.
    PutSame,
    /// The same with `If-Match`, which always holds because the body stays the same.
    PutIfMatch,
    /// `If-None-Match`, with [`RACERS`] puts for each key. A refusal counts as an operation.
    PutRace,
    GetSame,
    /// Gets each loaded object at most once, so that no get finds what an earlier one has cached.
    GetOnce,
    CreateBuckets,
    PutTags,
    PutCors,
    /// Puts a new key, overwrites it and deletes it, which leaves two bodies as garbage.
    Churn,
    EnableVersioning,
    ListVersions,
    /// Like [`Self::GetSame`] without the put before it, which would add a version.
    GetCurrent,
    /// Removes the versions that [`Self::PutSame`] has made, newest first, until [`VERSIONS_LEFT`] are left.
    RemoveVersions,
}

/// The objects that the step `load` stores.
#[derive(Debug, Clone, Copy)]
pub struct SmallObjects {
    pub count: u64,
    pub bytes: usize,
    pub buckets: u64,
    /// [`Work::Load`] and [`Work::GetOnce`] begin after this many keys.
    pub skipped: u64,
    /// Decides which of them the other steps choose.
    pub seed: u32,
}

/// A step ends at the first limit that it reaches.
#[derive(Debug, Clone, Copy)]
pub struct StepLimit {
    pub time: Duration,
    pub operations_max: u64,
}

/// What the clients share: request bodies, and the number of objects of each kind.
pub struct TestObjects {
    small: Vec<RequestBody>,
    medium: Vec<RequestBody>,
    part: RequestBody,
    loaded: SmallObjects,
    next_new_small: Cell<u64>,
    medium_stored: Cell<u64>,
    parts_stored: Cell<u64>,
    same_etag: RefCell<String>,
    versions_to_remove: RefCell<Vec<String>>,
    /// Keeps new keys apart from those of earlier runs.
    began_ms: u128,
}

impl TestObjects {
    pub fn new(loaded: SmallObjects) -> Self {
        Self {
            small: (0..SMALL_BODIES)
                .map(|seed| RequestBody::random(loaded.bytes, seed + 1))
                .collect(),
            medium: (0..MEDIUM_BODIES)
                .map(|seed| RequestBody::random(MEDIUM_BYTES, seed + 101))
                .collect(),
            part: RequestBody::random(PART_BYTES, 201),
            loaded,
            next_new_small: Cell::new(loaded.count),
            medium_stored: Cell::new(0),
            parts_stored: Cell::new(0),
            same_etag: RefCell::default(),
            versions_to_remove: RefCell::default(),
            began_ms: UNIX_EPOCH.elapsed().unwrap_or_default().as_millis(),
        }
    }

    /// Stores the one object that all clients of this work share, or lists the versions that they remove.
    pub async fn prepare(&self, work: Work, client: &mut BenchClient) -> Result<(), RequestFailure> {
        if matches!(work, Work::PutIfMatch | Work::GetSame) {
            let etag = client.put_if(SAME_KEY, &self.small[0], None, &[200]).await?;
            self.same_etag.replace(etag.unwrap_or_default());
        }
        if work == Work::RemoveVersions {
            let mut ids = client.version_ids(SAME_KEY).await?;
            ids.truncate(ids.len().saturating_sub(VERSIONS_LEFT));
            self.versions_to_remove.replace(ids);
        }
        Ok(())
    }

    pub fn removals(&self) -> u64 {
        self.versions_to_remove.borrow().len() as u64
    }

    /// Whether there are objects that this work can read.
    pub fn can_serve(&self, work: Work) -> bool {
        match work {
            Work::GetMedium => self.medium_stored.get() > 0,
            Work::GetParts => self.parts_stored.get() > 0,
            Work::GetSmall | Work::GetOnce | Work::ListPage | Work::ListVersions => self.loaded.count > 0,
            _ => true,
        }
    }

    /// Points the client at the bucket of a small object, and returns the object's key.
    fn locate(&self, client: &mut BenchClient, index: u64) -> String {
        client.bucket_number = index % self.loaded.buckets;
        small_key(index)
    }
}

pub struct Measurement {
    pub operations: u64,
    pub bytes: u64,
    pub errors: u64,
    pub first_error: Option<String>,
    pub elapsed: Duration,
    pub latencies: Histogram,
}

struct Tally {
    started: Cell<u64>,
    bytes: Cell<u64>,
    errors: Cell<u64>,
    first_error: RefCell<Option<String>>,
    latencies: RefCell<Histogram>,
}

/// Runs `work` on all clients until the limit. Returns the clients with their connections open.
pub async fn drive(
    clients: &mut Vec<BenchClient>,
    work: Work,
    limit: StepLimit,
    objects: &Rc<TestObjects>,
) -> Measurement {
    let tally = Rc::new(Tally {
        started: Cell::new(0),
        bytes: Cell::new(0),
        errors: Cell::new(0),
        first_error: RefCell::new(None),
        latencies: RefCell::new(Histogram::new()),
    });
    let tasks = tokio::task::LocalSet::new();
    let began = Instant::now();
    let running: Vec<_> = clients
        .drain(..)
        .enumerate()
        .map(|(number, client)| {
            let (tally, objects) = (Rc::clone(&tally), Rc::clone(objects));
            tasks.spawn_local(one_client(client, number as u64, work, limit, began, tally, objects))
        })
        .collect();
    tasks.await;
    let elapsed = began.elapsed();
    for task in running {
        // A client whose task panicked is lost. The others still count.
        if let Ok(client) = task.await {
            clients.push(client);
        }
    }
    let latencies = tally.latencies.replace(Histogram::new());
    Measurement {
        operations: latencies.total(),
        bytes: tally.bytes.get(),
        errors: tally.errors.get(),
        first_error: tally.first_error.take(),
        elapsed,
        latencies,
    }
}

async fn one_client(
    mut client: BenchClient,
    number: u64,
    work: Work,
    limit: StepLimit,
    began: Instant,
    tally: Rc<Tally>,
    objects: Rc<TestObjects>,
) -> BenchClient {
    let mut chooser = Chooser::new((u64::from(objects.loaded.seed) << 32) + number * 1_000 + work as u64 + 1);
    while began.elapsed() < limit.time {
        let index = tally.started.get();
        if index >= limit.operations_max {
            break;
        }
        tally.started.set(index + 1);
        let asked = Instant::now();
        match perform(&mut client, work, index, &mut chooser, &objects).await {
            Ok(bytes) => {
                tally.latencies.borrow_mut().record(asked.elapsed());
                tally.bytes.set(tally.bytes.get() + bytes);
            }
            Err(RequestFailure(what)) => {
                tally.errors.set(tally.errors.get() + 1);
                tally.first_error.borrow_mut().get_or_insert(what);
                // Without a pause, a refused connection would turn the loop into a busy one.
                tokio::time::sleep(Duration::from_millis(10)).await;
            }
        }
    }
    client
}

async fn perform(
    client: &mut BenchClient,
    work: Work,
    index: u64,
    chooser: &mut Chooser,
    objects: &TestObjects,
) -> Result<u64, RequestFailure> {
    let new_key = |number: u64| format!("new/{}/{work:?}/{:016x}", objects.began_ms, mix(number));
    let (loaded, small_bytes) = (objects.loaded, objects.loaded.bytes as u64);
    let (body, sent) = (&objects.small[0], |_| small_bytes);
    match work {
        Work::PutNew => client.put(&new_key(index), body).await,
        Work::PutIfAbsent => client
            .put_if(&new_key(index), body, Some(IF_ABSENT), &[200])
            .await
            .map(sent),
        Work::PutSame => client.put(SAME_KEY, body).await,
        Work::PutIfMatch => {
            let etag = objects.same_etag.borrow().clone();
            client
                .put_if(SAME_KEY, body, Some(("if-match", &etag)), &[200])
                .await
                .map(sent)
        }
        Work::PutRace => client
            .put_if(&new_key(index / RACERS), body, Some(IF_ABSENT), &[200, 412])
            .await
            .map(sent),
        Work::GetSame | Work::GetCurrent => client.get(SAME_KEY, small_bytes).await,
        Work::EnableVersioning => client.configure_bucket("versioning", VERSIONING_XML.into()).await,
        Work::RemoveVersions => {
            let id = objects.versions_to_remove.borrow()[index as usize].clone();
            client.delete(SAME_KEY, Some(&id)).await.map(|()| 0)
        }
        Work::CreateBuckets => {
            client.bucket_number = index;
            client.create_bucket().await.map(|()| 0)
        }
        Work::PutTags => client.configure_bucket("tagging", tags_xml(&new_key(index))).await,
        Work::PutCors => client.configure_bucket("cors", cors_xml(&new_key(index))).await,
        Work::Churn => {
            let key = new_key(index);
            let sent = client.put(&key, body).await? + client.put(&key, &objects.small[1]).await?;
            client.delete(&key, None).await.map(|()| sent)
        }
        Work::Load => {
            let key = objects.locate(client, loaded.skipped + index);
            client.put(&key, chooser.pick(&objects.small)).await
        }
        Work::PutSmall => {
            let replaces = loaded.count > 0 && chooser.below(2) == 0;
            let number = if replaces {
                chooser.below(loaded.count)
            } else {
                take_next(&objects.next_new_small)
            };
            let key = objects.locate(client, number);
            client.put(&key, chooser.pick(&objects.small)).await
        }
        Work::GetSmall => {
            let key = objects.locate(client, chooser.below(loaded.count));
            client.get(&key, small_bytes).await
        }
        Work::GetOnce => {
            let key = objects.locate(client, shuffled(loaded.skipped + index, loaded.count));
            client.get(&key, small_bytes).await
        }
        Work::ListPage | Work::ListVersions => {
            let key = objects.locate(client, chooser.below(loaded.count));
            client.list(&key, work == Work::ListVersions).await
        }
        Work::PutMedium => {
            let sent = client
                .put(&format!("medium/{index:08}"), chooser.pick(&objects.medium))
                .await?;
            // Clients finish out of order, so object `count - 1` may be missing for a moment. A
            // read of it would count as an error, which is rare enough.
            objects.medium_stored.set(objects.medium_stored.get() + 1);
            Ok(sent)
        }
        Work::GetMedium => {
            let key = format!("medium/{:08}", chooser.below(objects.medium_stored.get()));
            client.get(&key, MEDIUM_BYTES as u64).await
        }
        Work::PutParts => {
            let sent = client
                .put_in_parts(&format!("parts/{index:08}"), &objects.part, PARTS)
                .await?;
            objects.parts_stored.set(objects.parts_stored.get() + 1);
            Ok(sent)
        }
        Work::GetParts => {
            let key = format!("parts/{:08}", chooser.below(objects.parts_stored.get()));
            client.get(&key, PART_BYTES as u64 * u64::from(PARTS)).await
        }
    }
}

/// Each document differs from the last, so that no server can skip the change.
fn tags_xml(value: &str) -> String {
    format!("<Tagging><TagSet><Tag><Key>run</Key><Value>{value}</Value></Tag></TagSet></Tagging>")
}

fn cors_xml(id: &str) -> String {
    format!(
        "<CORSConfiguration><CORSRule><ID>{id}</ID><AllowedMethod>GET</AllowedMethod>\
         <AllowedOrigin>https://example.org</AllowedOrigin></CORSRule></CORSConfiguration>"
    )
}

/// A permutation of `0..count`. Gets in the order of loading would profit from read-ahead.
fn shuffled(index: u64, count: u64) -> u64 {
    (u128::from(index) * u128::from(STRIDE) % u128::from(count)) as u64
}

fn take_next(counter: &Cell<u64>) -> u64 {
    let next = counter.get();
    counter.set(next + 1);
    next
}

/// Spreads keys over the key space, so that loading and reading do not follow its order. Keys do
/// not repeat, because `mix` is a bijection. The first digit makes 16 folders for listings with a
/// delimiter.
fn small_key(index: u64) -> String {
    let scattered = mix(index);
    format!("small/{:x}/{:015x}", scattered >> 60, scattered & (u64::MAX >> 4))
}

/// The finaliser of splitmix64, a bijection.
fn mix(index: u64) -> u64 {
    let mut z = index.wrapping_add(0x9E37_79B9_7F4A_7C15);
    z = (z ^ (z >> 30)).wrapping_mul(0xBF58_476D_1CE4_E5B9);
    z = (z ^ (z >> 27)).wrapping_mul(0x94D0_49BB_1331_11EB);
    z ^ (z >> 31)
}

/// Seeded choices, so that each run requests the same keys.
struct Chooser {
    state: u64,
}

impl Chooser {
    fn new(seed: u64) -> Self {
        Self { state: mix(seed) | 1 }
    }

    fn below(&mut self, bound: u64) -> u64 {
        self.state = self.state.wrapping_add(1);
        mix(self.state) % bound.max(1)
    }

    fn pick<'a>(&mut self, bodies: &'a [RequestBody]) -> &'a RequestBody {
        &bodies[self.below(bodies.len() as u64) as usize]
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeSet;

    #[test]
    fn keys_do_not_repeat_and_are_scattered() {
        let keys: Vec<String> = (0..10_000).map(small_key).collect();
        assert_eq!(keys.iter().collect::<BTreeSet<_>>().len(), keys.len());
        let rising = keys.windows(2).filter(|pair| pair[0] < pair[1]).count();
        assert!((4_500..5_500).contains(&rising), "{rising} of 9,999 neighbours rise");
    }

    #[test]
    fn shuffling_visits_each_key_once() {
        for count in [1, 2, 6_000, 8_192] {
            let visited: BTreeSet<u64> = (0..count).map(|index| shuffled(index, count)).collect();
            assert!(visited.into_iter().eq(0..count));
        }
    }

    #[test]
    fn choices_stay_below_their_bound_and_repeat_with_their_seed() {
        let (mut one, mut again) = (Chooser::new(3), Chooser::new(3));
        for _ in 0..1_000 {
            let chosen = one.below(17);
            assert!(chosen < 17);
            assert_eq!(chosen, again.below(17));
        }
    }
}
