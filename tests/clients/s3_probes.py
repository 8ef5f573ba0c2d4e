"""For each input that an S3 operation keeps, a request that shows its effect.

An input is a header (`range`), a query parameter (`?prefix`) or an XML element (`/Delete/Quiet`).
The objects and uploads that the probes name are those of `Scene` in test_s3_model.py.
"""

import re
from collections.abc import Mapping
from typing import NamedTuple

import botocore.session
from s3_wire import CUSTOMER_KEY, DIGESTS, b64, checksum, checksum_header, etag

Inputs = Mapping[str, str]
MODEL = botocore.session.get_session().get_service_model("s3")
BODY, PART = b"a new body", b"a part"
PAST = "Sun, 06 Nov 1994 08:49:37 GMT"
CONTENT_HEADERS = ["cache-control", *(f"content-{word}" for word in ("disposition", "encoding", "language", "type"))]
POLICY = '{"Statement": {"Effect": "Deny", "Principal": "*", "Action": "s3:GetObject", "Resource": "*"}}'
# As the value of an XML element, this leaves the element out.
OMITTED = "(omitted)"
WITH_ACLS = {"x-amz-object-ownership": "ObjectWriter"}
GRANT, GROUPS = "/AccessControlPolicy/AccessControlList/Grant", "http://acs.amazonaws.com/groups"
ACL = {f"{GRANT}/Grantee/URI": f"{GROUPS}/s3/LogDelivery", f"{GRANT}/Permission": "READ", "/AccessControlPolicy/Owner/DisplayName": "owner"}
CORS_RULE, WEBSITE = "/CORSConfiguration/CORSRule", "/WebsiteConfiguration"
TAG, LIFECYCLE_RULE, SSE = "/Tagging/TagSet/Tag", "/LifecycleConfiguration/Rule", "x-amz-server-side-encryption"
REPLICATION_RULE = "/ReplicationConfiguration/Rule"
CIPHER_RULE = "/ServerSideEncryptionConfiguration/Rule"
# As the key of a probe, this stands for an object under governance retention, in a bucket with object lock.
LOCKED = "(locked)"
LOCK, UNTIL, SOONER = "x-amz-object-lock", "2099-01-01T00:00:00.000Z", "2098-01-01T00:00:00.000Z"
RETENTION = {f"{LOCK}-mode": "GOVERNANCE", f"{LOCK}-retain-until-date": UNTIL}
DEFAULT_RETENTION = "/ObjectLockConfiguration/Rule/DefaultRetention"

# What an operation needs to succeed, beside the inputs that the model requires.
BASE_INPUTS: dict[str, Inputs] = {
    "PutBucketCors": {f"{CORS_RULE}/AllowedOrigin": "*", f"{CORS_RULE}/AllowedMethod": "GET"},
    "PutBucketWebsite": {f"{WEBSITE}/IndexDocument/Suffix": "index.html"},
    "DeleteObjects": {"/Delete/Object/Key": "key"},
    "CompleteMultipartUpload": {
        "/CompleteMultipartUpload/Part/PartNumber": "1",
        "/CompleteMultipartUpload/Part/ETag": etag(PART),
    },
    "PutBucketPolicy": {"/Policy": POLICY},
    "PutPublicAccessBlock": {"/PublicAccessBlockConfiguration/BlockPublicAcls": "false"},
    "PutBucketAcl": ACL,
    "PutObjectAcl": ACL,
    "PutBucketOwnershipControls": {"/OwnershipControls/Rule/ObjectOwnership": "ObjectWriter"},
    **dict.fromkeys(("PutBucketTagging", "PutObjectTagging"), {f"{TAG}/Key": "k", f"{TAG}/Value": "v"}),
    "PutBucketLifecycleConfiguration": {f"{LIFECYCLE_RULE}/Status": "Enabled", f"{LIFECYCLE_RULE}/Filter": "", f"{LIFECYCLE_RULE}/Expiration/Days": "9"},
    "PutBucketEncryption": {f"{CIPHER_RULE}/ApplyServerSideEncryptionByDefault/SSEAlgorithm": "AES256"},
    "PutBucketNotificationConfiguration": {"/NotificationConfiguration": ""},
    "PutBucketReplication": {"/ReplicationConfiguration/Role": "probe", f"{REPLICATION_RULE}/Status": "Disabled",
                             f"{REPLICATION_RULE}/Destination/Bucket": "no-such-target"},
    "PutBucketLogging": {"/BucketLoggingStatus": ""},
    "PutBucketRequestPayment": {"/RequestPaymentConfiguration/Payer": "BucketOwner"},
    "PutBucketVersioning": {"/VersioningConfiguration/Status": "Enabled"},
    "PutObjectLockConfiguration": {"/ObjectLockConfiguration/ObjectLockEnabled": "Enabled"},
    "PutObjectRetention": {"/Retention/Mode": "GOVERNANCE", "/Retention/RetainUntilDate": UNTIL},
    "PutObjectLegalHold": {"/LegalHold/Status": "OFF"},
    "ListDirectoryBuckets": {"?max-directory-buckets": "1"},
}
# Values for the inputs whose type does not say what is valid. `Scene` fills in the braces.
VALID_VALUES = {
    "?uploadId": "{upload}",
    "x-amz-copy-source": "model/source",
    "x-amz-object-attributes": "StorageClass",
    "content-md5": "{MD5}",
    **{checksum_header(algorithm): f"{{{algorithm}}}" for algorithm in DIGESTS},
}


