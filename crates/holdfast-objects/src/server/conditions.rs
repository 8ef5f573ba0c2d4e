//! Conditions: what a part of this member knows to be wrong, and the status of every node must show.
//!
//! Each condition has the id of the health finding that reports it. The feature that raises it defines that id.
//! `holdfast-status/src/health/conditions.rs` says how to add one.

use std::collections::BTreeMap;
use std::time::Duration;

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::time::Instant;

/// The condition that the clock is far from the last stored time. Count: the distance in ms. Detail: its direction.
pub const CLOCK_JUMPED: &str = "clock_jumped";
/// The condition that the server has dropped lines of its own log. Count: the lines.
pub const LOG_DROPPED: &str = "log_dropped";
/// The condition that temporary keys have a session policy that cannot do what it says (rule I8). Count: the keys.
/// Detail: the client that got the last one, and the flaw.
pub const SESSION_POLICY_UNENFORCED: &str = "session_policy_unenforced";

/// How long after the last dropped line or record of a log the status still shows the drops.
pub const DROPS_SHOW_FOR: Duration = Duration::from_secs(15 * 60);

/// Most bytes of a condition's detail, because a member's report is one datagram. A long report cuts it further.
const DETAIL_BYTES_MAX: usize = 160;

#[derive(Clone, PartialEq, Eq, Default, Debug, Serialize, Deserialize)]
#[serde(default)]
pub struct RaisedCondition {
    /// How many things the condition concerns. The condition's kind defines what is counted.
    pub count: u64,
    /// Names or figures for the health finding. The text may arrive truncated or empty, and must hold no secret.
    pub detail: String,
}

impl RaisedCondition {
    pub fn cut_detail(&mut self, bytes_max: usize) {
        if self.detail.len() > bytes_max {
            let fits = |end: &usize| self.detail.is_char_boundary(*end) && end + '…'.len_utf8() <= bytes_max;
            let end = (1..bytes_max).rev().find(fits);
            self.detail = end.map_or_else(String::new, |end| format!("{}…", &self.detail[..end]));
        }
    }
}

struct HeldCondition {
    raised: RaisedCondition,
    /// When the condition ends by itself. With `None`, it holds until it is cleared.
    until: Option<Instant>,
}

impl HeldCondition {
    fn new(count: u64, detail: String, until: Option<Instant>) -> Self {
        let mut raised = RaisedCondition { count, detail };
        raised.cut_detail(DETAIL_BYTES_MAX);
        Self { raised, until }
    }

    fn holds(&self) -> bool {
        self.until.is_none_or(|until| Instant::now() < until)
    }
}

/// The conditions that hold on this member, by the name of their kind.
#[derive(Default)]
pub struct MemberConditions(Mutex<BTreeMap<String, HeldCondition>>);

impl MemberConditions {
    /// Raises a condition, or replaces the one of its kind. Returns whether it is new, so the caller can log it once.
    pub fn raise(&self, kind: &str, count: u64, detail: impl Into<String>) -> bool {
        let condition = HeldCondition::new(count, detail.into(), None);
        self.0.lock().insert(kind.to_owned(), condition).is_none()
    }

    /// Counts events in a condition that holds for at least `duration`, and then ends by itself. The detail replaces
    /// that of earlier events. Returns whether the condition is new.
    pub fn count_for(&self, duration: Duration, kind: &str, count: u64, detail: impl Into<String>) -> bool {
        let mut all = self.0.lock();
        let earlier = all.remove(kind).filter(HeldCondition::holds);
        let (earlier_count, until) = earlier.as_ref().map_or((0, None), |it| (it.raised.count, it.until));
        let until = until.max(Some(Instant::now() + duration));
        all.insert(
            kind.to_owned(),
            HeldCondition::new(earlier_count + count, detail.into(), until),
        );
        earlier.is_none()
    }

    /// Clears a condition, and returns whether it had been raised.
    pub fn clear(&self, kind: &str) -> bool {
        self.0.lock().remove(kind).is_some()
    }

    pub fn all(&self) -> BTreeMap<String, RaisedCondition> {
        let all = self.0.lock();
        let holding = all.iter().filter(|(_, held)| held.holds());
        holding
            .map(|(kind, held)| (kind.clone(), held.raised.clone()))
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn counted_events_add_up_until_the_longest_duration_is_over() {
        let conditions = MemberConditions::default();
        assert!(conditions.count_for(Duration::ZERO, LOG_DROPPED, 7, ""));
        assert!(conditions.all().is_empty());
        assert!(conditions.count_for(DROPS_SHOW_FOR, LOG_DROPPED, 2, ""));
        assert!(!conditions.count_for(Duration::ZERO, LOG_DROPPED, 3, ""));
        assert_eq!(conditions.all()[LOG_DROPPED].count, 5);
    }
}
