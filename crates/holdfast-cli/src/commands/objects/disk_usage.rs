//! `du`: adds up the sizes of objects by folder.
//!
//! A listing has the keys of a folder one after the other. So only the folders above the current key are in memory,
//! and each is printed when the listing leaves it.

use clap::Args;
use holdfast_client::HfUri;
use holdfast_client::s3::S3Client;
use holdfast_terminal::connection::{RestUrlArgs, S3Args};
use holdfast_terminal::failure::Failure;
use holdfast_terminal::input::byte_size::show_bytes;
use holdfast_terminal::print::Printer;
use holdfast_terminal::progress::Spinner;
use holdfast_terminal::wording::{amount, grouped};
use serde_json::json;

use crate::commands::objects::file_tree::as_folder;
use crate::commands::objects::object_walk::{ObjectWalk, given_or_all_buckets};
use crate::commands::versions::past::Viewpoint;
use crate::commands::versions::selection::{KeyTree, VersionPages};

/// Show how much is stored in each folder or bucket
///
/// Sizes are those of the objects. On the disks, each copy takes that much again.
#[derive(Args, Debug)]
pub struct DuArgs {
    /// What to add up, as hf://BUCKET or hf://BUCKET/FOLDER. Without it, all buckets
    pub uri: Option<HfUri>,
    /// Show folders down to this many levels; 0 shows only the total [default: 1, or 0 for all buckets]
    #[arg(short, long, value_name = "LEVELS")]
    pub depth: Option<usize>,
    /// Count old versions and delete markers, too
    #[arg(long)]
    pub versions: bool,
    /// Show sizes in bytes
    #[arg(short, long)]
    pub bytes: bool,
    #[command(flatten)]
    pub s3: S3Args,
    #[command(flatten)]
    pub rest: RestUrlArgs,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
struct Sum {
    objects: u64,
    bytes: u64,
    markers: u64,
}

impl Sum {
    const MARKER: Self = Self {
        objects: 0,
        bytes: 0,
        markers: 1,
    };

    const fn object(bytes: u64) -> Self {
        Self {
            objects: 1,
            bytes,
            markers: 0,
        }
    }

    const fn add(&mut self, other: Self) {
        self.objects += other.objects;
        self.bytes += other.bytes;
        self.markers += other.markers;
    }
}

/// The running sums of the folders that contain the current key of a listing.
struct FolderSums {
    root_bytes: usize,
    depth: usize,
    total: Sum,
    /// The folders that contain the current key, the outermost first.
    open: Vec<(String, Sum)>,
    /// The folders that the listing has left, and that have not been printed yet.
    complete: Vec<(String, Sum)>,
}

impl FolderSums {
    fn new(root: &str, depth: usize) -> Self {
        Self {
            root_bytes: as_folder(root).len(),
            depth,
            total: Sum::default(),
            open: Vec::new(),
            complete: Vec::new(),
        }
    }

    fn add(&mut self, key: &str, added: Sum) {
        self.leave_folders_without(key);
        let slashes = key.match_indices('/').filter(|(at, _)| *at >= self.root_bytes);
        for (at, _) in slashes.take(self.depth).skip(self.open.len()) {
            self.open.push((key[..=at].to_owned(), Sum::default()));
        }
        for sum in self.open.iter_mut().map(|(_, sum)| sum).chain([&mut self.total]) {
            sum.add(added);
        }
    }

    fn leave_folders_without(&mut self, key: &str) {
        while let Some(left) = self.open.pop_if(|(folder, _)| !key.starts_with(folder.as_str())) {
            self.complete.push(left);
        }
    }
}

struct UsageReport<'a> {
    args: &'a DuArgs,
    out: Printer,
    spinner: Spinner,
}

pub async fn run(du: DuArgs, json: bool) -> Result<(), Failure> {
    let s3 = du.s3.client()?;
    let mut report = UsageReport {
        args: &du,
        out: Printer::new(json),
        spinner: Spinner::new(json),
    };
    let mut total = Sum::default();
    for root in given_or_all_buckets(&s3, du.uri.clone()).await? {
        total.add(report.print_tree(&s3, &root).await?);
    }
    if du.uri.is_none() {
        report.print(None, total)?;
    }
    Ok(())
}

