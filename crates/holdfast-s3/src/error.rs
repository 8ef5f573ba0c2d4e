//! Errors as S3 reports them: a code with its status, a message, and details for some codes.

use std::fmt;

use http::StatusCode;

pub type S3Result<T> = Result<T, S3Error>;

macro_rules! error_codes {
    ($($status:ident: $($code:ident)+;)+) => {
        /// The codes of "Error responses" in the S3 API reference that Holdfast answers with.
        #[derive(Clone, Copy, PartialEq, Eq, Debug)]
        pub enum ErrorCode { $($($code,)+)+ }

        impl ErrorCode {
            #[must_use]
            pub const fn name(self) -> &'static str {
                if matches!(self, Self::KmsNotFound) {
                    return "KMS.NotFoundException";
                }
                match self { $($(Self::$code => stringify!($code),)+)+ }
            }

            #[must_use]
            pub const fn status(self) -> StatusCode {
                match self { $($(Self::$code)|+ => StatusCode::$status,)+ }
            }
        }
    };
}

error_codes! {
    BAD_REQUEST: AuthorizationHeaderMalformed AuthorizationQueryParametersError BadDigest BadRequest EntityTooLarge
        EntityTooSmall IllegalLocationConstraintException IncompleteBody InvalidArgument InvalidBucketName
        InvalidDigest InvalidPart InvalidPartOrder InvalidPolicyDocument InvalidRequest InvalidURI KeyTooLongError
        MalformedPolicy MalformedPOSTRequest MalformedTrailerError MalformedXML MaxMessageLengthExceeded MetadataTooLarge
        MissingRequestBodyError RequestHeaderSectionTooLarge RequestTimeout XAmzContentSHA256Mismatch
        AccessControlListNotSupported InvalidBucketAclWithObjectOwnership MalformedACLError
        MissingSecurityHeader UnexpectedContent UnresolvableGrantByEmailAddress InvalidTag
        InvalidEncryptionAlgorithmError KmsNotFound TooManyBuckets IllegalVersioningConfigurationException
        InvalidTargetBucketForLogging;
    FORBIDDEN: AccessDenied AccessForbidden InvalidAccessKeyId RequestTimeTooSkewed SignatureDoesNotMatch QuotaExceeded
        InvalidObjectState;
    NOT_FOUND: NoSuchBucket NoSuchBucketPolicy NoSuchCORSConfiguration NoSuchKey NoSuchLifecycleConfiguration
        NoSuchPublicAccessBlockConfiguration NoSuchTagSet NoSuchUpload NoSuchVersion NoSuchWebsiteConfiguration
        ObjectLockConfigurationNotFoundError ReplicationConfigurationNotFoundError
        OwnershipControlsNotFoundError ServerSideEncryptionConfigurationNotFoundError NoSuchConfiguration
        NoSuchObjectLockConfiguration;
    METHOD_NOT_ALLOWED: MethodNotAllowed;
    CONFLICT: BucketAlreadyExists BucketAlreadyOwnedByYou BucketNotEmpty ConditionalRequestConflict InvalidBucketState
        OperationAborted;
    LENGTH_REQUIRED: MissingContentLength;
    PRECONDITION_FAILED: PreconditionFailed;
    RANGE_NOT_SATISFIABLE: InvalidPartNumber InvalidRange;
    INTERNAL_SERVER_ERROR: InternalError;
    NOT_IMPLEMENTED: NotImplemented;
    SERVICE_UNAVAILABLE: ServiceUnavailable SlowDown;
    // The error codes of temporary keys, and of the Security Token Service.
    BAD_REQUEST: ExpiredToken ExpiredTokenException IDPCommunicationError InvalidAction InvalidIdentityToken
        InvalidToken MalformedPolicyDocument PackedPolicyTooLarge ValidationError;
    FORBIDDEN: InvalidClientTokenId MissingAuthenticationToken;
    // The error codes of the IAM API.
    BAD_REQUEST: InvalidInput;
    NOT_FOUND: NoSuchEntity;
    CONFLICT: DeleteConflict EntityAlreadyExists LimitExceeded;
}

/// The response header that carries the name of an [`ErrorReason`].
pub const REASON_HEADER: &str = "x-holdfast-reason";

/// Distinguishes errors that share one S3 or REST code, so that no client has to parse their messages.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ErrorReason {
    /// `AccessDenied`: a retention or a legal hold protects the version.
    Locked,
    /// `InvalidArgument`: the request names a version id that no version can have.
    InvalidVersion,
    /// The write certainly had no effect, although its status of 500 or above would leave that open.
    Unchanged,
    /// `AccessDenied`: the client may not list these keys.
    ListDenied,
    /// `AccessDenied`: the client lacks the right to an action other than listing.
    ActionDenied,
    /// `AccessDenied`: only an operator may delete this bucket.
    BucketProtected,
    /// `AccessDenied`: the bucket's public access block refuses a public policy.
    PublicPolicyBlocked,
    /// `InternalError`: no node has an intact copy of the object's data.
    DataLost,
    /// `denied` of REST: the signature cannot be verified. A wrong admin token has the same code.
    Unverified,
    /// `denied` of REST: the credentials are valid, but not those of an operator.
    NotOperator,
    /// `denied` of REST: this gateway lacks the current admin token.
    GatewayWithoutToken,
    /// `no_such_object` of REST: a delete marker hides the object.
    Deleted,
    /// Any code of REST: the advice names a route, so a client with commands of its own should replace it.
    AdviceNamesRoute,
    /// `AccessDenied`: the request needs the present state of a bucket, but its key sees the past.
    SeesPast,
}