class Probe(NamedTuple):
    """With `value`, the answer or the state afterwards matches `shows`. Without it, neither does."""

    value: str
    shows: str
    given: Inputs = {}
    # The value to compare with, where the probe's own value is the default.
    instead_of: str | None = None
    key: str = "key"
    upload_algorithm: str = ""


def without(text: str) -> str:
    """The pattern of a success that does not hold a text."""
    return rf"\A200(?!.*{text})"


KEY_STAYS = "PreconditionFailed.*<Contents><Key>key<"
REPLACE = {"x-amz-metadata-directive": "REPLACE"}
CRC32 = {"x-amz-checksum-algorithm": "CRC32"}
PARTS = {"x-amz-object-attributes": "ObjectParts"}

# By `input` or `Operation input`. The second wins. An enumeration needs a probe for each value.
PROBES: dict[str, list[Probe]] = {
    "content-length": [Probe("0", etag(b""))],
    "content-md5": [Probe(checksum("MD5", b"other"), "BadDigest")],
    "range": [Probe("bytes=1-2", "content-range: bytes 1-2/")],
    "if-range": [Probe('"other"', r"\A200", {"range": "bytes=1-2"})],
    "if-match": [Probe('"other"', r"\A412")],
    "if-none-match": [Probe("*", r"\A304")],
    **{f"{name} if-none-match": [Probe("*", r"\A412")] for name in ("PutObject", "CopyObject", "CompleteMultipartUpload")},
    "x-amz-if-match-size": [Probe("1", r"\A412", instead_of="12")],
    "x-amz-if-match-last-modified-time": [Probe(PAST, r"\A412", instead_of="{key_modified}")],
    "x-amz-if-match-initiated-time": [Probe("{initiated}", r"\A204", instead_of=PAST)],
    "if-modified-since": [Probe("{key_modified}", r"\A304")],
    "if-unmodified-since": [Probe(PAST, r"\A412")],
    "x-amz-copy-source": [Probe("model/list/a%20b", "<ETag>[^<]*" + etag(b"listed")[1:-1] + r"[^\n]*</Copy")],
    "x-amz-copy-source-range": [Probe("bytes=1-2", etag(b"ou")[1:-1])],
    "x-amz-copy-source-if-match": [Probe('"other"', r"\A412")],
    "x-amz-copy-source-if-none-match": [Probe(etag(b"source"), r"\A412")],
    "x-amz-copy-source-if-modified-since": [Probe("{source_modified}", r"\A412")],
    "x-amz-copy-source-if-unmodified-since": [Probe(PAST, r"\A412")],
    "x-amz-metadata-directive": [
        Probe("COPY", "x-amz-meta-of: source", instead_of="REPLACE"),
        Probe("REPLACE", without("x-amz-meta-of")),
    ],
    "x-amz-checksum-mode": [Probe("ENABLED", "x-amz-checksum-crc32: ")],
    "x-amz-checksum-algorithm": [Probe(name, f"{checksum_header(name)}: ") for name in DIGESTS],
    "UploadPart x-amz-checksum-algorithm": [Probe(name, f"<Checksum{name}>") for name in DIGESTS],
    "x-amz-sdk-checksum-algorithm": [
        Probe(name, r"\A20[04]", {checksum_header(name): f"{{{name}}}"}, "SHA1" if name == "MD5" else "MD5")
        for name in DIGESTS
    ],
    "CreateMultipartUpload x-amz-checksum-type": [
        Probe("COMPOSITE", r"x-amz-checksum-crc32: \S+-1", CRC32, "FULL_OBJECT"),
        Probe("FULL_OBJECT", r"x-amz-checksum-crc32: \S+=\n", CRC32),
    ],
    **{
        f"{step} x-amz-server-side-encryption{suffix}": [Probe(value, r"\A400.*InvalidArgument")]
        for step in ("UploadPart", "UploadPartCopy", "CompleteMultipartUpload")
        for suffix, value in (("", "AES256"), ("-aws-kms-key-id", "probe"), ("-context", "e30="))
    },
    "x-amz-mp-object-size": [Probe("1", "InvalidRequest", instead_of=str(len(PART)))],
    "x-amz-object-attributes": [
        *(Probe(name, f"<{name}>") for name in ("ETag", "Checksum", "ObjectSize")),
        Probe("ObjectParts", "<PartsCount>2", key="parts"),
        Probe("StorageClass", "<StorageClass>", instead_of="ETag"),
    ],
    "x-amz-max-parts": [Probe("1", without("<PartNumber>2"), PARTS, key="parts")],
    "x-amz-part-number-marker": [Probe("1", without("<PartNumber>1"), PARTS, key="parts")],
    "?uploadId": [Probe("{other_upload}", r"\A404.*NoSuchUpload")],
    "?partNumber": [Probe("7", "<PartNumber>7")],
    "GetObject ?partNumber": [Probe("2", "content-range: bytes 5242880-", key="parts")],
    "HeadObject ?partNumber": [Probe("2", "content-range: bytes 5242880-", key="parts")],
    "?max-parts": [Probe("1", without("<PartNumber>2"))],
    "?part-number-marker": [Probe("1", without("<PartNumber>1"))],
    "?delimiter": [Probe("/", "<CommonPrefixes><Prefix>list/")],
    "?encoding-type": [Probe("url", r"a(%20|\+)b</Key>")],
    "?fetch-owner": [Probe("true", "<Owner>"), Probe("false", without("<Owner>"), instead_of="true")],
    "?continuation-token": [Probe("{key_token}", without("<Key>key<"))],
    "?upload-id-marker": [Probe("{other_upload}", "<Key>list/a b<", {"?key-marker": "list/a b"})],
    **{f"?{name}": [Probe("list", without("<Key>key<"))] for name in ("prefix", "marker", "key-marker", "start-after")},
    **{f"?max-{name}": [Probe("1", without("<Key>list/"))] for name in ("keys", "uploads")},
    "?max-buckets": [Probe("1", without("<Name>model-empty"))],
    "?bucket-region": [Probe("eu-west-1", without("<Name>model<"), instead_of="us-east-1")],
    "ListBuckets ?prefix": [Probe("model-", without("<Name>model<"))],
    "ListBuckets ?continuation-token": [Probe("{bucket_token}", without("<Name>model<"))],
    "?versionId": [Probe("other", r"\A(40[04]|501)(?!.*InvalidRequest)", instead_of="null")],
    "/Policy": [Probe(POLICY.replace("Get", "Put"), r"\A204.*s3:PutObject")],
    "/Delete/Object/VersionId": [Probe("other", "<Error>.*<Contents><Key>key<", instead_of="null")],
    "/Delete/Object/Key": [Probe("absent", "<Contents><Key>key<")],
    "/Delete/Object/ETag": [Probe('"other"', KEY_STAYS, instead_of=etag(b"the old body"))],
    "/Delete/Object/Size": [Probe("1", KEY_STAYS, instead_of="12")],
    "/Delete/Object/LastModifiedTime": [Probe(PAST, KEY_STAYS)],
    "/Delete/Quiet": [Probe("true", without("<Deleted>")), Probe("false", "<Deleted>", instead_of="true")],
    "/CompleteMultipartUpload/Part/ETag": [Probe(etag(b""), "InvalidPart")],
    "/CompleteMultipartUpload/Part/PartNumber": [Probe("7", "InvalidPart")],
}
for _name in [*CONTENT_HEADERS, "expires", "x-amz-meta-probe", "x-amz-website-redirect-location"]:
    _value = PAST if _name == "expires" else "/probe"
    PROBES[_name] = PROBES[f"?response-{_name}"] = [Probe(_value, f"\n{_name}: {_value}\n")]
    PROBES[f"CopyObject {_name}"] = [Probe(_value, f"\n{_name}: {_value}\n", REPLACE)]
