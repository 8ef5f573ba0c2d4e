//! The routes for the cluster: its health, members, layout and repairs.

use bytes::Bytes;
use reqwest::Method;

use crate::connection::error_chain;
use crate::error::Error;
use crate::rest::answer::field;
use crate::rest::problem::unreadable;
use crate::rest::{Call, EventReader, RestAnswer, RestClient};
use crate::types::cluster::{
    AcceptedClock, ClusterJson, FreeingSpace, JoinInvitation, MaintenanceState, ResumedExpiry,
};
use crate::types::layout::{ChangeApplied, ChangePreviewed, ChangeRequest, HostRenaming, LayoutStatus};
use crate::types::objects::ObjectPage;
use crate::types::protection::MaintenancePreview;
use crate::types::recovery::{Recovery, RecoveryConsent, RecoveryRequest};
use crate::types::repair::{LostPage, OrphanCounts, OrphanRemoved, RepairStatus, UnreadablePage};
use crate::types::ring::{ChordRoute, ChordTableJson};
use crate::types::versions::VersionPageJson;
use crate::types::zones::ChangeWithZones;
use crate::uri::HfUri;

impl RestClient {
    /// The health and the members of the cluster, as the contacted node sees them.
    pub async fn cluster(&self) -> Result<RestAnswer<ClusterJson>, Error> {
        self.ask(Call::new(Method::GET, &["cluster"])).await
    }

    /// Puts a member, given by name or id, in maintenance. `host:NAME` stands for all members of a host.
    pub async fn begin_maintenance(&self, member: &str) -> Result<RestAnswer<MaintenanceState>, Error> {
        self.ask(Call::new(Method::POST, &["cluster", "members", member, "maintenance"]).empty_json())
            .await
    }

    /// Says whether requests would fail while a member or a host is stopped. It changes nothing.
    pub async fn preview_maintenance(&self, member: &str) -> Result<RestAnswer<MaintenancePreview>, Error> {
        self.ask(Call::new(Method::GET, &["cluster", "members", member, "maintenance"]))
            .await
    }

    pub async fn end_maintenance(&self, member: &str) -> Result<RestAnswer<MaintenanceState>, Error> {
        self.ask(Call::new(
            Method::DELETE,
            &["cluster", "members", member, "maintenance"],
        ))
        .await
    }

    /// Creates a token with which new nodes join.
    pub async fn create_join_token(&self) -> Result<RestAnswer<JoinInvitation>, Error> {
        self.ask(Call::new(Method::POST, &["cluster", "join-token"]).empty_json())
            .await
    }

    /// Resumes the expiry that a salvage has paused.
    pub async fn resume_expiry(&self) -> Result<RestAnswer<ResumedExpiry>, Error> {
        self.ask(Call::new(Method::POST, &["cluster", "resume-expiry"]).empty_json())
            .await
    }

    /// Declares that the cluster's clock is right, so that expiry resumes after a jump.
    pub async fn accept_clock(&self) -> Result<RestAnswer<AcceptedClock>, Error> {
        self.ask(Call::new(Method::POST, &["cluster", "accept-clock"]).empty_json())
            .await
    }

    /// Makes the contacted node free the space of deleted objects soon.
    pub async fn free_space(&self) -> Result<RestAnswer<FreeingSpace>, Error> {
        self.ask(Call::new(Method::POST, &["free-space"]).empty_json()).await
    }

    pub async fn layout_status(&self) -> Result<RestAnswer<LayoutStatus>, Error> {
        self.ask(Call::new(Method::GET, &["layout", "status"])).await
    }

    /// Previews the effect of a layout change, without applying it.
    pub async fn preview_layout_change(&self, change: &ChangeRequest) -> Result<RestAnswer<ChangePreviewed>, Error> {
        self.ask(Call::new(Method::POST, &["layout", "preview"]).json(change))
            .await
    }

    /// Like [`Self::preview_layout_change`], for a change that may also set how zones count, or concern a witness.
    pub async fn preview_change_with_zones(
        &self,
        change: &ChangeWithZones,
    ) -> Result<RestAnswer<ChangePreviewed>, Error> {
        self.ask(Call::new(Method::POST, &["layout", "preview"]).json(change))
            .await
    }

    /// Applies a layout change exactly as the server has previewed it, including any fields of a later release.
    pub async fn apply_layout_change(
        &self,
        previewed: &RestAnswer<ChangePreviewed>,
    ) -> Result<RestAnswer<ChangeApplied>, Error> {
        self.ask(Call::new(Method::POST, &["layout", "apply"]).json(field!(previewed.change).json()))
            .await
    }

    /// Gives a host another name. No data move.
    pub async fn rename_host(&self, old: &str, new: &str) -> Result<RestAnswer<ChangeApplied>, Error> {
        let (old, new) = (old.to_owned(), new.to_owned());
        self.ask(Call::new(Method::POST, &["layout", "rename-host"]).json(&HostRenaming { old, new }))
            .await
    }

    /// Reports what is broken in the cluster, and proposes the safest recovery step. Changes nothing.
    pub async fn recovery(&self) -> Result<RestAnswer<Recovery>, Error> {
        self.ask(Call::new(Method::GET, &["cluster", "recovery"])).await
    }

    /// Carries out the recovery proposal with this id, unless the cluster has changed since it was proposed.
    pub async fn recover(&self, id: &str, give_up: bool) -> Result<RestAnswer<ChangeApplied>, Error> {
        let id = id.to_owned();
        self.ask(Call::new(Method::POST, &["cluster", "recovery"]).json(&RecoveryRequest { id, give_up }))
            .await
    }