impl ErrorReason {
    const ALL: [Self; 14] = [
        Self::Locked,
        Self::InvalidVersion,
        Self::Unchanged,
        Self::ListDenied,
        Self::ActionDenied,
        Self::BucketProtected,
        Self::PublicPolicyBlocked,
        Self::DataLost,
        Self::Unverified,
        Self::NotOperator,
        Self::GatewayWithoutToken,
        Self::Deleted,
        Self::AdviceNamesRoute,
        Self::SeesPast,
    ];

    /// The reason's name in [`REASON_HEADER`]. Clients of other releases branch on it, so it must not change.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Locked => "locked",
            Self::InvalidVersion => "invalid-version",
            Self::Unchanged => "unchanged",
            Self::ListDenied => "list-denied",
            Self::ActionDenied => "action-denied",
            Self::BucketProtected => "bucket-protected",
            Self::PublicPolicyBlocked => "public-policy-blocked",
            Self::DataLost => "data-lost",
            Self::Unverified => "unverified",
            Self::NotOperator => "not-operator",
            Self::GatewayWithoutToken => "gateway-without-token",
            Self::Deleted => "deleted",
            Self::AdviceNamesRoute => "advice-names-route",
            Self::SeesPast => "sees-past",
        }
    }

    /// Parses the name of a reason. Returns `None` for an unknown one, such as that of a later release.
    #[must_use]
    pub fn parse(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|reason| reason.name() == name)
    }
}

impl ErrorCode {
    /// Creates an [`S3Error`] with this code and `message`.
    #[must_use]
    pub fn because(self, message: impl Into<String>) -> S3Error {
        S3Error {
            code: self,
            message: message.into(),
            details: Vec::new(),
        }
    }
}

/// The error of an S3 request that is refused or has failed.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("{message}")]
pub struct S3Error {
    pub code: ErrorCode,
    pub message: String,
    /// Further elements of the error document, such as `StringToSign`. A name in lower case is a header.
    pub details: Vec<(&'static str, String)>,
}

impl S3Error {
    /// Adds an element to the error document.
    #[must_use]
    pub fn with(mut self, element: &'static str, value: impl fmt::Display) -> Self {
        self.details.push((element, value.to_string()));
        self
    }

    #[must_use]
    pub fn with_reason(self, reason: ErrorReason) -> Self {
        self.with(REASON_HEADER, reason.name())
    }

    #[must_use]
    pub fn reason(&self) -> Option<ErrorReason> {
        let (_, name) = self.details.iter().find(|(name, _)| *name == REASON_HEADER)?;
        ErrorReason::parse(name)
    }

    /// Marks a failure as one that has certainly changed nothing. A status below 500 says that by itself.
    #[must_use]
    pub fn unchanged(self) -> Self {
        if self.code.status().is_server_error() {
            return self.with_reason(ErrorReason::Unchanged);
        }
        self
    }

    /// The `InvalidArgument` error for a header, parameter or field whose value breaks `rule`.
    #[must_use]
    pub fn invalid_argument(name: &str, value: &str, rule: &str) -> Self {
        let error = ErrorCode::InvalidArgument.because(format!("{name} {rule}."));
        let error = error.with("ArgumentName", name);
        if holds_secret(name) {
            return error;
        }
        error.with("ArgumentValue", value)
    }

    #[must_use]
    pub fn not_implemented(what: &str) -> Self {
        ErrorCode::NotImplemented.because(format!(
            "{what} is not implemented by this server; nothing was changed."
        ))
    }

    /// Refuses an input that only MinIO defines. `advice` says what to do instead.
    #[must_use]
    pub fn minio_extension(name: &str, advice: &str) -> Self {
        ErrorCode::NotImplemented.because(format!(
            "MinIO's {name:.64} is not implemented by this server; nothing was changed. {advice}"
        ))
    }

    #[must_use]
    pub fn no_such_upload() -> Self {
        ErrorCode::NoSuchUpload.because(
            "The specified multipart upload does not exist. The upload ID might be invalid, or the multipart upload \
             might have been aborted or completed.",
        )
    }

    #[must_use]
    pub fn precondition_failed() -> Self {
        ErrorCode::PreconditionFailed.because("At least one of the pre-conditions you specified did not hold.")
    }

    #[must_use]
    pub fn incomplete_body() -> Self {
        ErrorCode::IncompleteBody.because("The body does not have the length that was announced; nothing was changed.")
    }

    #[must_use]
    pub fn too_large(bytes_max: u64) -> Self {
        let error = ErrorCode::EntityTooLarge.because("Your proposed upload exceeds the maximum allowed size.");
        error.with("MaxSizeAllowed", bytes_max)
    }
}

/// Whether the value of this header, parameter or field of S3 is a secret, which no answer may repeat.
pub(crate) fn holds_secret(name: &str) -> bool {
    let name = name.to_ascii_lowercase();
    name == "x-amz-security-token" || name.ends_with("-customer-key")
}
