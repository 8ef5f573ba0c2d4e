//! The gRPC methods: their names in the log and in metrics, and what must be known before a call.

use holdfast_s3::model::object_headers::is_stored;
use http::{HeaderMap, Method};

use crate::http::AuditedRequest;
use crate::problem::ApiResult;
use crate::validation::object::{is_harmless, misplaced, refuse_unkept};

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Operation {
    /// The method's name in the log and in metrics.
    pub(super) name: &'static str,
    /// Whether the method needs no credentials.
    pub(super) is_open: bool,
    /// Whether the method evaluates policies. Any other method is closed to a key with a policy.
    pub(super) is_judged: bool,
    /// Whether the method changes state, so that a missed deadline leaves its outcome unknown.
    pub(super) writes: bool,
    /// Whether the request is a stream of unknown length.
    pub(super) streams_in: bool,
}

impl Operation {
    /// Returns the gRPC method at this path. An unknown method is still authenticated, and then refused by tonic.
    pub(super) fn at(path: &str) -> Self {
        match path {
            "/holdfast.v1.Buckets/Create" => Self::write("Buckets.Create").judged(),
            "/holdfast.v1.Buckets/Get" => Self::read("Buckets.Get").judged(),
            "/holdfast.v1.Buckets/List" => Self::read("Buckets.List").judged(),
            "/holdfast.v1.Buckets/Delete" => Self::write("Buckets.Delete").judged(),
            "/holdfast.v1.Objects/Put" => Self {
                streams_in: true,
                ..Self::write("Objects.Put").judged()
            },
            "/holdfast.v1.Objects/Get" => Self::read("Objects.Get").judged(),
            "/holdfast.v1.Objects/Stat" => Self::read("Objects.Stat").judged(),
            "/holdfast.v1.Objects/Delete" => Self::write("Objects.Delete").judged(),
            "/holdfast.v1.Objects/List" => Self::read("Objects.List").judged(),
            "/holdfast.v1.Versions/GetSettings" => Self::read("Versions.GetSettings").judged(),
            "/holdfast.v1.Versions/SetSettings" => Self::write("Versions.SetSettings").judged(),
            "/holdfast.v1.Versions/List" => Self::read("Versions.List").judged(),
            "/holdfast.v1.Versions/Undelete" => Self::write("Versions.Undelete").judged(),
            "/holdfast.v1.Versions/Restore" => Self::write("Versions.Restore").judged(),
            "/holdfast.v1.Versions/PlanRewind" => Self::read("Versions.PlanRewind").judged(),
            "/holdfast.v1.Versions/GetLock" => Self::read("Versions.GetLock").judged(),
            "/holdfast.v1.Versions/SetLock" => Self::write("Versions.SetLock").judged(),
            "/holdfast.v1.Cluster/View" => Self::read("Cluster.View"),
            "/holdfast.v1.Cluster/Locate" => Self::read("Cluster.Locate").judged(),
            "/holdfast.v1.Cluster/Chord" => Self::read("Cluster.Chord"),
            "/holdfast.v1.Cluster/Lookup" => Self::read("Cluster.Lookup"),
            "/holdfast.v1.Cluster/Watch" => Self::read("Cluster.Watch"),
            "/grpc.health.v1.Health/Check" => Self::open("Health.Check"),
            "/grpc.health.v1.Health/Watch" => Self::open("Health.Watch"),
            "/grpc.reflection.v1.ServerReflection/ServerReflectionInfo"
            | "/grpc.reflection.v1alpha.ServerReflection/ServerReflectionInfo" => Self::open("Reflection"),
            _ => Self::read("-"),
        }
    }

    /// Rejects REST's option headers where ignoring one would do harm, because gRPC has options in message fields.
    pub(super) fn check_metadata(self, metadata: &HeaderMap) -> ApiResult<()> {
        let method = match self.name {
            "Objects.Delete" | "Buckets.Delete" => Method::DELETE,
            _ if self.writes => Method::PUT,
            _ => Method::GET,
        };
        let is_lost = |name: &str| self.name == "Objects.Put" && is_stored(name);
        refuse_unkept(metadata, |name| is_harmless(&method, name) && !is_lost(name))?;
        let field = match self.name {
            "Objects.Get" => "range",
            "Objects.Put" | "Objects.Delete" | "Versions.Undelete" | "Versions.Restore" => "holdfast-request-id",
            _ => return Ok(()),
        };
        if metadata.contains_key(field) {
            return Err(misplaced(field));
        }
        Ok(())
    }

    /// Describes a call for the audit log, under S3's name if S3 has the operation, and else under REST's.
    pub(super) fn audited(self) -> Option<AuditedRequest> {
        let name = match self.name {
            _ if self.is_open => return None,
            "Buckets.Create" => "CreateBucket",
            "Buckets.Delete" => "DeleteBucket",
            "Objects.Put" => "PutObject",
            "Objects.Get" => "GetObject",
            "Objects.Stat" => "HeadObject",
            "Objects.Delete" => "DeleteObject",
            "Objects.List" => "ListObjects",
            "Buckets.Get" => "HeadBucket",
            "Buckets.List" => "ListBuckets",
            "Versions.GetSettings" => "GetBucketVersioning",
            "Versions.SetSettings" => "PutBucketVersioning",
            "Versions.List" => "ListObjectVersions",
            "Versions.Undelete" => "UndeleteObject",
            "Versions.Restore" => "RestoreVersion",
            "Versions.PlanRewind" => "PlanRewind",
            "Versions.GetLock" => "GetObjectRetention",
            "Versions.SetLock" => "PutObjectRetention",
            _ => "",
        };
        Some(AuditedRequest::new("grpc", self.writes, name))
    }

    const fn read(name: &'static str) -> Self {
        Self {
            name,
            is_open: false,
            is_judged: false,
            writes: false,
            streams_in: false,
        }
    }

    const fn write(name: &'static str) -> Self {
        Self {
            writes: true,
            ..Self::read(name)
        }
    }

    const fn judged(self) -> Self {
        Self {
            is_judged: true,
            ..self
        }
    }

    const fn open(name: &'static str) -> Self {
        Self {
            is_open: true,
            ..Self::read(name)
        }
    }
}

#[cfg(test)]
mod tests {
    use prost::Message;
    use prost_types::FileDescriptorSet;

    use super::Operation;

    /// A method that is in the `.proto` files but not here would be logged without a name.
    #[test]
    fn every_method_has_a_name() {
        let mut methods = 0;
        for description in [holdfast_proto::DESCRIPTION, tonic_health::pb::FILE_DESCRIPTOR_SET] {
            let set = FileDescriptorSet::decode(description).unwrap();
            for file in &set.file {
                for service in &file.service {
                    for method in &service.method {
                        let operation =
                            Operation::at(&format!("/{}.{}/{}", file.package(), service.name(), method.name()));
                        assert_eq!(operation.name, format!("{}.{}", service.name(), method.name()));
                        assert_eq!(operation.is_open, service.name() == "Health", "{}", operation.name);
                        assert_eq!(operation.streams_in, method.client_streaming(), "{}", operation.name);
                        let changes = [
                            "Create",
                            "Put",
                            "Delete",
                            "SetSettings",
                            "Undelete",
                            "Restore",
                            "SetLock",
                        ]
                        .contains(&method.name());
                        assert_eq!(operation.writes, changes, "{}", operation.name);
                        methods += 1;
                    }
                }
            }
        }
        assert!(methods >= 14, "{methods}");
        assert_eq!(Operation::at("/holdfast.v1.Objects/Guess").name, "-");
        assert!(!Operation::at("/holdfast.v1.Objects/Guess").is_open);
    }
}
