//! Reads the file of `--ca-bundle`.

use std::path::Path;

use holdfast_client::connection::CaBundle;
use holdfast_text::text_file;

use crate::failure::{Exit, Failure};

/// The longest CA bundle that is read. A system's whole bundle has some hundred KiB.
const BUNDLE_BYTES_MAX: u64 = 16 << 20;

pub fn read(path: &Path) -> Result<CaBundle, Failure> {
    let pem = text_file::read_or_raw(path, BUNDLE_BYTES_MAX).map_err(|error| {
        let mut failure = Failure::io(format!("the CA bundle {} cannot be read", path.display()), &error);
        failure.advice += "; if it lay on a server's disk that has failed, `holdfast env` finds another copy";
        failure.exit(Exit::Usage)
    })?;
    Ok(CaBundle::from_pem(&pem, path)?)
}
