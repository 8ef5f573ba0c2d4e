//! Reads from the layout's JSON which members are witnesses. The client's released types lack that field.

use holdfast_client::rest::RestAnswer;
use holdfast_client::types::layout::LayoutStatus;
use serde_json::Value;

/// Whether the member with this id is a witness. `members` is the JSON array of a cluster, a layout or a preview.
pub fn is_witness(members: &Value, id: &str) -> bool {
    let mut members = members.as_array().into_iter().flatten();
    members.any(|member| member["id"] == id && member["witness"] == true)
}

/// Whether a witness serves in the cluster.
pub fn has_witness(status: &RestAnswer<LayoutStatus>) -> bool {
    let mut serving = status.members.iter().filter(|member| member.role == "serving");
    serving.any(|member| is_witness(&status.json()["members"], &member.id))
}
