//! The fallback for answers of a Holdfast server whose cause only their English message shows.
//!
//! **Weak**: a server that rewords one of these messages breaks its clients. It must first send an [`ErrorReason`].

use holdfast_s3::error::ErrorReason;

/// The reason of an answer without the header for it, which release 0.3.0 and older ones never send.
pub fn reason_in(message: &str) -> Option<ErrorReason> {
    if message.contains("object lock") {
        Some(ErrorReason::Locked)
    } else {
        (message == "Invalid version id specified").then_some(ErrorReason::InvalidVersion)
    }
}

/// Whether a write that was answered with a 5xx has certainly had no effect.
pub fn says_unchanged(message: &str) -> bool {
    message.to_ascii_lowercase().contains("nothing was changed")
}

/// Whether the REST port could not verify a signature. A wrong token has the same code.
pub fn says_unverified(message: &str) -> bool {
    message.starts_with("the signature is invalid") || message.starts_with("the request is not signed as it must be")
}

/// What a valid key was not allowed to do. A wrong key has the same code.
pub enum MissingRight {
    List,
    OtherAction,
    DeleteBucket,
    PublicPolicy,
}

impl MissingRight {
    pub fn named_in(message: &str) -> Option<Self> {
        let phrases = [
            (" may not s3:ListBucket ", Self::List),
            (" may not s3:", Self::OtherAction),
            ("the root key may delete it", Self::DeleteBucket),
            ("BlockPublicPolicy", Self::PublicPolicy),
        ];
        phrases
            .into_iter()
            .find_map(|(phrase, right)| message.contains(phrase).then_some(right))
    }
}