for _name in MODEL.shape_for("PublicAccessBlockConfiguration").members:
    PROBES[f"/PublicAccessBlockConfiguration/{_name}"] = [
        Probe("true", f"<{_name}>true"),
        Probe("false", f"<{_name}>false", instead_of="true"),
    ]
for _name in ("PutBucketCors", "PutBucketWebsite", "CreateBucket", "DeleteObjects", "PutBucketPolicy", "PutPublicAccessBlock"):
    PROBES[f"{_name} x-amz-checksum-algorithm"] = PROBES["x-amz-sdk-checksum-algorithm"]
for _name in DIGESTS:
    _wrong = Probe(checksum(_name, b"other"), "BadDigest")
    PROBES[checksum_header(_name)] = [_wrong]
    PROBES[f"CompleteMultipartUpload {checksum_header(_name)}"] = [_wrong._replace(upload_algorithm=_name)]
    PROBES[f"/CompleteMultipartUpload/Part/Checksum{_name}"] = [
        Probe(_wrong.value, "InvalidPart", upload_algorithm=_name)
    ]
# These show that a grant is stored. test_acls.py shows what it does.
_no_document, _permissions = dict.fromkeys(ACL, OMITTED), MODEL.shape_for("Permission").enum
_granted = "</URI></Grantee><Permission>"
for _name, _given in {"": {}, "CreateBucket ": WITH_ACLS, "PutBucketAcl ": _no_document, "PutObjectAcl ": _no_document}.items():
    PROBES[f"{_name}x-amz-acl"] = [
        *(Probe(value, without("AllUsers"), _given, "public-read") for value in ("private", "bucket-owner-read", "bucket-owner-full-control")),
        Probe("", without("AllUsers"), instead_of="public-read"),
        Probe("public-read", f"AllUsers{_granted}READ<", _given),
        Probe("public-read-write", f"AllUsers{_granted}WRITE<", _given),
        Probe("authenticated-read", f"AuthenticatedUsers{_granted}READ<", _given),
        Probe("aws-exec-read", r"\A501", _given),
    ]
    for _value in _permissions:
        PROBES[f"{_name}x-amz-grant-{_value.lower().replace('_', '-')}"] = [Probe(f"uri={GROUPS}/global/AllUsers", f"AllUsers{_granted}{_value}<", _given)]
