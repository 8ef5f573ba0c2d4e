//! What a failback reports to its operator: the differences, and each write on which the sites disagree.

use std::collections::HashSet;

use holdfast_client::shell_quote::quote;
use holdfast_s3::encoding::time::iso_date;
use holdfast_s3::model::object_headers;
use holdfast_s3::portable::PortableVersion;
use holdfast_terminal::failure::Failure;
use holdfast_terminal::input::byte_size::show_bytes;
use holdfast_terminal::print::{Printer, short_date};
use holdfast_terminal::wording::{amount, grouped};
use holdfast_types::amended_header::AmendedHeader;
use serde::Serialize;
use serde_json::json;

use super::plan::{KeyStep, WriteFate};

#[derive(Clone, Copy, Default, Debug, Serialize)]
pub struct FailbackCounts {
    pub copied: u64,
    pub copied_bytes: u64,
    pub deleted: u64,
    pub amended: u64,
}

impl FailbackCounts {
    pub const fn add(&mut self, step: &KeyStep) {
        match step {
            KeyStep::Copy(version) => {
                (self.copied, self.copied_bytes) = (self.copied + 1, self.copied_bytes + version.size)
            }
            KeyStep::Delete(_) => self.deleted += 1,
            KeyStep::Amend(_) => self.amended += 1,
            KeyStep::Keep(_) => {}
        }
    }

    pub fn text(self) -> String {
        format!(
            "{} ({}), {}, and the tags, ACL or lock of {}",
            amount(self.copied, "version"),
            show_bytes(self.copied_bytes),
            amount(self.deleted, "deletion"),
            grouped(self.amended)
        )
    }
}

pub struct FailbackReport {
    pub out: Printer,
    /// The differences between origin and replica that were printed, because each comparison finds most of them again.
    printed: HashSet<(String, String, u64, WriteFate)>,
}

impl FailbackReport {
    pub fn new(json: bool) -> Self {
        Self {
            out: Printer::for_changes(json),
            printed: HashSet::new(),
        }
    }

    pub fn has_fates(&self) -> bool {
        !self.printed.is_empty()
    }

    pub fn has_printed(&self, version: &PortableVersion, fate: WriteFate) -> bool {
        self.printed
            .contains(&(version.key.clone(), version.id.clone(), version.date_ms, fate))
    }

    pub fn count(&self, fate: WriteFate) -> u64 {
        self.printed.iter().filter(|(.., printed)| *printed == fate).count() as u64
    }

    /// Prints a line for people, and nothing with `--json`.
    pub fn say(&mut self, text: &str) -> Result<(), Failure> {
        if !self.out.is_json() {
            self.out.line(text, || json!(null))?;
        }
        self.out.flush()
    }

    pub fn print_fate(&mut self, version: &PortableVersion, fate: WriteFate) -> Result<(), Failure> {
        if !self.has_fates() {
            self.say("Where the sites disagree:")?;
        }
        if !self
            .printed
            .insert((version.key.clone(), version.id.clone(), version.date_ms, fate))
        {
            return Ok(());
        }
        let [tags, acl, lock] = [AmendedHeader::Tags, AmendedHeader::Acl, AmendedHeader::Lock]
            .map(|header| object_headers::get(&version.headers, header.name()));
        let write = if version.is_marker { "delete marker" } else { "object" };
        let [tag_text, acl_text, lock_text] = [tags, acl, lock].map(|value| value.unwrap_or("none"));
        let words = match fate {
            WriteFate::Current => format!("the {write} never arrived; it stays current"),
            WriteFate::Noncurrent => format!("the {write} never arrived; it stays as a noncurrent version"),
            WriteFate::Saved => "the object never arrived; it is saved in another bucket, and replaced".to_owned(),
            WriteFate::Deleted => "the deletion never arrived; it still holds".to_owned(),
            WriteFate::Overwritten => "the deletion never arrived; the replica's object replaces it".to_owned(),
            WriteFate::Unexpired => "the expiry never arrived; it is undone, and the rules judge again".to_owned(),
            WriteFate::Undeleted => {
                "the replica has removed, lost or never got the delete marker; the object comes back".to_owned()
            }
            WriteFate::Hidden => {
                "the replica lacks the delete marker; it stays, and will hide the object there, too".to_owned()
            }
            WriteFate::Reverted => {
                format!("tags {tag_text}, ACL {acl_text} and lock {lock_text} give way to the replica's")
            }
            WriteFate::Amended => {
                format!("a change never arrived; it replaces the replica's tags {tag_text} and ACL {acl_text}")
            }
            WriteFate::Removed => format!("the {write} is gone at the replica; it is deleted here, too"),
            WriteFate::Restored => "it is gone here, but the replica still has it; it comes back".to_owned(),
            WriteFate::Withheld => "it is gone here, and stays only at the replica".to_owned(),
            WriteFate::Locked => "the replica lacks its lock, which still holds".to_owned(),
        };
        let (date, key) = (iso_date(version.date_ms), quote(&version.key));
        let id = if version.id == "null" {
            String::new()
        } else {
            format!(" ({})", version.id)
        };
        self.out
            .line(format_args!("  {}  {key}{id}: {words}", short_date(&date)), || {
                json!({"kind": "key", "key": version.key, "version": version.id, "date": date, "fate": fate,
                "is_marker": version.is_marker, "tags": tags, "acl": acl, "lock": lock})
            })?;
        self.out.flush()
    }
}