    /// Carries out a recovery proposal to admit nodes that returned with an empty disk, unlike [`Self::recover`].
    pub async fn admit_returning_nodes(&self, id: &str) -> Result<RestAnswer<ChangeApplied>, Error> {
        let consent = RecoveryConsent {
            id: id.to_owned(),
            admit: true,
            ..RecoveryConsent::default()
        };
        self.ask(Call::new(Method::POST, &["cluster", "recovery"]).json(&consent))
            .await
    }

    /// Carries out a recovery proposal that leaves no bucket and no access key, unlike [`Self::recover`].
    pub async fn give_up_registry(&self, id: &str) -> Result<RestAnswer<ChangeApplied>, Error> {
        let consent = RecoveryConsent {
            id: id.to_owned(),
            give_up: true,
            accept_empty_registry: true,
            ..RecoveryConsent::default()
        };
        self.ask(Call::new(Method::POST, &["cluster", "recovery"]).json(&consent))
            .await
    }

    /// Starts a repair on the contacted node, or joins its running repair. Only one node of the cluster needs
    /// `check_objects`.
    pub async fn start_repair(&self, check_objects: bool) -> Result<RestAnswer<RepairStatus>, Error> {
        self.ask(Call::new(Method::POST, &["repair"]).query(&[("check_objects", &check_objects.to_string())]))
            .await
    }

    pub async fn repair_status(&self) -> Result<RestAnswer<RepairStatus>, Error> {
        self.ask(Call::new(Method::GET, &["repair"])).await
    }

    /// A page of the objects whose data are lost. `after` is empty, or `next` of the previous page.
    pub async fn lost_objects(&self, after: &str) -> Result<RestAnswer<LostPage>, Error> {
        self.ask(Call::new(Method::GET, &["lost-objects"]).query(&[("after", after)]))
            .await
    }

    /// Checks one page of all objects, and returns the unreadable ones. `after` is empty, or `next` of the previous
    /// page. Large objects take long, so the client needs [`RestClient::without_timeout`].
    pub async fn check_objects(&self, after: &str) -> Result<RestAnswer<UnreadablePage>, Error> {
        let query = [("after", after)];
        self.ask(
            Call::new(Method::POST, &["lost-objects", "check"])
                .query(&query)
                .repeatable(),
        )
        .await
    }

    /// Uploads records and pieces from old disks, so that the cluster can take what it has lost, and returns the
    /// encoded outcome of each. Only `holdfast salvage` can encode `offers`.
    #[doc(hidden)]
    pub async fn salvage(&self, offers: Vec<u8>) -> Result<Bytes, Error> {
        let call = Call::new(Method::POST, &["salvage"]).body("application/octet-stream", offers);
        let outcomes = self.send(&call.repeatable()).await?.bytes().await;
        outcomes.map_err(|error| unreadable(&error_chain(&error)))
    }

    /// Lists the deleted buckets of which the contacted node still holds objects.
    pub async fn orphan_counts(&self) -> Result<RestAnswer<OrphanCounts>, Error> {
        self.ask(Call::new(Method::GET, &["orphans"])).await
    }

    /// A page of the objects of a deleted bucket.
    pub async fn orphans(&self, bucket_id: &str, after: &str) -> Result<RestAnswer<ObjectPage>, Error> {
        self.ask(Call::new(Method::GET, &["orphans", bucket_id]).query(&[("after", after)]))
            .await
    }

    /// A page of the versions and delete markers of a deleted bucket: the first one, or the one that follows `previous`.
    pub async fn orphaned_versions(
        &self,
        bucket_id: &str,
        previous: Option<&VersionPageJson>,
    ) -> Result<RestAnswer<VersionPageJson>, Error> {
        let mut query = Vec::new();
        query.extend(previous.and_then(|page| Some(("after", page.next.as_deref()?))));
        query.extend(previous.and_then(|page| Some(("after_version", page.next_version.as_deref()?))));
        self.ask(Call::new(Method::GET, &["orphans", bucket_id, "versions"]).query(&query))
            .await
    }

    /// Moves an orphan into the bucket `into`.
    pub async fn recover_orphan(
        &self,
        bucket_id: &str,
        key: &str,
        into: &str,
    ) -> Result<RestAnswer<OrphanRemoved>, Error> {
        self.ask(Call::new(Method::POST, &["orphans", bucket_id]).query(&[("bucket", into), ("key", key)]))
            .await
    }

    pub async fn discard_orphan(&self, bucket_id: &str, key: &str) -> Result<RestAnswer<OrphanRemoved>, Error> {
        self.ask(Call::new(Method::DELETE, &["orphans", bucket_id]).query(&[("key", key)]))
            .await
    }

    /// The Chord routing table of the contacted node.
    pub async fn chord_table(&self) -> Result<RestAnswer<ChordTableJson>, Error> {
        self.ask(Call::new(Method::GET, &["chord"])).await
    }

    /// Looks a key up in the Chord ring, beginning at the contacted node.
    pub async fn chord_lookup(&self, of: &HfUri) -> Result<RestAnswer<ChordRoute>, Error> {
        self.ask(Call::new(Method::GET, &["chord", "lookup"]).query(&[("bucket", &of.bucket), ("key", &of.key)]))
            .await
    }

    /// Subscribes to the events of the contacted node.
    pub async fn events(&self) -> Result<EventReader, Error> {
        self.send(&Call::new(Method::GET, &["cluster", "events"]))
            .await
            .map(EventReader::new)
    }
}