for _name in ("x-amz-object-ownership", "/OwnershipControls/Rule/ObjectOwnership"):
    PROBES[_name] = [Probe(value, rf"\A200.*<ObjectOwnership>{value}<", instead_of="other") for value in MODEL.shape_for("ObjectOwnership").enum]
for _name in ("PutBucketAcl", "PutObjectAcl", "PutBucketOwnershipControls"):
    PROBES[f"{_name} x-amz-checksum-algorithm"] = PROBES["x-amz-sdk-checksum-algorithm"]
PROBES |= {
    f"{GRANT}/Permission": [Probe(value, f"{_granted}{value}<", instead_of="other") for value in _permissions],
    f"{GRANT}/Grantee/URI": [Probe(f"{GROUPS}/global/AllUsers", "AllUsers")],
    f"{GRANT}/Grantee/ID": [Probe("nobody", "no user nobody", {f"{GRANT}/Grantee/URI": OMITTED})],
    f"{GRANT}/Grantee/EmailAddress": [Probe("a@b", "UnresolvableGrant", {f"{GRANT}/Grantee/URI": OMITTED})],
    **dict.fromkeys(("/AccessControlPolicy/Owner/ID", "x-amz-expected-bucket-owner", "x-amz-source-expected-bucket-owner"), [Probe("other", r"\A403")]),
}
# test_encryption.py and test_tags.py show more of what these do.
_kms, _source_key = {SSE: "aws:kms"}, {name.replace("x-amz-", "x-amz-copy-source-"): value for name, value in CUSTOMER_KEY.items()}
PROBES |= {
    SSE: [Probe(value, f"\n{SSE}: {value}\n") if value in ("AES256", "aws:kms") else Probe(value, r"\A(400|501)")
          for value in MODEL.shape_for("ServerSideEncryption").enum],
    f"{SSE}-aws-kms-key-id": [Probe("probe", "kms-key-id: arn:aws:kms:.*:key/probe", _kms)],
    f"{SSE}-context": [Probe(b64(b"{}"), f"{SSE}-context: e30=", _kms)],
    **{f"{name}x-amz-tagging": [Probe("1", "<Key>1</Key><Value", given), Probe("", without("<Key>1<"), given, "1")]
       for name, given in {"": {}, "CopyObject ": {"x-amz-tagging-directive": "REPLACE"}}.items()},
    "x-amz-tagging-directive": [Probe("COPY", "<Value>source<", instead_of="REPLACE"), Probe("REPLACE", without("<Value>source<"))],
}
for _name, _value in CUSTOMER_KEY.items():
    _others = {name: value for name, value in CUSTOMER_KEY.items() if name != _name}
    PROBES[_name] = [Probe(_value, r"\A200", _others)]
    PROBES |= dict.fromkeys((f"{reader} {_name}" for reader in ("GetObject", "HeadObject", "GetObjectAttributes")), [Probe(_value, r"\A200", _others, key="source-locked")])
    for _step in ("UploadPart", "UploadPartCopy", "CompleteMultipartUpload", "ListParts"):
        PROBES[f"{_step} {_name}"] = [Probe(_value, "not encrypted by a customer", _others)]
