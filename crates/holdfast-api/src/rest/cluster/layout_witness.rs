//! Adds the fields about a witness to the JSON of the layout and to the OpenAPI document. The client's released types
//! cannot have them, because a new field would break programs that construct those types.

use holdfast_core::layout::Layout;
use serde_json::Value;
use utoipa::openapi::OpenApi;
use utoipa::{PartialSchema, ToSchema};

use super::added_fields::add_fields;

/// The ids of the members that are witnesses in `layout`, as they appear in JSON.
pub(super) fn witness_ids(layout: &Layout) -> Vec<String> {
    let witnesses = layout.members().iter().filter(|member| member.is_witness);
    witnesses.map(|member| member.id.to_string()).collect()
}

/// Sets `witness` in those entries of the list `members` whose id is among `witnesses`.
pub(super) fn mark_witnesses(members: &mut Value, witnesses: &[String]) {
    for member in members.as_array_mut().into_iter().flatten() {
        if witnesses.iter().any(|id| member["id"] == *id) {
            member["witness"] = true.into();
        }
    }
}

#[derive(ToSchema)]
#[expect(dead_code, reason = "only its schema is used")]
struct FieldsOfMember {
    /// Whether the member is a witness, which has all records and a vote, but no share of the chunks. Absent if not
    #[schema(nullable = false)]
    witness: Option<bool>,
}

#[derive(ToSchema)]
#[expect(dead_code, reason = "only its schema is used")]
struct FieldsOfUpdate {
    /// True makes the member a witness, and false makes a witness a full member
    witness: Option<bool>,
}

#[derive(ToSchema)]
#[expect(dead_code, reason = "only its schema is used")]
struct FieldsOfChange {
    /// The members of an absent server beside a witness. Until they return, new objects above 32 KiB get only one copy
    #[schema(nullable = false)]
    accept_single_copies: Option<Vec<String>>,
}

/// Adds the fields about a witness to the schemas of the released types.
pub(in crate::rest) fn add_witness_fields(document: &mut OpenApi) {
    for (name, fields) in [
        ("Member", FieldsOfMember::schema()),
        ("MemberShare", FieldsOfMember::schema()),
        ("PreviewedMember", FieldsOfMember::schema()),
        ("MemberUpdate", FieldsOfUpdate::schema()),
        ("ChangeRequest", FieldsOfChange::schema()),
    ] {
        add_fields(document, name, fields);
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::mark_witnesses;

    #[test]
    fn only_a_witness_gets_the_field() {
        let mut members = json!([{"id": "1"}, {"id": "2"}]);
        mark_witnesses(&mut members, &["2".to_owned()]);
        assert_eq!(members, json!([{"id": "1"}, {"id": "2", "witness": true}]));
    }
}
