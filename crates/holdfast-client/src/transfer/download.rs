//! Copies an object from one node into a file or a pipe.
//!
//! The bytes go to a temporary file, are checked against the object's CRC64-NVME if it has one, and synced. Only then
//! is the file renamed to the target. If the connection breaks, another node continues from the same byte of the same
//! version (`If-Match`).
//!
//! A body from a remote that has no CRC64-NVME is checked against its ETag. If that differs, it is read again, and two
//! equal reads are accepted (rule M8).

use std::path::{Path, PathBuf};

use crc_fast::{CrcAlgorithm, Digest};
use reqwest::Response;
use tokio::io::{AsyncWrite, AsyncWriteExt};

use crate::checksum::crc_base64;
use crate::connection::error_chain;
use crate::error::{Error, ErrorKind};
use crate::random::random_bytes;
use crate::s3::response::etag_of;
use crate::s3::{Method, S3Client, S3Request};
use crate::transfer::etag_check::EtagCheck;
use crate::transfer::mtime;
use crate::transfer::output_target::{self, BeforeReplacing};
use crate::transfer::progress::Progress;
use crate::transfer::stats::TransferStats;
use crate::uri::HfUri;

const RESUMES_MAX: u32 = 5;

/// Copies an object into a file, which appears only when it is complete.
pub async fn to_file(
    s3: &S3Client,
    from: &HfUri,
    path: &Path,
    check_target: BeforeReplacing<'_>,
    progress: &Progress,
) -> Result<TransferStats, Error> {
    let (response, check) = open_checked(s3, from).await?;
    if let Some(parent) = path.parent().filter(|parent| !parent.as_os_str().is_empty()) {
        std::fs::create_dir_all(parent)
            .map_err(|error| Error::io(format!("{} cannot be created", parent.display()), &error))?;
    }
    let partial = partial_path(path);
    let opened = tokio::fs::OpenOptions::new()
        .write(true)
        .create_new(true)
        .open(&partial)
        .await;
    let mut file = opened.map_err(|error| Error::io(format!("{} cannot be written", partial.display()), &error))?;
    output_target::keep_mode(&file, path);
    let write_failed = |error| Error::io(format!("{} cannot be written", path.display()), &error);
    let done = match stream(s3, from, response, check, &mut file, progress).await {
        Ok(moved) => file
            .sync_all()
            .await
            .map_err(write_failed)
            .and_then(|()| check_target())
            .and_then(|()| std::fs::rename(&partial, path).map_err(write_failed))
            .map(|()| moved),
        Err(failure) => Err(failure),
    };
    if done.is_err() {
        let _ = std::fs::remove_file(&partial);
    }
    done
}

/// Streams an object into a writer. If the download fails midway, the writer keeps the bytes that it has received.
pub async fn to_writer<W: AsyncWrite + Unpin>(
    s3: &S3Client,
    from: &HfUri,
    to: &mut W,
    progress: &Progress,
) -> Result<TransferStats, Error> {
    let (response, check) = open_checked(s3, from).await?;
    stream(s3, from, response, check, to, progress).await
}

/// Reads an object, and returns its CRC64-NVME. `None` if it has another ETag by now.
#[doc(hidden)]
pub async fn crc_of_object(s3: &S3Client, object: &HfUri, etag: &str) -> Result<Option<u64>, Error> {
    let response = open(s3, object, None).await?;
    if etag_of(&response).unwrap_or_default() != etag {
        return Ok(None);
    }
    let (_, crc) = receive(s3, object, response, None, &mut tokio::io::sink(), &Progress::default()).await?;
    Ok(Some(crc))
}

/// The offset at which a broken download resumes, and the ETag that the object must still have.
pub(super) struct ResumePoint<'a> {
    at: u64,
    etag: &'a str,
}

async fn open_checked(s3: &S3Client, from: &HfUri) -> Result<(Response, Option<EtagCheck>), Error> {
    let response = open(s3, from, None).await?;
    if s3.remote().is_none() || ExpectedBody::of(&response).crc.is_some() {
        return Ok((response, None));
    }
    let check = EtagCheck::of(s3, from, &response).await;
    Ok((response, check))
}

pub(super) async fn open(s3: &S3Client, from: &HfUri, resume: Option<ResumePoint<'_>>) -> Result<Response, Error> {
    let mut call = S3Request::version(Method::Get, from)?.header("x-amz-checksum-mode", "ENABLED");
    if let Some(resume) = resume {
        call = call
            .header("range", format!("bytes={}-", resume.at))
            .header("if-match", resume.etag);
    }
    s3.send(call).await
}

/// Writes the body of `response` to `to`, and verifies it against its CRC64-NVME or ETag where possible.
pub(super) async fn stream<W: AsyncWrite + Unpin>(
    s3: &S3Client,
    from: &HfUri,
    response: Response,
    check: Option<EtagCheck>,
    to: &mut W,
    progress: &Progress,
) -> Result<TransferStats, Error> {
    let expected = ExpectedBody::of(&response);
    progress.expect(expected.bytes);
    let mut check = check.filter(|_| expected.crc.is_none());
    let (bytes, crc) = receive(s3, from, response, check.as_mut(), to, progress).await?;
    expected
        .check(&s3.name_of(from), bytes, crc)
        .map_err(|error| s3.blame(error))?;
    let checked = match check.map(EtagCheck::matches) {
        Some(true) => "etag",
        Some(false) => {
            let again = open(s3, from, None).await?;
            if receive(s3, from, again, None, &mut tokio::io::sink(), &Progress::default()).await? != (bytes, crc) {
                return Err(Error::new(
                    format!(
                        "{} was damaged on the way: it does not match its ETag, and two reads differ",
                        s3.name_of(from)
                    ),
                    "try again; if it happens again, check that store and the network",
                ));
            }
            "two reads"
        }
        None if expected.crc.is_some() => "crc64nvme",
        None => "length",
    };
    Ok(TransferStats {
        mtime: expected.mtime,
        ..TransferStats::through_one(bytes, checked)
    })
}

