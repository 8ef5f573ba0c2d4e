//! Conditions: what a part of this member knows to be wrong, and the status of every node must show.
//!
//! Each condition has the id of the health finding that reports it. The feature that raises it defines that id.
//! `holdfast-status/src/health/conditions.rs` says how to add one.

use std::collections::BTreeMap;

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

/// The clock is far from the last stored time. The count is the distance in milliseconds, and the detail its direction.
pub const CLOCK_JUMPED: &str = "clock_jumped";

/// A report is one datagram, so a detail is cut to this length, and further if the report is too long.
const DETAIL_BYTES_MAX: usize = 160;

#[derive(Clone, PartialEq, Eq, Default, Debug, Serialize, Deserialize)]
#[serde(default)]
pub struct RaisedCondition {
    /// How many things it concerns. The kind says what is counted.
    pub count: u64,
    /// Names or figures for the finding. It may arrive cut or empty, and must hold no secret.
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
    /// Replaces an earlier condition of this kind. Returns whether there was none, so that the caller
    /// can log it once.
    pub fn raise(&self, kind: &str, count: u64, detail: impl Into<String>) -> bool {
        let mut condition = RaisedCondition {
            count,
            detail: detail.into(),
        };
        condition.cut_detail(DETAIL_BYTES_MAX);
        self.0.lock().insert(kind.to_owned(), condition).is_none()
    }

    /// Returns whether the condition was raised.
    pub fn clear(&self, kind: &str) -> bool {
        self.0.lock().remove(kind).is_some()
    }

    pub fn all(&self) -> BTreeMap<String, RaisedCondition> {
        self.0.lock().clone()
    }
}