impl UsageReport<'_> {
    async fn print_tree(&mut self, s3: &S3Client, root: &HfUri) -> Result<Sum, Failure> {
        let depth = self.args.depth.unwrap_or(usize::from(self.args.uri.is_some()));
        let mut sums = FolderSums::new(&root.key, depth);
        if self.args.versions {
            let rest = self.args.rest.client(&self.args.s3)?;
            for keys in KeyTree::of(&rest, root).await.selections() {
                let mut pages = VersionPages::new(&rest, &root.bucket, keys);
                while let Some(page) = pages.next().await? {
                    for version in &page.versions {
                        let added = if version.delete_marker {
                            Sum::MARKER
                        } else {
                            Sum::object(version.size)
                        };
                        sums.add(&version.key, added);
                    }
                    self.print_complete(root, &mut sums)?;
                }
            }
        } else {
            let mut walk = ObjectWalk::new(s3, root);
            while let Some(page) = walk.next().await? {
                for object in page {
                    sums.add(&object.key, Sum::object(object.size));
                }
                self.print_complete(root, &mut sums)?;
            }
        }
        if sums.total == Sum::default() && !root.key.is_empty() {
            return Err(Viewpoint::Now.no_such_prefix(&root.with_key(as_folder(&root.key))));
        }
        sums.leave_folders_without("");
        self.print_complete(root, &mut sums)?;
        self.print(Some(root), sums.total)?;
        Ok(sums.total)
    }

    fn print_complete(&mut self, root: &HfUri, sums: &mut FolderSums) -> Result<(), Failure> {
        let Sum { objects, bytes, .. } = sums.total;
        let so_far = format!("{root}: {}, {} so far", amount(objects, "object"), show_bytes(bytes));
        self.spinner.show(&so_far);
        let mut folders = sums.complete.drain(..);
        folders.try_for_each(|(folder, sum)| self.print(Some(&root.with_key(folder)), sum))
    }

    /// Prints one line of `du`. A `place` of `None` stands for the total of all buckets.
    fn print(
        &mut self,
        place: Option<&HfUri>,
        Sum {
            objects,
            bytes,
            markers,
        }: Sum,
    ) -> Result<(), Failure> {
        let size = if self.args.bytes {
            bytes.to_string()
        } else {
            show_bytes(bytes)
        };
        let noun = if self.args.versions { "version" } else { "object" };
        let plural = if objects == 1 { " " } else { "s" };
        let place = place.map(HfUri::to_string);
        let name = place.as_deref().unwrap_or("total");
        let mut text = format!("{size:>10}  {:>11} {noun}{plural}  {name}", grouped(objects));
        let mut fields = json!({ "place": place, "objects": objects, "bytes": bytes });
        if self.args.versions {
            fields["delete_markers"] = markers.into();
        }
        if markers > 0 {
            text = format!("{text}  (and {})", amount(markers, "delete marker"));
        }
        self.out.line(text, || fields)?;
        self.spinner.suspend(|| self.out.flush())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn folders(root: &str, depth: usize, keys: &[&str]) -> Vec<(String, u64)> {
        let mut sums = FolderSums::new(root, depth);
        for key in keys {
            sums.add(key, Sum::object(1));
        }
        sums.leave_folders_without("");
        assert_eq!(sums.total.objects, keys.len() as u64);
        sums.complete.into_iter().map(|(name, sum)| (name, sum.bytes)).collect()
    }

    #[test]
    fn a_folder_follows_the_folders_in_it() {
        let keys = ["a", "a-b/x", "a/", "a/b/c/d", "a/b/e", "a/f", "ü//x"];
        let expected = [("a-b/", 1), ("a/b/", 2), ("a/", 4), ("ü//", 1), ("ü/", 1)];
        assert_eq!(
            folders("", 2, &keys),
            expected.map(|(name, sum)| (name.to_owned(), sum))
        );
        assert_eq!(folders("", 0, &keys), []);
    }

    #[test]
    fn depth_is_counted_from_the_root() {
        assert_eq!(
            folders("a", 1, &["a", "a/", "a/b/c/d", "a/e"]),
            [("a/b/".to_owned(), 1)]
        );
    }
}
