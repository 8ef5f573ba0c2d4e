//! Describes fields in the OpenAPI document that the client's released types cannot have, because a new field would break
//! programs that construct them.

use holdfast_client::types::advice::Advice;
use utoipa::openapi::{OpenApi, RefOr, Schema};
use utoipa::{PartialSchema, ToSchema};

#[derive(ToSchema)]
#[expect(dead_code, reason = "only its schema is used")]
struct FieldsOfFinding {
    /// The steps from which `what_to_do` is made. Absent before release 0.6.0
    #[schema(required = false)]
    next: Advice,
}

pub(in crate::rest) fn add_finding_fields(document: &mut OpenApi) {
    add_fields(document, "Finding", FieldsOfFinding::schema());
}

/// Adds the properties of `fields` to the schema `name`.
pub(super) fn add_fields(document: &mut OpenApi, name: &str, fields: RefOr<Schema>) {
    let schemas = &mut document.components.get_or_insert_default().schemas;
    if let Some(RefOr::T(Schema::Object(released))) = schemas.get_mut(name)
        && let RefOr::T(Schema::Object(fields)) = fields
    {
        released.properties.extend(fields.properties);
    }
}
