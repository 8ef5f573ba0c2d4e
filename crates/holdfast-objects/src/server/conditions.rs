//! Conditions: what a part of this member knows to be wrong, and the status of every node must show.
//!
//! Each condition has the id of the health finding that reports it. The feature that raises it defines that id.
//! `holdfast-status/src/health/conditions.rs` says how to add one.

use std::collections::BTreeMap;

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

/// The condition that the clock is far from the last stored time. Count: the distance in ms. Detail: its direction.
pub const CLOCK_JUMPED: &str = "clock_jumped";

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

/// The conditions that hold on this member, by the name of their kind.
#[derive(Default)]
pub struct MemberConditions(Mutex<BTreeMap<String, RaisedCondition>>);

impl MemberConditions {
    /// Raises a condition, or replaces the one of its kind. Returns whether it is new, so the caller can log it once.
    pub fn raise(&self, kind: &str, count: u64, detail: impl Into<String>) -> bool {
        let mut condition = RaisedCondition {
            count,
            detail: detail.into(),
        };
        condition.cut_detail(DETAIL_BYTES_MAX);
        self.0.lock().insert(kind.to_owned(), condition).is_none()
    }

    /// Clears a condition, and returns whether it had been raised.
    pub fn clear(&self, kind: &str) -> bool {
        self.0.lock().remove(kind).is_some()
    }

    pub fn all(&self) -> BTreeMap<String, RaisedCondition> {
        self.0.lock().clone()
    }
}
