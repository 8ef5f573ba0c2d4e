//! Serves the files of the web console. They are compiled into the binary from `console/` beside
//! this crate's `src/`.
//!
//! The path of each file contains a hash of all files. So a browser may cache files for ever, and
//! never mixes two versions. `index.html` is fetched each time and names the current path.

use std::sync::OnceLock;

use axum::body::Body;
use bytes::Bytes;
use http::header::{self, HeaderMap, HeaderValue};
use http::{Response, StatusCode};

macro_rules! files {
    ($($path:literal),* $(,)?) => {
        /// The name and content of each of the console's files.
        const FILES: &[(&str, &[u8])] = &[$(($path, include_bytes!(concat!("../../console/", $path)))),*];
    };
}

files![
    "style.css",
    "ring.css",
    "overview.css",
    "js/charts.js",
    "js/top.js",
    "js/pages/overview.js",
    "icon.svg",
    "js/main.js",
    "js/api.js",
    "js/configurations.js",
    "js/dom.js",
    "js/format.js",
    "js/live.js",
    "js/router.js",
    "js/frame.js",
    "js/palette.js",
    "js/notice.js",
    "js/ownership.js",
    "js/spark.js",
    "js/ring.js",
    "js/hosts.js",
    "js/erasure.js",
    "js/bays.js",
    "js/cuts.js",
    "js/diagnosis.js",
    "js/dialog.js",
    "js/patch.js",
    "js/recovery.js",
    "js/tabs.js",
    "js/vitals.js",
    "js/files/menu.js",
    "js/lights.js",
    "js/upload.js",
    "js/preview.js",
    "js/share.js",
    "js/policy.js",
    "js/rights.js",
    "forms.css",
    "js/form.js",
    "js/collection.js",
    "js/credentials.js",
    "js/filtered.js",
    "js/identity.js",
    "js/links.js",
    "js/replication.js",
    "js/sizes.js",
    "js/tags.js",
    "js/tally.js",
    "js/help.js",
    "js/upkeep.js",
    "js/pages/remotes.js",
    "js/pages/roles.js",
    "js/pages/secrets.js",
    "js/pages/users.js",
    "js/pages/groups.js",
    "js/pages/policies.js",
    "js/pages/why.js",
    "js/pages/webhooks.js",
    "js/lock.js",
    "js/versions.js",
    "files.css",
    "js/files/download.js",
    "js/files/find.js",
    "js/files/folder.js",
    "js/files/forms.js",
    "js/files/icons.js",
    "js/files/listing.js",
    "js/files/move.js",
    "js/files/names.js",
    "js/files/remove.js",
    "js/files/scan.js",
    "js/files/selection.js",
    "js/files/share.js",
    "js/files/task.js",
    "js/files/views.js",
    "js/pages/deleted.js",
    "js/pages/history.js",
    "js/pages/rewind.js",
    "js/pages/versioning.js",
    "js/pages/access.js",
    "js/pages/rules.js",
    "js/pages/signin.js",
    "js/pages/summary.js",
    "js/pages/web.js",
    "js/pages/ring.js",
    "js/pages/layout.js",
    "js/pages/locate.js",
    "js/pages/buckets.js",
    "js/pages/objects.js",
    "js/pages/object.js",
    "js/pages/nodes.js",
    "js/pages/node.js",
    "js/pages/conflicts.js",
    "js/pages/conflict.js",
    "js/pages/activity.js",
    "js/pages/audit.js",
    "js/pages/imports.js",
    "js/pages/keys.js",
];

/// The console's HTML page. `{assets}` in it stands for the path of the other files, and `{root-user}` selects the
/// wording of the sign-in form.
const PAGE: &str = include_str!("../../console/index.html");

/// The Content Security Policy: the pages may load and run only the console's own files.
const POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self' data: blob:; \
                      media-src 'self' blob:; frame-src 'self'; connect-src 'self'; base-uri 'none'; form-action 'none'; \
                      frame-ancestors 'none'";

/// The version of the assets, which is a hash of all files.
fn version() -> &'static str {
    static VERSION: OnceLock<String> = OnceLock::new();
    VERSION.get_or_init(|| {
        let mut hasher = blake3::Hasher::new();
        hasher.update(PAGE.as_bytes());
        for (name, bytes) in FILES {
            hasher.update(name.as_bytes());
            hasher.update(&(bytes.len() as u64).to_be_bytes());
            hasher.update(bytes);
        }
        hasher.finalize().to_hex()[..16].to_owned()
    })
}

fn page_text(root_user: &str) -> String {
    PAGE.replace("{assets}", &format!("/console/assets/{}", version()))
        .replace("{root-user}", root_user)
}

/// Serves the console's HTML page, which is the same for every path. Its scripts route by the path.
pub(super) fn page(request_headers: &HeaderMap, has_minio_root: bool) -> Response<Body> {
    let root_user = if has_minio_root { "minio" } else { "key" };
    let tag = format!("\"{}-{root_user}\"", version());
    let is_known = request_headers
        .get(header::IF_NONE_MATCH)
        .is_some_and(|known| known == tag.as_str());
    let body = if is_known { String::new() } else { page_text(root_user) };
    let mut response = Response::new(Body::from(body));
    if is_known {
        *response.status_mut() = StatusCode::NOT_MODIFIED;
    }
    let headers = response.headers_mut();
    headers.insert(
        header::CONTENT_TYPE,
        HeaderValue::from_static("text/html; charset=utf-8"),
    );
    headers.insert(header::CACHE_CONTROL, HeaderValue::from_static("no-cache"));
    if let Ok(tag) = HeaderValue::from_str(&tag) {
        headers.insert(header::ETAG, tag);
    }
    set_security_headers(headers);
    response
}

