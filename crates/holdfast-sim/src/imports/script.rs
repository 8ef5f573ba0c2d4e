//! Runs the steps of an import as plain `async` functions. There is no runtime: whoever owns a [`Script`] is told what
//! it waits for, and resumes it. So seeds and scripted stories can play the same job.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::future::poll_fn;
use std::pin::Pin;
use std::rc::Rc;
use std::task::{Context, Poll, Waker};

use holdfast_core::layout::LayoutStamp;
use holdfast_core::types::bucket::{Bucket, BucketSettings};
use holdfast_core::types::ids::{ActorId, BucketId, ObjectKey, RequestId, VersionId};
use holdfast_core::types::planted::Planted;
use holdfast_core::wire::request::{Answer, Get, GetOutcome, ObjectCount, Request, WantedBodies, WriteFault};

use super::replication::ReplicationScene;
use crate::checkers::Promise;
use crate::coverage::Situation;
use crate::rng::Rng;
use crate::truth::WrittenObject;
use crate::truth::imports::ImportsTruth;

/// What all scripts of a run share.
pub struct Scene {
    pub truth: ImportsTruth,
    /// The layout, while all members are up and no change is under way.
    pub settled: Option<LayoutStamp>,
    pub(super) now_us: u64,
    pub(super) rng: Rng,
    pub(super) planted: Option<Planted>,
    pub(super) system: BucketSettings,
    /// The newest row that any script has seen of each bucket.
    pub(super) buckets: Vec<Bucket>,
    /// How long a copy may take to commit its chunks.
    pub(super) commit_ms: u64,
    /// Clients begin new requests.
    pub(super) has_clients: bool,
    /// What each attempt at a copy has written, by the actor of its dot.
    pub(super) copied: BTreeMap<ActorId, WrittenObject>,
    pub(super) replication: ReplicationScene,
    pub(super) counts: BTreeMap<BucketId, ObjectCount>,
    pub(super) situations: Vec<Situation>,
    pub(super) findings: Vec<(Promise, String)>,
}

/// What a script waits for.
pub enum Wait {
    Answer(RequestId, Box<Request>),
    /// So many microseconds.
    Pause(u64),
}

/// A job or a client in the middle of its work.
pub struct Script {
    steps: Pin<Box<dyn Future<Output = ()>>>,
    port: Rc<RefCell<Port>>,
}

#[derive(Default)]
struct Port {
    wait: Option<Wait>,
    answer: Option<Answer>,
}

/// A script's access to the scene and the cluster.
pub struct Player {
    scene: Rc<RefCell<Scene>>,
    port: Rc<RefCell<Port>>,
}

impl Scene {
    #[must_use]
    pub fn new(rng: Rng, planted: Option<Planted>, system: BucketSettings, buckets: Vec<Bucket>) -> Self {
        Self {
            truth: ImportsTruth::default(),
            settled: Some(LayoutStamp::FOUNDING),
            now_us: 0,
            rng,
            planted,
            system,
            buckets,
            commit_ms: u64::MAX,
            has_clients: true,
            copied: BTreeMap::new(),
            replication: ReplicationScene::default(),
            counts: BTreeMap::new(),
            situations: Vec::new(),
            findings: Vec::new(),
        }
    }

    pub(super) fn learn(&mut self, bucket: usize, row: &Bucket) {
        if row.settings.version > self.buckets[bucket].settings.version {
            self.buckets[bucket] = row.clone();
        }
    }
}

impl Script {
    pub fn new(scene: &Rc<RefCell<Scene>>, steps: impl AsyncFnOnce(&Player) + 'static) -> Self {
        let port = Rc::default();
        let player = Player {
            scene: Rc::clone(scene),
            port: Rc::clone(&port),
        };
        let steps = Box::pin(async move { steps(&player).await });
        Self { steps, port }
    }

    /// Goes on with the answer that has come, if any. Returns what the script waits for next, or `None` at its end.
    pub fn resume(&mut self, answer: Option<Answer>) -> Option<Wait> {
        self.port.borrow_mut().answer = answer;
        match self.steps.as_mut().poll(&mut Context::from_waker(Waker::noop())) {
            Poll::Ready(()) => None,
            Poll::Pending => self.port.borrow_mut().wait.take(),
        }
    }
}

impl Player {
    pub(super) fn with<T>(&self, change: impl FnOnce(&mut Scene) -> T) -> T {
        change(&mut self.scene.borrow_mut())
    }

    pub(super) fn draw<T>(&self, draw: impl FnOnce(&mut Rng) -> T) -> T {
        self.with(|scene| draw(&mut scene.rng))
    }

    pub(super) fn per_mille(&self, chance: u64) -> bool {
        self.draw(|rng| rng.per_mille(chance))
    }

    pub(super) fn note(&self, situation: Situation) {
        self.with(|scene| scene.situations.push(situation));
    }

    pub(super) fn is_planted(&self, fault: Planted) -> bool {
        self.with(|scene| fault.is(scene.planted))
    }

    pub(super) fn settings(&self, bucket: usize) -> BucketSettings {
        self.with(|scene| scene.buckets[bucket].settings)
    }

    pub(super) fn new_request(&self) -> RequestId {
        RequestId(self.draw(Rng::next_u128))
    }

    async fn wait(&self, wait: Wait) -> Option<Answer> {
        let mut wait = Some(wait);
        poll_fn(|_| {
            let mut port = self.port.borrow_mut();
            port.wait = wait.take();
            if port.wait.is_some() {
                Poll::Pending
            } else {
                Poll::Ready(port.answer.take())
            }
        })
        .await
    }

    pub(super) async fn pause(&self, least_us: u64, most_us: u64) {
        self.wait(Wait::Pause(self.draw(|rng| rng.spread(least_us, most_us))))
            .await;
    }

    /// Sends a request once. `None`: no answer has come.
    pub(super) async fn attempt(&self, id: RequestId, what: Request) -> Option<Answer> {
        self.wait(Wait::Answer(id, Box::new(what))).await
    }

    /// Sends a request, and perhaps repeats it under the same id. `None`: it has failed, other than by a condition.
    pub(super) async fn ask_as(&self, id: RequestId, what: Request) -> Option<Answer> {
        for _ in 0..3 {
            match self.attempt(id, what.clone()).await {
                Some(Answer::WriteFailed(error)) if error.fault == WriteFault::SettingsChanged => {
                    self.note(Situation::SettingsRefused);
                    break;
                }
                Some(Answer::WriteFailed(error)) if !matches!(error.fault, WriteFault::Unmet(_)) => {}
                None | Some(Answer::ReadFailed(_)) => {}
                answer => return answer,
            }
            if self.per_mille(400) {
                break;
            }
            self.pause(100, 200_000).await;
        }
        None
    }

    pub(super) async fn ask(&self, what: Request) -> Option<Answer> {
        self.ask_as(self.new_request(), what).await
    }

    pub(super) async fn get(
        &self,
        settings: BucketSettings,
        key: &ObjectKey,
        version: Option<VersionId>,
    ) -> Option<GetOutcome> {
        let get = Get {
            settings,
            key: key.clone(),
            r: None,
            bodies: if version.is_none() {
                WantedBodies::Newest
            } else {
                WantedBodies::None
            },
            version,
        };
        match self.ask(Request::Get(get)).await? {
            Answer::Got(got) => Some(got),
            _ => None,
        }
    }
}
