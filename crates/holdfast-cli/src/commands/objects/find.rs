//! `find`: searches objects by name, size and age.
//!
//! **Weak**: S3 lists only by prefix, so the search reads the name of every object below its starting point.

use clap::Args;
use holdfast_client::HfUri;
use holdfast_client::s3::ObjectEntry;
use holdfast_s3::encoding::time::parse_iso_date_ms;
use holdfast_terminal::connection::S3Args;
use holdfast_terminal::failure::Failure;
use holdfast_terminal::input::arguments;
use holdfast_terminal::input::byte_size::show_bytes;
use holdfast_terminal::input::moment::{self, Moment};
use holdfast_terminal::print::{Printer, note, short_date};
use holdfast_terminal::progress::Spinner;
use holdfast_terminal::wording::{amount, grouped};
use unicode_normalization::UnicodeNormalization;

use crate::commands::objects::file_tree::as_folder;
use crate::commands::objects::list::entry_json;
use crate::commands::objects::object_walk::{ObjectWalk, given_or_all_buckets};
use crate::commands::objects::sync::path_filter::matches;
use crate::commands::versions::past::Viewpoint;

/// Search objects by name, size and age
///
/// An object must meet all conditions. Capital and small letters count as equal.
#[derive(Args, Debug)]
pub struct FindArgs {
    /// Where to search, as hf://BUCKET or hf://BUCKET/FOLDER. Without it, in all buckets
    pub uri: Option<HfUri>,
    #[command(flatten)]
    pub criteria: SearchCriteria,
    /// Stop after this many objects
    #[arg(long, value_name = "COUNT", value_parser = clap::value_parser!(u64).range(1..))]
    pub limit: Option<u64>,
    /// Show dates and sizes, too
    #[arg(short, long)]
    pub long: bool,
    #[command(flatten)]
    pub s3: S3Args,
}

#[derive(Args, Debug, Default)]
pub struct SearchCriteria {
    /// The key has this text anywhere
    #[arg(short, long, value_name = "TEXT", value_parser = lower_case)]
    contains: Option<String>,
    /// The name after the last slash matches this pattern with * and ?, such as '*.jpg'. Repeat it for alternatives
    #[arg(long, value_name = "PATTERN", value_parser = name_pattern)]
    name: Vec<String>,
    /// The object is larger than this, such as 100MB
    #[arg(long, value_name = "SIZE", value_parser = arguments::bytes)]
    larger: Option<u64>,
    /// The object is smaller than this
    #[arg(long, value_name = "SIZE", value_parser = arguments::bytes)]
    smaller: Option<u64>,
    /// The object was written after this time, such as 7d, "2 hours ago" or "2026-03-01 14:30" (UTC)
    #[arg(long, value_name = "TIME", value_parser = moment::lenient_boundary)]
    newer: Option<Moment>,
    /// The object was written before this time
    #[arg(long, value_name = "TIME", value_parser = moment::boundary)]
    older: Option<Moment>,
}

impl SearchCriteria {
    fn are_met_by(&self, object: &ObjectEntry) -> bool {
        let key = folded(&object.key);
        let name = key.trim_end_matches('/').rsplit('/').next().unwrap_or_default();
        let written_ms = || parse_iso_date_ms(&object.modified).unwrap_or_default();
        self.contains.as_ref().is_none_or(|text| key.contains(text))
            && (self.name.is_empty() || self.name.iter().any(|pattern| matches(pattern, name)))
            && self.larger.is_none_or(|bytes| object.size > bytes)
            && self.smaller.is_none_or(|bytes| object.size < bytes)
            && self.newer.is_none_or(|time| written_ms() > time.unix_ms())
            && self.older.is_none_or(|time| written_ms() < time.unix_ms())
    }
}

/// Normalises text for a search: composes accents, which macOS stores apart, and folds case and the final sigma.
fn folded(text: &str) -> String {
    text.nfc().collect::<String>().to_lowercase().replace('ς', "σ")
}

fn lower_case(text: &str) -> Result<String, &'static str> {
    if text.is_empty() {
        return Err("the text is empty, so every object would match");
    }
    Ok(folded(text))
}

fn name_pattern(text: &str) -> Result<String, &'static str> {
    if text.contains('/') {
        return Err("a name has no slash; search in that folder, or use --contains");
    }
    lower_case(text)
}

pub async fn run(find: FindArgs, json: bool) -> Result<(), Failure> {
    let s3 = find.s3.client()?;
    let (mut out, spinner) = (Printer::new(json), Spinner::new(json));
    let (mut searched, mut found) = (0, 0);
    for root in given_or_all_buckets(&s3, find.uri.clone()).await? {
        let mut walk = ObjectWalk::new(&s3, &root);
        while let Some(page) = walk.next().await? {
            searched += page.len() as u64;
            let left = find.limit.map_or(usize::MAX, |limit| (limit - found) as usize);
            let mut hits = page.iter().filter(|object| find.criteria.are_met_by(object)).take(left);
            spinner.suspend(|| {
                hits.try_for_each(|object| {
                    found += 1;
                    print(&mut out, &root, object, find.long)
                })?;
                out.flush()
            })?;
            if Some(found) == find.limit {
                return Ok(());
            }
            spinner.show(&format!(
                "{root}: {} searched, {} found",
                grouped(searched),
                grouped(found)
            ));
        }
        if searched == 0 && !root.key.is_empty() {
            return Err(Viewpoint::Now.no_such_prefix(&root.with_key(as_folder(&root.key))));
        }
    }
    drop(spinner);
    if found == 0 && !json {
        note(format_args!("no match among {}", amount(searched, "object")));
    }
    Ok(())
}

fn print(out: &mut Printer, root: &HfUri, object: &ObjectEntry, is_long: bool) -> Result<(), Failure> {
    let place = root.with_key(&object.key).to_string();
    let text = if is_long {
        format!(
            "{:20}  {:>10}  {place}",
            short_date(&object.modified),
            show_bytes(object.size)
        )
    } else {
        place.clone()
    };
    out.line(text, || {
        let mut fields = entry_json(object);
        fields["bucket"] = root.bucket.as_str().into();
        fields["place"] = place.into();
        fields
    })
}