/// Writes a body, and resumes it if it breaks off. Returns its length and its CRC64-NVME.
async fn receive<W: AsyncWrite + Unpin>(
    s3: &S3Client,
    from: &HfUri,
    mut response: Response,
    mut check: Option<&mut EtagCheck>,
    to: &mut W,
    progress: &Progress,
) -> Result<(u64, u64), Error> {
    let (expected, name) = (ExpectedBody::of(&response), s3.name_of(from));
    let mut crc = Digest::new(CrcAlgorithm::Crc64Nvme);
    let mut written = 0_u64;
    let mut resumes = 0;
    loop {
        let cause = loop {
            match response.chunk().await {
                Ok(Some(bytes)) => {
                    crc.update(&bytes);
                    if let Some(check) = &mut check {
                        check.update(&bytes);
                    }
                    to.write_all(&bytes).await.map_err(|error| write_failed(&error))?;
                    written += bytes.len() as u64;
                    progress.advance(bytes.len() as u64);
                }
                Ok(None) if expected.bytes.is_some_and(|bytes| written < bytes) => {
                    break "the connection closed early".to_owned();
                }
                Ok(None) => {
                    to.flush().await.map_err(|error| write_failed(&error))?;
                    return Ok((written, crc.finalize()));
                }
                Err(error) => break error_chain(&error.without_url()),
            }
        };
        resumes += 1;
        // A download from a remote is not resumed here, because the remote's client has already resumed it as far as it
        // could.
        let Some(etag) = expected
            .etag
            .as_deref()
            .filter(|_| resumes <= RESUMES_MAX && s3.remote().is_none())
        else {
            return Err(s3.blame(
                Error::new(
                    format!("the download of {name} broke off after {written} bytes: {cause}"),
                    "check with `holdfast cluster status` which nodes are down, and try again",
                )
                .kind(ErrorKind::Unavailable),
            ));
        };
        response = open(s3, from, Some(ResumePoint { at: written, etag })).await?;
        if written > 0 && response.status().as_u16() != 206 {
            return Err(Error::new(
                format!("the download of {name} broke off and cannot be continued"),
                "try again",
            ));
        }
    }
}

/// The length, ETag, checksum and modification time that a download's first response announced.
struct ExpectedBody {
    bytes: Option<u64>,
    etag: Option<String>,
    crc: Option<String>,
    mtime: Option<String>,
}

impl ExpectedBody {
    fn of(response: &Response) -> Self {
        let header = |name: &str| {
            response
                .headers()
                .get(name)
                .and_then(|value| value.to_str().ok())
                .map(str::to_owned)
        };
        // Ignores a composite checksum, because it covers the checksums of the parts and not the object's bytes.
        let is_full_object = header("x-amz-checksum-type").is_none_or(|kind| kind == "FULL_OBJECT");
        Self {
            bytes: response.content_length(),
            etag: header("etag"),
            mtime: header(mtime::HEADER),
            crc: header("x-amz-checksum-crc64nvme").filter(|text| is_full_object && !text.contains('-')),
        }
    }

    fn check(&self, from: &str, written: u64, crc: u64) -> Result<u64, Error> {
        match &self.crc {
            Some(expected) if *expected != crc_base64(crc) => Err(Error::new(
                format!(
                    "{from} was damaged on the way: its checksum is {expected}, that of the received bytes {}",
                    crc_base64(crc)
                ),
                "try again; if it happens again, see the node's log",
            )),
            _ => Ok(written),
        }
    }
}

fn write_failed(error: &std::io::Error) -> Error {
    let failure = Error::io("the output cannot be written", error);
    match error.kind() {
        std::io::ErrorKind::BrokenPipe => failure.kind(ErrorKind::OutputClosed),
        _ => failure,
    }
}

/// The path of a download's temporary file: hidden, unique to this process, and in the target's directory, so that a
/// rename completes the download.
fn partial_path(path: &Path) -> PathBuf {
    let name = path
        .file_name()
        .map(|name| name.to_string_lossy().into_owned())
        .unwrap_or_default();
    // Shortens the name, because a file name has at most 255 bytes. The suffix `.hfpart` is the same for all partial
    // downloads.
    let name: String = name.chars().take(40).collect();
    path.with_file_name(format!(
        ".{name}.{}-{:08x}.hfpart",
        std::process::id(),
        u32::from_ne_bytes(random_bytes())
    ))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::transfer::direct::journal::is_partial_download;

    #[test]
    fn partial_files_lie_beside_their_target() {
        let partial = partial_path(Path::new("/a/b/kelp.jpg"));
        assert_eq!(partial.parent(), Some(Path::new("/a/b")));
        let name = partial.file_name().expect("has one").to_string_lossy().into_owned();
        assert!(name.starts_with(".kelp.jpg.") && is_partial_download(&name), "{name}");
    }

    #[test]
    fn a_wrong_checksum_is_told() {
        let from = "hf://b/k";
        let expected = ExpectedBody {
            bytes: Some(9),
            etag: None,
            mtime: None,
            crc: Some("rosUhgp5mIg=".to_owned()),
        };
        assert_eq!(expected.check(from, 9, 0xae8b_1486_0a79_9888), Ok(9));
        assert!(
            expected
                .check(from, 9, 1)
                .expect_err("differs")
                .message
                .contains("damaged")
        );
    }
}
