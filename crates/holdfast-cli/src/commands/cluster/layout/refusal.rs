//! Gives steps to the refusal of a change of the layout. The released type of a REST error carries only a sentence.

use holdfast_client::Error;
use holdfast_client::rest::RestClient;
use holdfast_client::types::advice::{Advice, StepKind};
use holdfast_terminal::failure::Failure;

/// The code of the refusal to let a member with unsalvaged rows go, and the kind of the finding on those rows (rule U3).
const UNSALVAGED: &str = "unsalvaged";

pub(super) async fn failure(rest: &RestClient, refused: Error) -> Failure {
    let kind = match refused.code.as_deref() {
        None => return refused.into(),
        Some(UNSALVAGED) => match salvage(rest).await {
            Some(salvage) => return Failure::from(refused).with_steps(salvage),
            None => StepKind::Other,
        },
        Some("member_down" | "no_majority" | "would_lose_data") => StepKind::BringBack,
        Some("no_member_left" | "too_few_members") => StepKind::AddMachine,
        Some("no_room") => StepKind::MakeRoom,
        Some(_) => StepKind::Other,
    };
    Failure::from(refused).or_step(kind)
}

/// The steps that the status advises for unsalvaged rows.
async fn salvage(rest: &RestClient) -> Option<Advice> {
    let cluster = rest.cluster().await.ok()?;
    let mut findings = cluster.json()["findings"].as_array()?.iter();
    serde_json::from_value(findings.find(|finding| finding["kind"] == UNSALVAGED)?["next"].clone()).ok()
}
