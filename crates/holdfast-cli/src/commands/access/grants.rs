//! What the commands for users and groups share: how their policies are shown, and the question before a user
//! becomes an operator.

use std::collections::BTreeMap;

use holdfast_client::rest::RestClient;
use holdfast_terminal::confirm::confirm;
use holdfast_terminal::failure::Failure;
use holdfast_terminal::input::policy_file;
use holdfast_terminal::print::escape_control;

use crate::commands::access::release::or_too_old;

/// Asks for confirmation if one of `policies`, or a policy of one of `groups`, would make `who` an operator.
pub async fn confirm_operators(
    rest: &RestClient,
    policies: &[String],
    groups: &[String],
    who: &str,
) -> Result<(), Failure> {
    if policies.is_empty() && groups.is_empty() {
        return Ok(());
    }
    let all = rest.policies().await.map_err(or_too_old)?.into_typed().policies;
    let mut of_operators = all.iter().filter(|policy| policy.makes_operator);
    let found = of_operators
        .find(|policy| policies.contains(&policy.name) || policy.groups.iter().any(|group| groups.contains(group)));
    found.map_or(Ok(()), |policy| confirm_operator_policy(&policy.name, who))
}

pub fn confirm_operator_policy(policy: &str, who: &str) -> Result<(), Failure> {
    confirm(
        &format!("the policy {policy} makes operators, so {who} can then manage the whole cluster"),
        "for all rights in buckets, but none to manage, use the policy full-access",
    )
}

/// The names of the attached and the inline policies.
pub fn policy_names(attached: &[String], inline: &BTreeMap<String, String>) -> Vec<String> {
    let inline = inline.keys().map(|name| format!("{name} (inline)"));
    attached.iter().cloned().chain(inline).collect()
}

pub fn or_none(names: &[String]) -> String {
    if names.is_empty() {
        return "none".to_owned();
    }
    escape_control(&names.join(", ")).into_owned()
}

/// The text of each inline policy, below a blank line and a heading.
pub fn inline_texts(inline: &BTreeMap<String, String>) -> String {
    let mut text = String::new();
    for (name, policy) in inline {
        let (name, policy) = (escape_control(name), policy_file::indented(policy));
        text += &format!("\n\nThe inline policy {name}:\n{policy}");
    }
    text
}