/// Serves an asset of the current version. `None` for another version: the browser then reloads the page, which names
/// the current path.
pub(super) fn file(requested_version: &str, name: &str) -> Option<Response<Body>> {
    let (_, bytes) = FILES.iter().find(|(known, _)| *known == name)?;
    if requested_version != version() {
        return None;
    }
    let mut response = Response::new(Body::from(Bytes::from_static(bytes)));
    let headers = response.headers_mut();
    headers.insert(header::CONTENT_TYPE, HeaderValue::from_static(kind_of(name)));
    headers.insert(
        header::CACHE_CONTROL,
        HeaderValue::from_static("public, max-age=31536000, immutable"),
    );
    set_security_headers(headers);
    Some(response)
}

fn set_security_headers(headers: &mut HeaderMap) {
    for (name, value) in [
        ("content-security-policy", POLICY),
        ("x-content-type-options", "nosniff"),
        ("x-frame-options", "DENY"),
        ("referrer-policy", "no-referrer"),
        ("cross-origin-opener-policy", "same-origin"),
        ("cross-origin-resource-policy", "same-origin"),
    ] {
        headers.insert(name, HeaderValue::from_static(value));
    }
}

fn kind_of(name: &str) -> &'static str {
    match name.rsplit_once('.').map(|(_, ending)| ending) {
        Some("css") => "text/css; charset=utf-8",
        Some("js") => "text/javascript; charset=utf-8",
        Some("svg") => "image/svg+xml",
        _ => "application/octet-stream",
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;
    use std::path::{Path, PathBuf};

    use super::{FILES, PAGE, page_text};

    fn found_below(dir: &Path, root: &Path, found: &mut Vec<String>) {
        for entry in std::fs::read_dir(dir).unwrap() {
            let path: PathBuf = entry.unwrap().path();
            if path.is_dir() {
                found_below(&path, root, found);
            } else {
                found.push(path.strip_prefix(root).unwrap().to_string_lossy().replace('\\', "/"));
            }
        }
    }

    #[test]
    fn every_file_is_in_the_binary() {
        let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("console");
        let mut found = Vec::new();
        found_below(&root, &root, &mut found);
        found.retain(|name| name != "index.html");
        let mut listed: Vec<&str> = FILES.iter().map(|(name, _)| *name).collect();
        found.sort();
        listed.sort_unstable();
        assert_eq!(found, listed);
    }

    #[test]
    fn all_of_it_is_small() {
        let bytes = PAGE.len() + FILES.iter().map(|(_, bytes)| bytes.len()).sum::<usize>();
        assert!(bytes < 544 * 1024, "{bytes} bytes");
    }

    /// Adds a file and all that it imports statically. Other pages are imported when they are opened.
    fn add_with_imports(name: &str, loaded: &mut BTreeMap<String, &'static [u8]>) {
        let (_, bytes) = FILES.iter().find(|(known, _)| *known == name).expect(name);
        if loaded.insert(name.to_owned(), bytes).is_some() {
            return;
        }
        for after in str::from_utf8(bytes).unwrap().split(" from \".").skip(1) {
            let relative = format!(".{}", after.split('"').next().unwrap());
            let mut path: Vec<&str> = name.split('/').collect();
            path.pop();
            for segment in relative.split('/').filter(|segment| *segment != ".") {
                match segment {
                    ".." => drop(path.pop()),
                    _ => path.push(segment),
                }
            }
            add_with_imports(&path.join("/"), loaded);
        }
    }

    /// A link can lead to any page, so each one may be the first that a browser loads.
    #[test]
    fn the_first_page_is_small() {
        for (page, _) in FILES.iter().filter(|(name, _)| name.starts_with("js/pages/")) {
            let mut loaded = BTreeMap::from([("index.html".to_owned(), PAGE.as_bytes())]);
            let linked = PAGE.split("\"{assets}/").skip(1);
            for name in linked.filter_map(|after| after.split('"').next()).chain([*page]) {
                add_with_imports(name, &mut loaded);
            }
            let compressed = loaded.values().map(|bytes| {
                let encoder = flate2::read::GzEncoder::new(*bytes, flate2::Compression::default());
                std::io::copy(&mut { encoder }, &mut std::io::sink()).unwrap()
            });
            let bytes: u64 = compressed.sum();
            assert!(
                loaded.contains_key("js/dom.js") && bytes < 100 * 1024,
                "{page}: {bytes} bytes"
            );
        }
    }

    /// The content security policy forbids inline code and foreign resources. A browser reports a
    /// violation only in its own developer console, so this test looks for them.
    #[test]
    fn nothing_is_inline_and_nothing_comes_from_elsewhere() {
        assert!(!page_text("key").contains('{'));
        assert!(!PAGE.contains("<style") && !PAGE.contains("style="));
        assert!(PAGE.matches("<script").count() == PAGE.matches("<script type=\"module\" src=").count());
        for (name, bytes) in FILES {
            let text = String::from_utf8_lossy(bytes);
            for line in text.lines().filter(|line| line.contains("://")) {
                assert!(
                    line.contains("www.w3.org") || line.contains("s3://") || line.contains("hf://"),
                    "{name}: {line}"
                );
            }
            assert!(!text.contains("innerHTML") && !text.contains("eval("), "{name}");
        }
    }
}
