//! `cargo xtask book`: the manual and the internals as two searchable books in `target/book`, made by mdBook.
//!
//! Both books share one site, which keeps the layout of the repository, so that a relative link works everywhere. Each has
//! its own search index and sidebar, because mdBook names those files by their hashes. The sidebar comes from the book's
//! page of contents, so that there is no second list of pages.
//!
//! Invariant: the command fails unless every link within the site leads to a file, and to a heading
//! if it names one.
//!
//! **Weak**: links to other sites are not checked.

use crate::process::{self, command};
use crate::setup;
use crate::step::{Outcome, StepFailure};
use crate::tidy::{File, SourceTree, links_in, resolve};
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

const MDBOOK: &str = "mdbook=0.5.2";

struct Book {
    title: &'static str,
    /// The pages before the first part. The last one lists the others.
    front_pages: &'static [&'static str],
    has_internals: bool,
}

/// mdBook copies the first page to the root of the site, where only the links of a page from the root of the repository work.
const MANUAL: Book = Book {
    title: "Holdfast",
    front_pages: &["README.md", "docs/README.md"],
    has_internals: false,
};
const INTERNALS: Book = Book {
    title: "Inside Holdfast",
    front_pages: &["docs/internals/README.md"],
    has_internals: true,
};
const INTERNAL_PATHS: [&str; 4] = ["docs/internals/", "tests/", "ARCHITECTURE.md", "CONTRIBUTING.md"];
/// The default preprocessors would rename each `README.md`, and so break the links to it.
const SETTINGS: &str = r#"
[build]
create-missing = false
use-default-preprocessors = false

[output.html]
hash-files = true
no-section-label = true
smart-punctuation = false
print.enable = false
fold.enable = true
playground.runnable = false
"#;

pub fn run() -> Outcome {
    let tree = SourceTree::read(&process::workspace_root())?;
    let site = process::target_dir().join("book");
    process::empty_dir(&site)?;
    // The manual comes last, so that its front page becomes the root of the site.
    for book in [INTERNALS, MANUAL] {
        let built = book.build(&tree)?;
        process::output(command("cp").arg("-RT").arg(built).arg(&site))?;
    }
    add_linked_files(&tree, &site)?;

    let broken = broken_links(&SourceTree::read(&site)?);
    if !broken.is_empty() {
        return Err(StepFailure::new(
            format!("the site has broken links:\n{}", broken.join("\n")),
            "correct each in the Markdown file of the same name",
        ));
    }
    println!("   open {}", site.join("index.html").display());
    Ok(())
}

impl Book {
    fn pages<'a>(&self, tree: &'a SourceTree) -> Vec<&'a File> {
        let is_internal = |page: &File| INTERNAL_PATHS.iter().any(|path| page.path.starts_with(path));
        Vec::from_iter(tree.markdown().filter(|page| is_internal(page) == self.has_internals))
    }

    /// Returns the directory of the book's files.
    fn build(&self, tree: &SourceTree) -> Outcome<PathBuf> {
        let source = process::target_dir().join("book-source");
        process::empty_dir(&source)?;
        let settings = format!("[book]\ntitle = \"{}\"\n{SETTINGS}", self.title);
        process::write_file(&source.join("book.toml"), &settings)?;
        process::write_file(&source.join("src/SUMMARY.md"), &summary(self, tree))?;
        for page in self.pages(tree) {
            process::write_file(&source.join("src").join(&page.path), &page.text)?;
        }
        process::run(command(mdbook()?).arg("build").arg(&source))?;
        Ok(source.join("book"))
    }
}

fn mdbook() -> Outcome<PathBuf> {
    if process::answers("mdbook", &["--version"]) {
        return Ok("mdbook".into());
    }
    setup::from_conda_forge(MDBOOK, "bin/mdbook").map_err(|_| {
        StepFailure::new(
            "mdBook is missing",
            "run `cargo install mdbook`, or install micromamba, which then fetches it",
        )
    })
}

/// mdBook's table of contents. Each section of the page of contents is a part, with the pages that its list or
/// table links to. A page that is not named there goes below the index of its folder, or else to the end.
fn summary(book: &Book, tree: &SourceTree) -> String {
    let mut unlisted: BTreeMap<&str, &File> = (book.pages(tree).into_iter())
        .map(|page| (page.path.as_str(), page))
        .collect();
    let mut lines: Vec<String> = book
        .front_pages
        .iter()
        .filter_map(|path| unlisted.remove(path).map(entry))
        .collect();
    let contents = book.front_pages.last().and_then(|path| tree.get(path)).into_iter();
    for (index, line) in contents.flat_map(|index| index.text.lines().map(move |line| (index, line))) {
        if let Some(part) = line.strip_prefix("## ") {
            lines.push(format!("\n# {part}\n"));
        }
        if !line.starts_with(|first: char| first == '|' || first == '-' || first.is_ascii_digit()) {
            continue;
        }
        for link in links_in(line, index) {
            let Some(page) = unlisted.remove(link.path.as_str()) else {
                continue;
            };
            lines.push(format!("- {}", entry(page)));
            if page.path.starts_with("docs/") && page.path.ends_with("/README.md") {
                let below = unlisted.extract_if(.., |_, other| other.dir() == page.dir());
                lines.extend(below.map(|(_, other)| format!("  - {}", entry(other))));
            }
        }
    }
    lines.push("\n# More\n".to_owned());
    lines.extend(unlisted.into_values().map(|page| format!("- {}", entry(page))));
    lines.join("\n")
}