for _name, _value in _source_key.items():
    _others = {name: value for name, value in _source_key.items() if name != _name}
    PROBES[_name] = [Probe(_value, r"\A200", _others | {"x-amz-copy-source": "model/source-locked"})]
for _name in ("ObjectTagging", *(f"Bucket{kind}" for kind in ("Tagging", "LifecycleConfiguration", "Encryption", "NotificationConfiguration", "Logging", "RequestPayment", "Replication"))):
    PROBES[f"Put{_name} x-amz-checksum-algorithm"] = PROBES["x-amz-sdk-checksum-algorithm"]
# test_versions.py shows more of what these do.
for _name in ("PutBucketVersioning", "PutObjectLockConfiguration", "PutObjectRetention", "PutObjectLegalHold"):
    PROBES[f"{_name} x-amz-checksum-algorithm"] = PROBES["x-amz-sdk-checksum-algorithm"]
for _name, _given in {
    "DeleteObject": {"?versionId": "{version}"},
    "DeleteObjects": {"/Delete/Object/VersionId": "{version}"},
    "PutObjectRetention": {"/Retention/RetainUntilDate": SOONER},
}.items():
    PROBES[f"{_name} x-amz-bypass-governance-retention"] = [
        Probe("true", r"\A20(?!.*AccessDenied)", _given, key=LOCKED),
        Probe("false", "protected by object lock", _given, "true", LOCKED),
    ]
_bypass = {"x-amz-bypass-governance-retention": "true"}
for _values, _header, _element, _given in (
    (("GOVERNANCE", "COMPLIANCE"), f"{LOCK}-mode", "/Retention/Mode", RETENTION),
    (("ON", "OFF"), f"{LOCK}-legal-hold", "/LegalHold/Status", {}),
    (("2100-01-01T00:00:00.000Z", UNTIL), f"{LOCK}-retain-until-date", "/Retention/RetainUntilDate", RETENTION),
):
    for _name, _others in ((_header, _given), (_element, _bypass if _element == "/Retention/Mode" else {})):
        PROBES[_name] = [Probe(value, f"\n{_header}: {value}\n", _others, other, LOCKED) for value, other in (_values, _values[::-1])]
