# Generated from the OpenAPI document by clients/python/generate.py. Do not edit.
"""One method for each operation of the REST API, named by its `operationId`."""

from collections.abc import Mapping
from typing import Any, Literal

from . import models
from .response import Response
from .transport import Body, Request, Transport

VERSION = "0.6.0"


class Operations(Transport):
    def live(self) -> models.Healthy:
        """Check whether the process runs"""
        return self._json(Request("GET", "/health/live"))

    def ready(self) -> models.Healthy:
        """Check whether the node can serve requests"""
        return self._json(Request("GET", "/health/ready"))

    def metrics(self, *, sizes: bool | None = None) -> Response:
        """Get metrics for Prometheus

        Needs no credentials. With the admin token or a key without a policy, the page also has the requests, objects and bytes of
        each bucket.
        """
        return self._stream(Request("GET", "/metrics", query={"sizes": sizes}))

    def disable_audit(self) -> models.AuditStatus:
        """Turn the audit log off

        This request is its last record. Stored records stay until they expire, and still reach the target.
        """
        return self._json(Request("DELETE", "/v1/audit"))

    def audit_status(self) -> models.AuditStatus:
        """Get the state of the audit log"""
        return self._json(Request("GET", "/v1/audit"))

    def enable_audit(self, body: models.AuditOptions | None = None) -> models.AuditStatus:
        """Turn the audit log on, or replace its options

        Once answered, every node and gateway records. Records that wait for the old target go to the new one.
        """
        return self._json(Request("PUT", "/v1/audit", json=body))

    def search_audit(
        self, *, bucket: str | None = None, key: str | None = None, prefix: str | None = None, who: str | None = None,
        operation: str | None = None, refused: bool | None = None, since: str | None = None, until: str | None = None,
        limit: int | None = None,
    ) -> models.AuditPage:
        """Search the audit log of the whole cluster

        Records come newest first. A page may be short or empty although `next` is set. Operators find all records. Others must name a
        bucket that they own, and need `s3:PutBucketLogging` on it.
        """
        all_query = {
            "bucket": bucket, "key": key, "prefix": prefix, "who": who, "operation": operation, "refused": refused, "since": since,
            "until": until, "limit": limit,
        }
        return self._json(Request("GET", "/v1/audit/records", query=all_query))

    def remember_archive(self, body: models.RememberArchive) -> models.RememberedArchive:
        """Remember an archive

        A backup asks before it begins a new archive, because a known one that is gone may be a disk that is not mounted. The archive
        of a reported backup is remembered, too.
        """
        return self._json(Request("POST", "/v1/backup/archives", json=body))

    def export_bodies(self, bucket: str, body: Body, *, headers: Mapping[str, str] | None = None) -> Response:
        """Read bodies for a backup

        The answer has one entry for each wanted version, in order: the version and its body, that it is gone, or why it cannot be
        read. SSE-S3 and SSE-KMS bodies are decrypted, and SSE-C bodies stay sealed.
        """
        return self._stream(Request("POST", "/v1/backup/buckets/{}/bodies", [bucket], headers={**(headers or {})}, body=body))

    def export_versions(self, bucket: str, *, after: str | None = None, key: str | None = None) -> Response:
        """List versions for a backup

        A page has about 1,000 versions, by key and newest first, with their tags, ACL and lock. Its end frame has the next page's
        position, and says why acknowledged writes may be missing.
        """
        return self._stream(Request("GET", "/v1/backup/buckets/{}/versions", [bucket], query={"after": after, "key": key}))

    def last_backup(self) -> models.BackupStatus:
        """Get the last backups"""
        return self._json(Request("GET", "/v1/backup/last"))

    def report_backup(self, body: models.BackupReport) -> models.BackupStatus:
        """Report a backup

        Status shows it, and warns when the last whole backup is too old. A report never replaces a whole backup that began later.
        """
        return self._json(Request("PUT", "/v1/backup/last", json=body))

    def backup_settings(self) -> models.BackupSettings:
        """Get the settings for a backup

        Reads all buckets, access keys and settings from a majority. The answer has the secrets of keys, providers, webhooks and
        remotes, but none of the cluster's own.
        """
        return self._json(Request("GET", "/v1/backup/settings"))

    def list_buckets(self) -> models.Buckets:
        """List buckets"""
        return self._json(Request("GET", "/v1/buckets"))

    def create_named_bucket(self, body: models.NamedSettings) -> models.BucketMade:
        """Create a bucket named in the body"""
        return self._json(Request("POST", "/v1/buckets", json=body))

    def delete_bucket(self, bucket: str) -> models.BucketDeleted:
        """Delete an empty bucket

        A bucket with a quota needs an operator.
        """
        return self._json(Request("DELETE", "/v1/buckets/{}", [bucket]))

    def bucket_info(self, bucket: str) -> models.BucketInfo:
        """Get a bucket

        Returns its settings, the number of its objects and their total size. Needs the right to list the whole bucket.
        """
        return self._json(Request("GET", "/v1/buckets/{}", [bucket]))

    def create_bucket(
        self, bucket: str, body: models.NewSettings | None = None, *, name: str | None = None, n: int | None = None, r: int | None = None,
        w: int | None = None, conflict: Literal["newest", "siblings"] | None = None, sloppy: bool | None = None,
        mode: Literal["available", "strict"] | None = None,
    ) -> models.BucketMade:
        """Create a bucket

        Settings come from the query or a JSON body. If the bucket exists, it is returned unchanged. Asking for `strict` is a 409 if
        the existing bucket is not strict.
        """
        return self._json(Request(
            "PUT", "/v1/buckets/{}", [bucket],
            query={"name": name, "n": n, "r": r, "w": w, "conflict": conflict, "sloppy": sloppy, "mode": mode}, json=body,
        ))

    def chunks(
        self, bucket: str, key: str, *, from_: int | None = None, limit: int | None = None, version_id: str | None = None,
    ) -> models.Chunks:
        """List the chunks of an object

        Lists the chunks of a version, in pages. Small bodies have no chunks: they are stored inline with the record.
        """
        return self._json(Request(
            "GET", "/v1/buckets/{}/chunks/{}", [bucket, key], query={"from": from_, "limit": limit, "version_id": version_id},
        ))

    def remove_bucket_configuration(self, bucket: str, kind: models.RemoveBucketConfigurationKind) -> models.BucketConfiguration:
        """Remove a configuration of a bucket"""
        return self._json(Request("DELETE", "/v1/buckets/{}/configurations/{}", [bucket, kind]))

    def bucket_configuration(self, bucket: str, kind: models.BucketConfigurationKind) -> models.BucketConfiguration:
        """Get a configuration of a bucket"""
        return self._json(Request("GET", "/v1/buckets/{}/configurations/{}", [bucket, kind]))

    def replace_bucket_configuration(
        self, bucket: str, kind: models.ReplaceBucketConfigurationKind, body: models.NewConfiguration,
    ) -> models.BucketConfiguration:
        """Replace a configuration of a bucket

        Once answered, it holds on every node and gateway. It makes no object public.
        """
        return self._json(Request("PUT", "/v1/buckets/{}/configurations/{}", [bucket, kind], json=body))

    def delete_objects(self, bucket: str, body: models.DeletionBatch) -> models.BatchOutcome:
        """Delete many objects

        Deletes up to 1,000 objects or versions, in a document of at most 64 KiB. The answer names those that failed, for example with
        `denied` or `locked`.
        """
        return self._json(Request("POST", "/v1/buckets/{}/delete", [bucket], json=body))

    def preview_expirations(self, bucket: str, body: models.ExpirationQuery | None = None) -> models.Expirations:
        """Preview what will expire

        Changes nothing. It looks at keys for about a second; ask again with `after`, and add the answers up. Old versions count as
        objects, and delete markers do not count.
        """
        return self._json(Request("POST", "/v1/buckets/{}/expirations", [bucket], json=body))

    def locate_in_bucket(self, bucket: str, *, key: str) -> models.Located:
        """Locate a key of a bucket"""
        return self._json(Request("GET", "/v1/buckets/{}/locate", [bucket], query={"key": key}))

    def version_lock(self, bucket: str, key: str, *, version_id: str | None = None) -> models.Lock:
        """Get the lock of a version"""
        return self._json(Request("GET", "/v1/buckets/{}/lock/{}", [bucket, key], query={"version_id": version_id}))

    def change_version_lock(
        self, bucket: str, key: str, body: models.LockChange, *, version_id: str | None = None, bypass_governance: bool | None = None,
    ) -> models.Lock:
        """Change the lock of a version

        A retention can always be extended. Shortening or removing one is 403 `locked`, unless its mode is `governance` and the client
        bypasses it.
        """
        return self._json(Request(
            "PUT", "/v1/buckets/{}/lock/{}", [bucket, key], query={"version_id": version_id, "bypass_governance": bypass_governance},
            json=body,
        ))

    def key_info(self, bucket: str, key: str, *, version_id: str | None = None, r: int | None = None) -> models.Known:
        """Get the metadata of a key

        Returns everything known about the key, even if the object was deleted, but no body.
        """
        return self._json(Request("GET", "/v1/buckets/{}/meta/{}", [bucket, key], query={"version_id": version_id, "r": r}))

    def move_objects(self, bucket: str, body: models.MoveBatch) -> models.BatchOutcome:
        """Move or rename objects

        Copies up to 1,000 objects, in a document of at most 64 KiB, with their metadata, tags and encryption. Each source is then
        deleted, unless it has changed meanwhile (`source_changed`). Only the current version moves. While a move takes long, the
        answer begins with spaces.
        """
        return self._json(Request("POST", "/v1/buckets/{}/move", [bucket], json=body))

    def list_objects(
        self, bucket: str, *, prefix: str | None = None, delimiter: str | None = None, after: str | None = None, limit: int | None = None,
        at: str | None = None, key: str | None = None,
    ) -> models.Page:
        """List objects

        Returns a page of objects, sorted by key. Continue with `after` = `next`.
        """
        return self._json(Request(
            "GET", "/v1/buckets/{}/objects", [bucket],
            query={"prefix": prefix, "delimiter": delimiter, "after": after, "limit": limit, "at": at, "key": key},
        ))

    def delete_object(
        self, bucket: str, key: str, *, w: int | None = None, wait: str | None = None, version_id: str | None = None,
        bypass_governance: bool | None = None, context: str | None = None, request_id: str | None = None, if_match: str | None = None,
        if_match_size: str | None = None, if_match_last_modified_time: str | None = None,
    ) -> models.Written:
        """Delete an object

        With a causal context it deletes exactly the concurrent versions that the context covers. A bucket with versioning keeps the
        object behind a delete marker. With `version_id`, that version or marker is removed for good; this is 403 `locked` if a lock
        protects it.
        """
        all_headers = {
            "Holdfast-Context": context, "Holdfast-Request-Id": request_id, "If-Match": if_match, "x-amz-if-match-size": if_match_size,
            "x-amz-if-match-last-modified-time": if_match_last_modified_time,
        }
        return self._json(Request(
            "DELETE", "/v1/buckets/{}/objects/{}", [bucket, key],
            query={"w": w, "wait": wait, "version_id": version_id, "bypass_governance": bypass_governance}, headers=all_headers,
        ))

    def read_object(
        self, bucket: str, key: str, *, r: int | None = None, meta: str | None = None, sibling: str | None = None,
        version_id: str | None = None, range: str | None = None, if_range: str | None = None, if_match: str | None = None,
        if_none_match: str | None = None, if_modified_since: str | None = None, if_unmodified_since: str | None = None,
    ) -> Response:
        """Read an object

        Returns the body and the stored headers. A bucket with versions names the version in `Holdfast-Version-Id`. If the bucket
        keeps siblings and the key has several, the response is 300 and lists them; read each by its dot. `?meta` returns the metadata
        instead. A 404 also has the key's causal context in its header.
        """
        all_headers = {
            "Range": range, "If-Range": if_range, "If-Match": if_match, "If-None-Match": if_none_match,
            "If-Modified-Since": if_modified_since, "If-Unmodified-Since": if_unmodified_since,
        }
        return self._stream(Request(
            "GET", "/v1/buckets/{}/objects/{}", [bucket, key], query={"r": r, "meta": meta, "sibling": sibling, "version_id": version_id},
            headers=all_headers,
        ))

    def look_at_object(
        self, bucket: str, key: str, *, r: int | None = None, meta: str | None = None, sibling: str | None = None,
        version_id: str | None = None, range: str | None = None, if_range: str | None = None, if_match: str | None = None,
        if_none_match: str | None = None, if_modified_since: str | None = None, if_unmodified_since: str | None = None,
    ) -> Response:
        """Get the headers of an object

        Like reading the object, without its body.
        """
        all_headers = {
            "Range": range, "If-Range": if_range, "If-Match": if_match, "If-None-Match": if_none_match,
            "If-Modified-Since": if_modified_since, "If-Unmodified-Since": if_unmodified_since,
        }
        return self._stream(Request(
            "HEAD", "/v1/buckets/{}/objects/{}", [bucket, key], query={"r": r, "meta": meta, "sibling": sibling, "version_id": version_id},
            headers=all_headers,
        ))

    def post_object(
        self, bucket: str, key: str, body: Body, *, w: int | None = None, wait: str | None = None, context: str | None = None,
        request_id: str | None = None, content_md5: str | None = None, cache_control: str | None = None, if_match: str | None = None,
        if_none_match: str | None = None, headers: Mapping[str, str] | None = None,
    ) -> models.Written:
        """Write an object

        Creates or replaces it. The body is the object, or a form with one file. With a causal context, only the versions that it
        covers are replaced. Others remain as siblings.
        """
        all_headers = {
            "Holdfast-Context": context, "Holdfast-Request-Id": request_id, "Content-MD5": content_md5, "Cache-Control": cache_control,
            "If-Match": if_match, "If-None-Match": if_none_match, **(headers or {}),
        }
        return self._json(Request(
            "POST", "/v1/buckets/{}/objects/{}", [bucket, key], query={"w": w, "wait": wait}, headers=all_headers, body=body,
        ))

    def put_object(
        self, bucket: str, key: str, body: Body, *, w: int | None = None, wait: str | None = None, context: str | None = None,
        request_id: str | None = None, content_md5: str | None = None, cache_control: str | None = None, if_match: str | None = None,
        if_none_match: str | None = None, headers: Mapping[str, str] | None = None,
    ) -> models.Written:
        """Write an object

        Creates or replaces it. The body is the object, or a form with one file. With a causal context, only the versions that it
        covers are replaced. Others remain as siblings.
        """
        all_headers = {
            "Holdfast-Context": context, "Holdfast-Request-Id": request_id, "Content-MD5": content_md5, "Cache-Control": cache_control,
            "If-Match": if_match, "If-None-Match": if_none_match, **(headers or {}),
        }
        return self._json(Request(
            "PUT", "/v1/buckets/{}/objects/{}", [bucket, key], query={"w": w, "wait": wait}, headers=all_headers, body=body,
        ))

    def bucket_ownership(self, bucket: str) -> models.OwnershipAnswer:
        """Get the owner of a bucket, its object ownership, ACL and public access block"""
        return self._json(Request("GET", "/v1/buckets/{}/ownership", [bucket]))

    def change_bucket_ownership(self, bucket: str, body: models.OwnershipChange) -> models.OwnershipAnswer:
        """Change the owner of a bucket, its object ownership, ACL, public access block or unsigned writes

        Once answered, the change holds on every node and gateway.
        """
        return self._json(Request("PUT", "/v1/buckets/{}/ownership", [bucket], json=body))

    def remove_bucket_policy(self, bucket: str, *, keep_unsigned_writes: bool | None = None) -> models.BucketPolicy:
        """Remove the policy of a bucket"""
        return self._json(Request("DELETE", "/v1/buckets/{}/policy", [bucket], query={"keep_unsigned_writes": keep_unsigned_writes}))

    def bucket_policy(self, bucket: str) -> models.BucketPolicy:
        """Get the policy of a bucket"""
        return self._json(Request("GET", "/v1/buckets/{}/policy", [bucket]))

    def replace_bucket_policy(
        self, bucket: str, body: models.NewBucketPolicy, *, keep_unsigned_writes: bool | None = None,
    ) -> models.BucketPolicy:
        """Replace the policy of a bucket

        Once answered, the policy holds on every node and gateway. A public policy without `confirm_public` is a 409
        `would_be_public`.
        """
        return self._json(Request(
            "PUT", "/v1/buckets/{}/policy", [bucket], query={"keep_unsigned_writes": keep_unsigned_writes}, json=body,
        ))

    def restore_version(
        self, bucket: str, key: str, *, version_id: str, if_match: str | None = None, if_none_match: str | None = None,
        request_id: str | None = None, headers: Mapping[str, str] | None = None,
    ) -> models.Written:
        """Restore a version

        Copies it to a new current version, with its metadata, tags and encryption. Its ACL and its lock are those of any new object.
        Nothing is removed, so versioning must be enabled.
        """
        return self._json(Request(
            "POST", "/v1/buckets/{}/restore/{}", [bucket, key], query={"version_id": version_id},
            headers={"If-Match": if_match, "If-None-Match": if_none_match, "Holdfast-Request-Id": request_id, **(headers or {})},
        ))

    def plan_rewind(
        self, bucket: str, *, to: str, prefix: str | None = None, after: str | None = None, limit: int | None = None,
        key: str | None = None,
    ) -> models.RewindPlan:
        """Plan a rewind

        Changes nothing. Returns a page of the keys that differ from what they were at a time. To carry the plan out, restore each
        `version_id`, and delete the other keys.
        """
        return self._json(Request(
            "GET", "/v1/buckets/{}/rewind", [bucket], query={"to": to, "prefix": prefix, "after": after, "limit": limit, "key": key},
        ))

    def share_object(self, bucket: str, key: str, *, expires_s: int | None = None, version_id: str | None = None) -> models.SharedLink:
        """Create a URL that reads an object

        Creates a presigned S3 URL that reads the object as long as the caller may. Replacing the secret `share-links` ends all such
        URLs. The object need not exist yet.
        """
        return self._json(Request(
            "POST", "/v1/buckets/{}/share/{}", [bucket, key], query={"expires_s": expires_s, "version_id": version_id},
        ))

    def object_tags(self, bucket: str, key: str, *, version_id: str | None = None) -> models.ObjectTags:
        """Get the tags of an object"""
        return self._json(Request("GET", "/v1/buckets/{}/tags/{}", [bucket, key], query={"version_id": version_id}))

    def replace_object_tags(self, bucket: str, key: str, body: models.NewObjectTags, *, version_id: str | None = None) -> models.ObjectTags:
        """Replace the tags of an object

        The object keeps its ETag and its date. An empty set removes all tags.
        """
        return self._json(Request("PUT", "/v1/buckets/{}/tags/{}", [bucket, key], query={"version_id": version_id}, json=body))

    def plan_read(
        self, bucket: str, key: str, *, from_: int | None = None, expires_s: int | None = None, version_id: str | None = None,
    ) -> models.ReadPlan:
        """Plan a direct download

        Returns the nodes that store each chunk of the body, and a grant for each part. These nodes accept the grant without other
        credentials. Large objects are described in pages of whole parts.
        """
        return self._json(Request(
            "GET", "/v1/buckets/{}/transfers/{}", [bucket, key], query={"from": from_, "expires_s": expires_s, "version_id": version_id},
        ))

    def plan_write(
        self, bucket: str, key: str, *, upload: str, part: int, count: int | None = None, part_bytes: int, expires_s: int | None = None,
    ) -> models.WritePlan:
        """Plan a direct upload

        Returns the node that should receive each part, and a grant for each. Any node accepts the grant without other credentials.
        """
        return self._json(Request(
            "POST", "/v1/buckets/{}/transfers/{}", [bucket, key],
            query={"upload": upload, "part": part, "count": count, "part_bytes": part_bytes, "expires_s": expires_s},
        ))

    def undelete_object(self, bucket: str, key: str) -> models.Undeleted:
        """Undelete an object

        Removes the delete markers above its newest version. For a client without the right to remove versions, it restores that
        version instead. It is 404 if no version is left.
        """
        return self._json(Request("POST", "/v1/buckets/{}/undelete/{}", [bucket, key]))

    def give_up_upload(self, bucket: str, key: str, *, upload: str) -> models.UploadGivenUp:
        """Abort an upload

        Deletes its parts.
        """
        return self._json(Request("DELETE", "/v1/buckets/{}/uploads/{}", [bucket, key], query={"upload": upload}))

    def upload_info(self, bucket: str, key: str, *, upload: str) -> models.Upload:
        """Get an upload

        Returns whether it is open, and its parts.
        """
        return self._json(Request("GET", "/v1/buckets/{}/uploads/{}", [bucket, key], query={"upload": upload}))

    def begin_or_complete_upload(
        self, bucket: str, key: str, body: models.Chosen | None = None, *, upload: str | None = None, if_match: str | None = None,
        if_none_match: str | None = None, cache_control: str | None = None, headers: Mapping[str, str] | None = None,
    ) -> models.BegunOrWritten:
        """Create or complete an upload

        Without `upload`, creates a multipart upload. The headers of this request are stored with the object. With `upload`, joins the
        named parts, or all parts, to the object. S3 sees the same uploads. Conditions belong to the completion. If they fail, the
        upload stays open.
        """
        return self._json(Request(
            "POST", "/v1/buckets/{}/uploads/{}", [bucket, key], query={"upload": upload},
            headers={"If-Match": if_match, "If-None-Match": if_none_match, "Cache-Control": cache_control, **(headers or {})}, json=body,
        ))

    def put_part(
        self, bucket: str, key: str, body: Body, *, upload: str, part: int, content_md5: str | None = None,
        headers: Mapping[str, str] | None = None,
    ) -> models.PartSent:
        """Send a part

        Parts can be sent in any order. Sending a number again replaces the part.
        """
        return self._json(Request(
            "PUT", "/v1/buckets/{}/uploads/{}", [bucket, key], query={"upload": upload, "part": part},
            headers={"Content-MD5": content_md5, **(headers or {})}, body=body,
        ))

    def bucket_versioning(self, bucket: str) -> models.VersioningAnswer:
        """Get the versioning of a bucket"""
        return self._json(Request("GET", "/v1/buckets/{}/versioning", [bucket]))

    def change_bucket_versioning(self, bucket: str, body: models.VersioningUpdate) -> models.VersioningAnswer:
        """Change the versioning of a bucket

        Once answered, it holds on every node and gateway. Versioning can be suspended, but not turned off. With object lock it cannot
        be suspended either.
        """
        return self._json(Request("PUT", "/v1/buckets/{}/versioning", [bucket], json=body))

    def list_versions(
        self, bucket: str, *, prefix: str | None = None, delimiter: str | None = None, after: str | None = None, limit: int | None = None,
        key: str | None = None, after_version: str | None = None,
    ) -> models.VersionPage:
        """List versions

        Returns a page of versions and delete markers, by key, and within a key the newest first. Continue with `after` = `next` and
        `after_version` = `next_version`.
        """
        all_query = {"prefix": prefix, "delimiter": delimiter, "after": after, "limit": limit, "key": key, "after_version": after_version}
        return self._json(Request("GET", "/v1/buckets/{}/versions", [bucket], query=all_query))

    def download_zip(self, bucket: str, *, prefix: str | None = None, select: list[str] | None = None) -> Response:
        """Download objects as a zip

        Streams the objects of a folder, without compression. Objects that the client may not read are named in the entry
        `NOT-IN-THIS-ZIP.txt`; if it may read none, the request is refused. After any other failure the connection is closed before
        the archive's directory.
        """
        return self._stream(Request("GET", "/v1/buckets/{}/zip", [bucket], query={"prefix": prefix, "select": select}))

    def chord(self) -> models.Table:
        """Get the node's Chord routing table"""
        return self._json(Request("GET", "/v1/chord"))

    def chord_lookup(self, *, position: str | None = None, bucket: str | None = None, key: str | None = None) -> models.Way:
        """Look up a position or a key in Chord, hop by hop"""
        return self._json(Request("GET", "/v1/chord/lookup", query={"position": position, "bucket": bucket, "key": key}))

    def cluster(self) -> models.Cluster:
        """Get the state of the cluster

        Returns the health of the cluster as a headline and a list, the node asked, all members, disk space that waits to be freed,
        and the integrity checks of the node's disk.
        """
        return self._json(Request("GET", "/v1/cluster"))

    def accept_clock(self) -> models.AcceptedClock:
        """Declare that the cluster's clock is right

        Ends the finding `clock_jumped`. Objects and audit records then expire, and retentions end, by the present time. Needs an
        operator.
        """
        return self._json(Request("POST", "/v1/cluster/accept-clock"))

    def bucket_defaults(self) -> models.BucketDefaults:
        """Get the defaults of buckets"""
        return self._json(Request("GET", "/v1/cluster/bucket-defaults"))

    def change_bucket_defaults(self, body: models.NewBucketDefaults | None = None) -> models.BucketDefaults:
        """Change the defaults of buckets

        `ObjectWriter` and `BucketOwnerPreferred` turn ACLs on in buckets that are created later. The other defaults also hold for
        existing buckets. Needs an operator.
        """
        return self._json(Request("PUT", "/v1/cluster/bucket-defaults", json=body))

    def follow_events(self) -> Response:
        """Listen to the events of a node

        An endless stream of server-sent events. Each is a line `data: ` with one `Event` as JSON. Lines that begin with `:` are
        comments: one comes at once, and another after 15 seconds without events.
        """
        return self._stream(Request("GET", "/v1/cluster/events"))

    def create_join_token(self) -> models.JoinInvitation:
        """Make a join token

        A node that joins gets all keys of the cluster. The token ends after a day, or when the secret `token-key` is replaced. Needs
        an operator.
        """
        return self._json(Request("POST", "/v1/cluster/join-token"))

    def end_maintenance(self, member: str) -> models.Maintained:
        """End the maintenance of a member"""
        return self._json(Request("DELETE", "/v1/cluster/members/{}/maintenance", [member]))

    def preview_maintenance(self, member: str) -> models.MaintenancePreview:
        """Ask whether a member may be stopped

        Changes nothing. Members that are down, damaged or in maintenance count as stopped, too. Needs an operator.
        """
        return self._json(Request("GET", "/v1/cluster/members/{}/maintenance", [member]))

    def begin_maintenance(self, member: str) -> models.Maintained:
        """Put a member in maintenance

        All members learn that it is down on purpose. The mark ends once the member has run for an hour, or when its disk fails. Needs
        an operator.
        """
        return self._json(Request("POST", "/v1/cluster/members/{}/maintenance", [member]))

    def recovery(self) -> models.Recovery:
        """Propose the safest step after a failure

        Changes nothing. Needs an operator.
        """
        return self._json(Request("GET", "/v1/cluster/recovery"))

    def recover(self, body: models.RecoveryRequest) -> models.ChangeApplied:
        """Carry out a proposed recovery

        Acts only if the cluster would still propose the same step. The data move afterwards. Needs an operator.
        """
        return self._json(Request("POST", "/v1/cluster/recovery", json=body))

    def resume_expiry(self) -> models.ResumedExpiry:
        """Resume expiry after a salvage

        Ends the finding `expiry_paused`. Objects and audit records then expire by the rules that the salvage has saved. Needs an
        operator.
        """
        return self._json(Request("POST", "/v1/cluster/resume-expiry"))

    def follow_cluster(self) -> Response:
        """Watch the whole cluster

        An endless stream of server-sent events. First come recent events of the node asked, each as `event: past` with an `Event`.
        Then come:

        - `event: view`, at once and every two seconds: a `View` - `event: happened`, for events of any node: an `Event` - `event:
        requests`: a list of `Request`, a sample of the requests answered - `event: missed`: the number of events dropped because this
        client was too slow

        Lines that begin with `:` are comments. One comes after 15 seconds without events.
        """
        return self._stream(Request("GET", "/v1/cluster/stream"))

    def list_deleted_names(self) -> models.DeletedNames:
        """List the deleted names

        A request with `once=true` cannot take them.
        """
        return self._json(Request("GET", "/v1/deleted-names"))

    def list_encryption_keys(self) -> models.EncryptionKeyList:
        """List the encryption keys"""
        return self._json(Request("GET", "/v1/encryption-keys"))

    def delete_encryption_key(self, name: str) -> models.EncryptionKeyList:
        """Delete an encryption key

        The objects that it has encrypted can never be read again, also not by a new key of this name. It is refused while a bucket
        exists in which a version under this key was locked.
        """
        return self._json(Request("DELETE", "/v1/encryption-keys/{}", [name]))

    def create_encryption_key(self, name: str) -> models.EncryptionKeyList:
        """Create an encryption key

        A key of this name stays as it is.
        """
        return self._json(Request("PUT", "/v1/encryption-keys/{}", [name]))

    def explain_access(self, body: models.AccessQuestion) -> models.AccessExplanation:
        """Explain why a request is allowed or refused

        Judges a request as S3 would, and names the statement that decides. It changes nothing. Needs an operator.
        """
        return self._json(Request("POST", "/v1/explain", json=body))

    def free_space(self) -> models.FreeingSpace:
        """Free the space of deleted objects now

        Skips the hour for which deleted and overwritten objects stay for their readers, so running downloads of them may break. While
        a member is down, the data that it may still need stay. Covers what was deleted so far of the keys that this node stores: ask
        every node. Needs an operator.
        """
        return self._json(Request("POST", "/v1/free-space"))

    def list_groups(self) -> models.GroupList:
        """List the groups"""
        return self._json(Request("GET", "/v1/groups"))

    def delete_group(self, name: str) -> models.GroupList:
        """Delete a group

        It must have no members.
        """
        return self._json(Request("DELETE", "/v1/groups/{}", [name]))

    def group_info(self, name: str) -> models.GroupList:
        """Get a group"""
        return self._json(Request("GET", "/v1/groups/{}", [name]))

    def change_group(self, name: str, body: models.GroupChange | None = None) -> models.GroupList:
        """Change a group

        Once answered, the change holds for all its members, on every node and gateway.
        """
        return self._json(Request("PATCH", "/v1/groups/{}", [name], json=body))

    def create_group(self, name: str, body: models.NewGroup | None = None, *, once: bool | None = None) -> models.GroupList:
        """Create a group

        It is refused if the group exists. Users join it by `PATCH /v1/users/{name}`.
        """
        return self._json(Request("PUT", "/v1/groups/{}", [name], query={"once": once}, json=body))

    def list_imports(self) -> models.ImportList:
        """List the imports"""
        return self._json(Request("GET", "/v1/imports"))

    def change_import(self, bucket: str, body: models.ChangeImport) -> models.ImportList:
        """Pause, resume or verify an import"""
        return self._json(Request("PATCH", "/v1/imports/{}", [bucket], json=body))

    def start_import(self, bucket: str, body: models.StartImport) -> models.ImportList:
        """Begin an import

        Creates the bucket with the versioning and the object lock of the source's bucket, but with no default retention or other
        configuration. It is 409 if the bucket exists, unless it has this source already.
        """
        return self._json(Request("PUT", "/v1/imports/{}", [bucket], json=body))

    def finish_import(self, bucket: str, body: models.FinishImport | None = None) -> models.ImportList:
        """Finish an import

        The bucket loses its source, and its lifecycle rules begin to act. It is 409 unless the stage is `verified`, there are no
        problems and no held deletions, and any conflicts are accepted.
        """
        return self._json(Request("POST", "/v1/imports/{}/finish", [bucket], json=body))

    def import_keys(self, bucket: str, body: models.ImportKeys) -> models.ImportedKeys:
        """Import some keys now

        Later passes keep them current, even if the source's listings hide them.
        """
        return self._json(Request("POST", "/v1/imports/{}/keys", [bucket], json=body))

    def list_keys(self) -> models.Keys:
        """List access keys

        Returns no secrets. Needs an operator. A user's key without a policy gets the keys of that user.
        """
        return self._json(Request("GET", "/v1/keys"))

    def create_key(
        self, body: models.NewKey | None = None, *, reuse: bool | None = None, once: bool | None = None, minio_dialect: bool | None = None,
        description: str | None = None,
    ) -> models.KeyCreated:
        """Create an access key

        Only this response contains the secret. The id of a deleted key is refused, unless `reuse` is set. Needs an operator. A user's
        key without a policy may create keys for that user, which expire no later than itself. With a `boundary` of the kind
        `SeesThePast`, the key reads one versioned bucket as it was at that time.
        """
        return self._json(Request(
            "POST", "/v1/keys", query={"reuse": reuse, "once": once, "minio_dialect": minio_dialect, "description": description}, json=body,
        ))

    def delete_key(self, id: str) -> models.KeyChanged:
        """Delete an access key

        A user's key without a policy may delete the other keys of that user.
        """
        return self._json(Request("DELETE", "/v1/keys/{}", [id]))

    def disable_key(self, id: str) -> models.KeyChanged:
        """Disable an access key"""
        return self._json(Request("POST", "/v1/keys/{}/disable", [id]))

    def enable_key(self, id: str) -> models.KeyChanged:
        """Enable an access key"""
        return self._json(Request("POST", "/v1/keys/{}/enable", [id]))

    def remove_key_policy(self, id: str) -> models.KeyChanged:
        """Remove the policy of an access key

        The key also loses its boundary and its expiry. It may then do everything in every bucket whose policy does not deny it. A key
        that sees the past is refused.
        """
        return self._json(Request("DELETE", "/v1/keys/{}/policy", [id]))

    def replace_key_policy(self, id: str, body: models.KeyRights) -> models.KeyChanged:
        """Replace the policy of an access key

        The key keeps its boundary and its expiry. Once answered, the policy holds on every node and gateway.
        """
        return self._json(Request("PUT", "/v1/keys/{}/policy", [id], json=body))

    def remove_key_user(self, id: str) -> models.KeyChanged:
        """Take an access key from its user

        Only its policy limits the key then, in the buckets of all users.
        """
        return self._json(Request("DELETE", "/v1/keys/{}/user", [id]))

    def replace_key_user(self, id: str, body: models.KeyUser) -> models.KeyChanged:
        """Give an access key to a user

        Buckets that the key has created keep their owner.
        """
        return self._json(Request("PUT", "/v1/keys/{}/user", [id], json=body))

    def layout(self, *, if_none_match: str | None = None) -> models.Layout:
        """Get the layout

        Returns the preference list of each partition. It changes only with the epoch, so use `If-None-Match`.
        """
        return self._json(Request("GET", "/v1/layout", headers={"If-None-Match": if_none_match}))

    def apply_layout(self, body: models.ChangeRequest) -> models.ChangeApplied:
        """Change the members, a bucket's copies, or an erasure code

        Takes the `change` of a preview, and returns when the members have chosen the new layout. The data move afterwards. Needs an
        operator.
        """
        return self._json(Request("POST", "/v1/layout/apply", json=body))

    def preview_layout(self, body: models.ChangeRequest) -> models.ChangePreviewed:
        """Preview a change of the members, of a bucket's copies, or of an erasure code

        Changes nothing. A replaced member that is down is added to `remove`. Needs an operator.
        """
        return self._json(Request("POST", "/v1/layout/preview", json=body))

    def rename_host(self, body: models.HostRenaming) -> models.ChangeApplied:
        """Rename a host

        All its members get the new host, also those that are down. They keep their own names, and no data move. Needs an operator.
        """
        return self._json(Request("POST", "/v1/layout/rename-host", json=body))

    def layout_status(self) -> models.LayoutStatus:
        """Get the roles of the members and the progress of a change

        Needs an operator.
        """
        return self._json(Request("GET", "/v1/layout/status"))

    def locate(self, *, bucket: str, key: str) -> models.Located:
        """Locate a key"""
        return self._json(Request("GET", "/v1/locate", query={"bucket": bucket, "key": key}))

    def list_lost_objects(self, *, after: str | None = None) -> models.LostPage:
        """List the objects whose data are lost

        No node has an intact copy of their record, small body or some chunk, or their encryption key is gone. The list has what reads
        and repairs have found, in pages of 1,000, without what was written again or deleted since. In a bucket with versions, each
        lost version is listed until it is removed by its id. Needs an operator.
        """
        return self._json(Request("GET", "/v1/lost-objects", query={"after": after}))

    def check_objects(self, *, after: str | None = None) -> models.UnreadablePage:
        """Check a page of objects for missing data

        The pages cover all buckets. All data are read, and each encryption key is tried. What is lost joins the list of lost objects.
        Needs an operator.
        """
        return self._json(Request("POST", "/v1/lost-objects/check", query={"after": after}))

    def list_providers(self) -> models.ProviderList:
        """List the OpenID Connect providers"""
        return self._json(Request("GET", "/v1/oidc"))

    def delete_provider(self, name: str) -> models.ProviderList:
        """Delete an OpenID Connect provider

        Its temporary keys and console sessions end for good.
        """
        return self._json(Request("DELETE", "/v1/oidc/{}", [name]))

    def set_provider(self, name: str, body: models.ProviderConfig) -> models.ProviderList:
        """Add or replace an OpenID Connect provider

        The server first reads the provider's keys. Another issuer, client id or claim for groups, one trusted client fewer, or
        turning `groups_name_policies` off, ends the temporary keys that were issued before.
        """
        return self._json(Request("PUT", "/v1/oidc/{}", [name], json=body))

    def openapi(self) -> dict[str, Any]:
        """Get this document"""
        return self._json(Request("GET", "/v1/openapi.json"))

    def count_orphans(self) -> models.OrphanCounts:
        """Count the orphans on a node

        Orphans are objects that nodes took while they could not hear that the bucket was deleted. Needs an operator, like all
        requests about orphans.
        """
        return self._json(Request("GET", "/v1/orphans"))

    def discard_orphan(self, id: str, *, key: str) -> models.OrphanRemoved:
        """Discard an orphan

        Discards all its versions. Locked ones stay, and the answer is then 403 `locked`.
        """
        return self._json(Request("DELETE", "/v1/orphans/{}", [id], query={"key": key}))

    def list_orphans(
        self, id: str, *, prefix: str | None = None, delimiter: str | None = None, after: str | None = None, limit: int | None = None,
    ) -> models.Page:
        """List the orphans of a deleted bucket

        Asks all replicas, so all nodes must be up.
        """
        return self._json(Request(
            "GET", "/v1/orphans/{}", [id], query={"prefix": prefix, "delimiter": delimiter, "after": after, "limit": limit},
        ))

    def recover_orphan(self, id: str, *, key: str, bucket: str) -> models.OrphanRemoved:
        """Recover an orphan

        Moves it into a bucket, unless another object has its key there. Versions and delete markers are copied from old to new, with
        their locks.
        """
        return self._json(Request("POST", "/v1/orphans/{}", [id], query={"key": key, "bucket": bucket}))

    def list_orphaned_versions(
        self, id: str, *, prefix: str | None = None, delimiter: str | None = None, after: str | None = None, limit: int | None = None,
        after_version: str | None = None,
    ) -> models.VersionPage:
        """List the orphans of a deleted bucket with all their versions

        Also shows delete markers, and the keys that they hide. All nodes must be up.
        """
        return self._json(Request(
            "GET", "/v1/orphans/{}/versions", [id],
            query={"prefix": prefix, "delimiter": delimiter, "after": after, "limit": limit, "after_version": after_version},
        ))

    def overview(self) -> models.Overview:
        """Get the overview

        Returns what the cluster stores, how much more fits and for how long, the largest and the busiest buckets, and the requests of
        the last day. What cannot be read within some seconds is left out, and named in `warnings`.
        """
        return self._json(Request("GET", "/v1/overview"))

    def list_policies(self) -> models.PolicyList:
        """List the named policies

        The list includes the built-in ones.
        """
        return self._json(Request("GET", "/v1/policies"))

    def delete_policy(self, name: str) -> models.PolicyList:
        """Delete a named policy

        No user, group or role may have it. Temporary keys that got it by a group of their provider end.
        """
        return self._json(Request("DELETE", "/v1/policies/{}", [name]))

    def policy_info(self, name: str) -> models.PolicyList:
        """Get a named policy"""
        return self._json(Request("GET", "/v1/policies/{}", [name]))

    def set_policy(self, name: str, body: models.NewPolicy, *, once: bool | None = None) -> models.PolicyList:
        """Create or replace a named policy

        Once answered, it holds for all users, groups and roles that have it, on every node and gateway.
        """
        return self._json(Request("PUT", "/v1/policies/{}", [name], query={"once": once}, json=body))

    def list_remotes(self) -> models.RemoteList:
        """List the remotes"""
        return self._json(Request("GET", "/v1/remotes"))

    def delete_remote(self, name: str) -> models.RemoteList:
        """Delete a remote

        A remote that an import uses cannot be deleted.
        """
        return self._json(Request("DELETE", "/v1/remotes/{}", [name]))

    def set_remote(self, name: str, body: models.Remote) -> models.RemoteList:
        """Add or replace a remote

        The node does not try the key. Imports that use the remote go on with the new address and key.
        """
        return self._json(Request("PUT", "/v1/remotes/{}", [name], json=body))

    def remote_key(self, name: str) -> models.RemoteKey:
        """Read a remote with its secret

        The commands `import`, `cp` and `sync` need it, because they send their own requests to the remote.
        """
        return self._json(Request("GET", "/v1/remotes/{}/key", [name]))

    def repair_report(self) -> models.RepairTold:
        """Get the progress of the repair, or the result of the last one

        Needs an operator.
        """
        return self._json(Request("GET", "/v1/repair"))

    def begin_repair(self, *, check_objects: bool | None = None) -> models.RepairBegun:
        """Start a repair of the node

        The node reads all its data, compares it with every other member, and repairs what is damaged or missing. If a repair is
        running, the request joins it. Needs an operator.
        """
        return self._json(Request("POST", "/v1/repair", query={"check_objects": check_objects}))

    def create_replica(self, bucket: str, body: models.NewSettings | None = None) -> models.ReplicationList:
        """Create a replica

        Another cluster fills this bucket, and clients only read it. It gets the versioning and the object lock of its origin. It is
        409 if the bucket exists, unless it is a replica already.
        """
        return self._json(Request("PUT", "/v1/replicas/{}", [bucket], json=body))

    def demote_bucket(self, bucket: str, body: models.DemoteBucket) -> models.ReplicationList:
        """Demote a bucket to a replica

        The bucket keeps its objects and settings, refuses clients' writes, and takes those of the origin, which may replace what only
        this bucket has. `holdfast replication failback` therefore compares both first. A promotion undoes this.
        """
        return self._json(Request("POST", "/v1/replicas/{}/demote", [bucket], json=body))

    def promote_replica(self, bucket: str) -> models.ReplicationList:
        """Promote a replica

        The bucket takes clients' writes from now on, and refuses its origin. Its lifecycle rules begin to act.
        """
        return self._json(Request("POST", "/v1/replicas/{}/promote", [bucket]))

    def copy_replica_settings(self, bucket: str, body: models.CopySettings) -> models.CopiedSettings:
        """Copy settings and keys to a replica

        The replica gets the settings of its origin, except for events, access log and replication. A copied key works only in the
        replicas for which it was copied. It is 409 if the bucket is no replica of this origin, or a key's id is taken.
        """
        return self._json(Request("POST", "/v1/replicas/{}/settings", [bucket], json=body))

    def return_versions(self, bucket: str, body: Body, *, headers: Mapping[str, str] | None = None) -> Response:
        """Write versions of a failback

        The bucket must be demoted, and the stream must begin with its origin. Versions keep their ids, dates and ETags. A request may
        be repeated, and one that fails may have stored some of its versions.
        """
        return self._stream(Request("POST", "/v1/replicas/{}/versions", [bucket], headers={**(headers or {})}, body=body))

    def list_replication(self) -> models.ReplicationList:
        """List replicated buckets and replicas"""
        return self._json(Request("GET", "/v1/replication"))

    def get_replication_end(self, bucket: str, *, after: str | None = None, target_id: str | None = None) -> models.ReplicationEnd:
        """Show one end of a replication

        The answer names the writes that wait for the bucket's target. It is 503 if nodes that may hold some are down.
        """
        return self._json(Request("GET", "/v1/replication/{}", [bucket], query={"after": after, "target_id": target_id}))

    def order_replication_pass(self, bucket: str, body: models.OrderPass) -> models.OrderedPass:
        """Compare a bucket with its target

        The pass sends what the target lacks, and counts what only the target has. It replaces a pass that is under way.
        """
        return self._json(Request("POST", "/v1/replication/{}/passes", [bucket], json=body))

    def restore_access(self, body: models.RestoreAccess) -> models.RestoredAccess:
        """Restore keys, roles and other settings

        What the cluster has or had under the same name stays as it is. Only a deleted encryption key is created anew.
        """
        return self._json(Request("POST", "/v1/restore/access", json=body))

    def start_restore(self, bucket: str, body: models.StartRestore) -> models.RestoredBucket:
        """Begin the restore of a bucket

        Creates the bucket with its settings. It refuses clients until the finish. It is 409 if the bucket exists, unless a restore
        with the same `source` has created it.
        """
        return self._json(Request("PUT", "/v1/restore/buckets/{}", [bucket], json=body))

    def finish_restore(self, bucket: str, body: models.FinishRestore | None = None) -> models.RestoredBucket:
        """Finish the restore of a bucket

        Clients may use the bucket afterwards, and it takes no more restored versions.
        """
        return self._json(Request("POST", "/v1/restore/buckets/{}/finish", [bucket], json=body))

    def restore_versions(self, bucket: str, body: Body, *, headers: Mapping[str, str] | None = None) -> Response:
        """Write versions of a restore

        The bucket must be in the course of a restore. Versions keep their ids, dates and ETags. A request may be repeated, and one
        that fails may have stored some of its versions.
        """
        return self._stream(Request("POST", "/v1/restore/buckets/{}/versions", [bucket], headers={**(headers or {})}, body=body))

    def list_roles(self) -> models.RoleList:
        """List the roles"""
        return self._json(Request("GET", "/v1/roles"))

    def delete_role(self, name: str) -> models.RoleList:
        """Delete a role

        Temporary keys lose the role for good.
        """
        return self._json(Request("DELETE", "/v1/roles/{}", [name]))

    def set_role(self, name: str, body: models.NewRole) -> models.RoleList:
        """Create or replace a role

        Once answered, the change also holds for temporary keys that were issued before. A request without `policies` is refused if
        the role has some.
        """
        return self._json(Request("PUT", "/v1/roles/{}", [name], json=body))

    def salvage(self, body: Body, *, headers: Mapping[str, str] | None = None) -> Response:
        """Offer pieces and records of old disks

        Only `holdfast salvage` can make the offers. The cluster takes what it has lost, and a request may be repeated. Needs an
        operator.
        """
        return self._stream(Request("POST", "/v1/salvage", headers={**(headers or {})}, body=body))

    def list_secrets(self) -> models.SecretList:
        """List secrets

        Returns no values. Needs an operator.
        """
        return self._json(Request("GET", "/v1/secrets"))

    def get_authority(self) -> models.AuthorityCertificate:
        """Get the certificate of the cluster's authority

        Clients of nodes with `--tls-auto` need it again after the secret `certificates` was replaced. Needs an operator.
        """
        return self._json(Request("GET", "/v1/secrets/authority"))

    def secret_fingerprints(self) -> models.SecretFingerprints:
        """Get fingerprints of stored secrets

        Covers access keys other than the root key, webhooks, remotes and OpenID Connect providers. Each answer has a new salt. Needs
        an operator.
        """
        return self._json(Request("GET", "/v1/secrets/fingerprints"))

    def replace_secret(self, name: str, body: models.NewSecret | None = None, *, to_file: bool | None = None) -> models.SecretReplaced:
        """Replace a secret

        Takes some seconds. Every node and gateway then refuses the old value, and the sessions, grants and links that were made with
        it. Needs an operator.
        """
        return self._json(Request("POST", "/v1/secrets/{}/replace", [name], query={"to_file": to_file}, json=body))

    def stats(self) -> models.Stats:
        """Get the load of a node

        Returns statistics since the start of the node asked, and its connections to other members.
        """
        return self._json(Request("GET", "/v1/stats"))

    def top(self) -> models.TopLoad:
        """Get the current load

        Returns the requests of all nodes in the last two seconds, by bucket, access key, operation and object. Nodes measure only
        while somebody asks, so the first request takes two seconds. A gateway returns its own load.
        """
        return self._json(Request("GET", "/v1/top"))

    def list_users(self) -> models.UserList:
        """List the users

        Returns every user with its rights and what it stores. A tenant exists as soon as it has a key, a bucket or a quota.
        """
        return self._json(Request("GET", "/v1/users"))

    def delete_user(self, name: str) -> models.UserList:
        """Delete a user

        Its keys, its sessions and its quota go with it. It must own no bucket. Repeating the request completes a deletion that was
        interrupted.
        """
        return self._json(Request("DELETE", "/v1/users/{}", [name]))

    def user_info(self, name: str) -> models.UserList:
        """Get a user

        Needs an operator, or a key of this user that has no policy. Such a key gets no boundary, and no figures if policies restrict
        its user.
        """
        return self._json(Request("GET", "/v1/users/{}", [name]))

    def change_user(self, name: str, body: models.UserChange | None = None) -> models.UserList:
        """Change a user

        The whole change is made at once. Once answered, it holds on every node and gateway.
        """
        return self._json(Request("PATCH", "/v1/users/{}", [name], json=body))

    def create_user(self, name: str, body: models.NewUser | None = None, *, once: bool | None = None) -> models.UserList:
        """Create a user

        It is refused if a user or an access key has this name. The user has no key yet.
        """
        return self._json(Request("PUT", "/v1/users/{}", [name], query={"once": once}, json=body))

    def set_user_key_limit(self, name: str, body: models.KeyLimit) -> models.UserList:
        """Replace a user's limit of access keys

        It binds only the user: an operator may give it more keys. Keys beyond a new limit stay.
        """
        return self._json(Request("PUT", "/v1/users/{}/key-limit", [name], json=body))

    def set_user_quota(self, name: str, body: models.UserQuota) -> models.UserList:
        """Replace the quota of a user

        Once answered, it holds on every node and gateway. An empty object removes the quota. What the user stores beyond a new quota
        stays.
        """
        return self._json(Request("PUT", "/v1/users/{}/quota", [name], json=body))

    def list_webhooks(self) -> models.WebhookList:
        """List the webhooks"""
        return self._json(Request("GET", "/v1/webhooks"))

    def delete_webhook(self, name: str) -> models.WebhookList:
        """Delete a webhook

        The events that wait for it are dropped, and rules that name it queue no more.
        """
        return self._json(Request("DELETE", "/v1/webhooks/{}", [name]))

    def set_webhook(self, name: str, body: models.Webhook, *, accept_loss: bool | None = None) -> models.WebhookList:
        """Add or replace a webhook

        Its receiver need not be up. Events that wait go to the new address. If it has `jetstream=off` and the old one has not, the
        answer is 409 `backlog_at_risk`.
        """
        return self._json(Request("PUT", "/v1/webhooks/{}", [name], query={"accept_loss": accept_loss}, json=body))

    def test_webhook(self, name: str) -> models.WebhookList:
        """Send a test event

        This node sends S3's `s3:TestEvent`. A 400 tells why the receiver has not confirmed it.
        """
        return self._json(Request("POST", "/v1/webhooks/{}/test", [name]))