fn entry(page: &File) -> String {
    let title = page.text.lines().find_map(|line| line.strip_prefix("# "));
    format!("[{}]({})", title.unwrap_or(&page.path), page.path)
}

/// Copies the pictures and other files of the repository that the pages link to.
fn add_linked_files(tree: &SourceTree, site: &Path) -> Outcome {
    let built = SourceTree::read(site)?;
    let linked: BTreeSet<String> = links(&built).map(|link| link.path).collect();
    for path in &linked {
        let folder = format!("{path}/");
        let below: Vec<&str> = tree
            .paths
            .iter()
            .filter_map(|file| file.strip_prefix(&folder))
            .collect();
        if !below.is_empty() {
            // A static site has no directory listings, so a link to a directory gets a generated index page.
            let items = below
                .iter()
                .map(|name| format!("<li><a href=\"{name}\">{name}</a></li>"));
            let listing = format!("<!DOCTYPE html><h1>{folder}</h1><ul>{}</ul>", items.collect::<String>());
            process::write_file(&site.join(path).join("index.html"), &listing)?;
        }
        let files = tree
            .paths
            .iter()
            .filter(|file| *file == path || file.starts_with(&folder));
        for file in files {
            process::output(command("cp").arg("--parents").arg(file).arg(site))?;
        }
    }
    Ok(())
}

/// A link from a page of the site to a place within the site.
struct SiteLink<'a> {
    page: &'a str,
    path: String,
    anchor: &'a str,
}

fn links(site: &SourceTree) -> impl Iterator<Item = SiteLink<'_>> {
    let pages = site.files.iter().filter(|file| file.path.ends_with(".html"));
    pages.flat_map(|page| {
        let targets = attributes(&page.text, "href").chain(attributes(&page.text, "src"));
        targets.filter(|target| !target.contains(':')).map(|target| {
            let (path, anchor) = target.split_once('#').unwrap_or((target, ""));
            let path = match path {
                "" => page.path.clone(),
                path => resolve(page.dir(), path),
            };
            SiteLink {
                page: &page.path,
                path,
                anchor,
            }
        })
    })
}

/// The values of an attribute in all tags of a page. In text, HTML escapes `<`, so code blocks do not count.
fn attributes<'a>(html: &'a str, name: &str) -> impl Iterator<Item = &'a str> + use<'a> {
    let start = format!(" {name}=\"");
    let tags = html.split('<').filter_map(|rest| Some(rest.split_once('>')?.0));
    tags.filter_map(move |tag| Some(tag.split_once(&start)?.1.split_once('"')?.0))
}

fn broken_links(site: &SourceTree) -> Vec<String> {
    let files: BTreeSet<&str> = site.paths.iter().map(String::as_str).collect();
    let pages = site.files.iter().filter(|file| file.path.ends_with(".html"));
    let anchors: BTreeMap<&str, BTreeSet<&str>> = pages
        .map(|page| (page.path.as_str(), attributes(&page.text, "id").collect()))
        .collect();
    let works = |link: &SiteLink| match anchors.get(link.path.as_str()) {
        Some(known) => link.anchor.is_empty() || known.contains(link.anchor),
        None => files.contains(link.path.as_str()) || files.contains(resolve(&link.path, "index.html").as_str()),
    };
    let broken = links(site).filter(|link| !works(link));
    broken
        .map(|link| format!("{}: {}#{}", link.page, link.path, link.anchor))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_contents_follow_the_index_and_omit_no_page() {
        let index = "# Manual\nSee [b](b.md).\n## First\n1. [a](a.md#top)\n\
                     ## Second\n| [b](b.md), [a](a.md) | [d](decisions/README.md) |\n";
        let tree = SourceTree::planted(&[
            ("README.md", "# Home"),
            ("SECURITY.md", "# Security"),
            ("docs/README.md", index),
            ("docs/a.md", "<!-- generated -->\n# A"),
            ("docs/b.md", "# B"),
            ("docs/decisions/1.md", "# One"),
            ("docs/decisions/README.md", "# Decisions"),
            (
                "docs/internals/README.md",
                "# Inside\n- [rules](rules.md), [a](../a.md)",
            ),
            ("docs/internals/rules.md", "# Rules"),
        ]);
        let expected = "[Home](README.md)\n[Manual](docs/README.md)\n\n# First\n\n- [A](docs/a.md)\n\n# Second\n\n\
                        - [B](docs/b.md)\n- [Decisions](docs/decisions/README.md)\n  - [One](docs/decisions/1.md)\n\n\
                        # More\n\n- [Security](SECURITY.md)";
        assert_eq!(summary(&MANUAL, &tree), expected);
        let expected = "[Inside](docs/internals/README.md)\n- [Rules](docs/internals/rules.md)\n\n# More\n";
        assert_eq!(summary(&INTERNALS, &tree), expected);
    }

    #[test]
    fn a_link_to_a_missing_file_or_heading_is_found() {
        let page = r##"<h1 id="top"><a href="#top"></a> <a href="../b.html#gone"> <img src="lost.png"> <a href="../c">
                       <a href="https://example.org/x"> <code>&lt;a href="text"&gt;</code>"##;
        let site = SourceTree::planted(&[("docs/a.html", page), ("b.html", ""), ("c/index.html", "")]);
        assert_eq!(
            broken_links(&site),
            ["docs/a.html: b.html#gone", "docs/a.html: docs/lost.png#"]
        );
    }
}