PROBES |= {
    **{f"{verb}Object{what} ?versionId": [Probe("1" * 32, "NoSuchVersion", instead_of="{version}")]
       for verb in ("Get", "Put") for what in ("Retention", "LegalHold")},
    "?version-id-marker": [Probe("{version}", "<Key>key<", {"?key-marker": "key"}, key=LOCKED)],
    "x-amz-bucket-object-lock-enabled": [
        Probe("true", "<ObjectLockEnabled>"),
        Probe("false", without("<ObjectLockEnabled>"), instead_of="true"),
    ],
    "/VersioningConfiguration/Status": [Probe(value, f"<Status>{value}<", instead_of="other") for value in ("Enabled", "Suspended")],
    "/ObjectLockConfiguration/ObjectLockEnabled": [Probe("Enabled", r"\A200", instead_of="other")],
}
_default, _filter, _created = f"{CIPHER_RULE}/ApplyServerSideEncryptionByDefault", f"{LIFECYCLE_RULE}/Filter", "/CreateBucketConfiguration/Tags/Tag"
PROBES[f"{_default}/SSEAlgorithm"] = [probe._replace(shows=f"<SSEAlgorithm>{probe.value}<", instead_of="other") if SSE in probe.shows else probe for probe in PROBES[SSE]]
PROBES[f"{LIFECYCLE_RULE}/Status"] = [Probe(value, f"<Status>{value}<", instead_of="other") for value in ("Enabled", "Disabled")]
_events = [name for name in MODEL.shape_for("Event").enum if name.split(":")[1] in ("ObjectCreated", "ObjectRemoved", "ObjectTagging", "ObjectAcl", "ObjectRetention", "LifecycleExpiration")]
_rules = []
for _target in ("Queue", "Topic", "CloudFunction"):
    _parent = f"/NotificationConfiguration/{_target}Configuration"
    _given, _key = {f"{_parent}/{_target}": "arn:aws:sqs:::probe", f"{_parent}/Event": _events[0]}, f"{_parent}/Filter/S3Key/FilterRule"
    PROBES[f"{_parent}/Event"] = [Probe(name, re.escape(f"<Event>{name}<"), _given, "other") if name in _events else Probe(name, r"\A400", _given)
                                  for name in MODEL.shape_for("Event").enum]
    PROBES[f"{_key}/Name"] = [Probe(name, f"<Name>{name}<", _given | {f"{_key}/Value": "b"}) for name in ("prefix", "suffix")]
    _rules += [(_parent, _given, f"Id=a {_target}=arn:aws:sns:eu:1:probe"), (_key, _given | {f"{_key}/Name": "prefix"}, "Value=a")]
