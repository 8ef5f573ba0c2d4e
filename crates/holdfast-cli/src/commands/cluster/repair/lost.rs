//! Objects whose data are lost: what a repair has found of them, and `repair --lost`, which lists all.

use holdfast_client::field;
use holdfast_client::types::repair::{CheckedObjects, LostKeyJson};
use holdfast_terminal::connection::RestArgs;
use holdfast_terminal::failure::Failure;
use holdfast_terminal::print::{Printer, note};

use crate::commands::cluster::repair::{RepairState, RepairingNode};

/// The result of the repair's check of all objects, which one node makes. `None` if no node has finished it.
pub fn object_check(members: &[RepairingNode]) -> Option<&CheckedObjects> {
    let over = members.iter().filter(|member| member.state == RepairState::Over);
    let checks = over.filter_map(|member| member.report()?.typed().objects.as_ref());
    checks.max_by_key(|check| check.lost)
}

/// Names a lost object as `BUCKET/KEY`, with its version if it has one, because the current version may be intact.
pub fn path_of(object: &LostKeyJson) -> String {
    let version = object.version_id.iter().map(|id| format!(" (version {id})"));
    format!("{}/{}{}", object.bucket, object.key, String::from_iter(version))
}

/// Runs `repair --lost`, which lists all objects whose data are known to be lost.
pub async fn list_all(args: &RestArgs, json: bool) -> Result<(), Failure> {
    let (rest, mut out) = (args.client()?, Printer::new(json));
    let mut next = Some(String::new());
    let mut is_any_lost = false;
    while let Some(after) = next {
        let page = rest.lost_objects(&after).await?;
        for object in field!(page.objects).items() {
            is_any_lost = true;
            out.line(format!("hf://{}", path_of(&object)), || object.json().clone())?;
        }
        next = page.into_typed().next;
    }
    out.finish()?;
    if is_any_lost && !json {
        note("note: `holdfast salvage DIR...` saves these objects from removed or failing disks that still have them");
    }
    Ok(())
}