_later = {f"{_parent}/{_target}": "arn:aws:sqs:::later", f"{_parent}/Event": _events[0]}
PROBES["x-amz-skip-destination-validation"] = [Probe("true", r"\A200", _later)]
_rules += [(tag, {f"{tag}/Key": "k", f"{tag}/Value": "v"}, "Key=a Value=a") for tag in (TAG, _created, f"{_filter}/Tag", f"{_filter}/And/Tag")]
_rules += [(parent, {}, "Prefix=a ObjectSizeGreaterThan=7 ObjectSizeLessThan=7") for parent in (_filter, f"{_filter}/And")]
PROBES[f"{REPLICATION_RULE}/Status"] = PROBES[f"{LIFECYCLE_RULE}/Status"]
_switches = ("DeleteMarkerReplication", "ExistingObjectReplication", "SourceSelectionCriteria/ReplicaModifications")
_rules += [(REPLICATION_RULE, {}, f"{switch}/Status=Enabled {switch}/Status=Disabled") for switch in _switches]
_rules += [
    ("/ReplicationConfiguration", {}, "Role=arn:aws:iam::1:role/probe"),
    (REPLICATION_RULE, {}, "ID=a Priority=7 Prefix=a"),
    (f"{REPLICATION_RULE}/Destination", {}, "Bucket=arn:aws:s3:::another StorageClass=STANDARD"),
    (REPLICATION_RULE, {f"{REPLICATION_RULE}/DeleteMarkerReplication/Status": "Enabled"}, "Filter/Prefix=a Filter/And/Prefix=a"),
]
_logging = "/BucketLoggingStatus/LoggingEnabled"
_target = {f"{_logging}/TargetBucket": "model-logs", f"{_logging}/TargetPrefix": "p"}
_date_source = f"{_logging}/TargetObjectKeyFormat/PartitionedPrefix/PartitionDateSource"
PROBES[f"{_logging}/TargetBucket"] = [Probe("model-logs", "<TargetBucket>model-logs<", _target, "no-such-bucket")]
PROBES[f"{_logging}/TargetPrefix"] = [Probe("other", "<TargetPrefix>other<", _target)]
PROBES[f"{_logging}/TargetObjectKeyFormat/SimplePrefix"] = [Probe("", "<SimplePrefix", _target)]
PROBES[_date_source] = [Probe(value, f"<PartitionDateSource>{value}<", _target) for value in MODEL.shape_for("PartitionDateSource").enum]
_noncurrent = f"{LIFECYCLE_RULE}/NoncurrentVersionExpiration"
# These show that an element is stored. The script of its feature shows what it does.
_rule, _all = f"{WEBSITE}/RoutingRules/RoutingRule", f"{WEBSITE}/RedirectAllRequestsTo"
for _parent, _given, _elements in (
    *_rules,
    (LIFECYCLE_RULE, {}, "ID=a Expiration/Days=7 AbortIncompleteMultipartUpload/DaysAfterInitiation=7 NoncurrentVersionExpiration/NoncurrentDays=7"),
    (LIFECYCLE_RULE, {_filter: OMITTED}, "Prefix=a"),
    (_noncurrent, {f"{_noncurrent}/NoncurrentDays": "1"}, "NewerNoncurrentVersions=7"),
    (f"{LIFECYCLE_RULE}/Expiration", {f"{LIFECYCLE_RULE}/Expiration/Days": OMITTED},
     "Date=2099-01-01T00:00:00Z ExpiredObjectDeleteMarker=true ExpiredObjectDeleteMarker=false"),
    (CIPHER_RULE, {}, "BucketKeyEnabled=true BucketKeyEnabled=false BlockedEncryptionTypes/EncryptionType=NONE BlockedEncryptionTypes/EncryptionType=SSE-C"),
    (_default, {f"{_default}/SSEAlgorithm": "aws:kms"}, "KMSMasterKeyID=probe"),
    (DEFAULT_RETENTION, {f"{DEFAULT_RETENTION}/Mode": "GOVERNANCE"}, "Days=7 Years=7"),
    (DEFAULT_RETENTION, {f"{DEFAULT_RETENTION}/Days": "1"}, "Mode=GOVERNANCE Mode=COMPLIANCE"),
    (CORS_RULE, {}, "ID=a AllowedOrigin=a AllowedMethod=PUT AllowedHeader=a ExposeHeader=a MaxAgeSeconds=7"),
    (WEBSITE, {}, "IndexDocument/Suffix=a ErrorDocument/Key=a"),
    (_all, {f"{WEBSITE}/IndexDocument/Suffix": OMITTED, f"{_all}/HostName": "b"}, "HostName=a Protocol=http Protocol=https"),
    (f"{_rule}/Condition", {f"{_rule}/Redirect/HostName": "b"}, "KeyPrefixEquals=a HttpErrorCodeReturnedEquals=404"),
    (f"{_rule}/Redirect", {}, "HostName=a Protocol=http Protocol=https ReplaceKeyWith=a ReplaceKeyPrefixWith=a HttpRedirectCode=307"),
):
    for _name, _value in (element.split("=") for element in _elements.split()):
        PROBES.setdefault(f"{_parent}/{_name}", []).append(Probe(_value, f"<{_name.replace('/', '><')}>{_value}<", _given))
