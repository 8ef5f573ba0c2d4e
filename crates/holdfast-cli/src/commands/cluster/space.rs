//! `cluster space`: how much is stored, how much more fits, and for how long.

use holdfast_terminal::connection::RestArgs;
use holdfast_terminal::failure::Failure;
use holdfast_terminal::input::byte_size::show_bytes;
use holdfast_terminal::print::{Printer, escape_control, print_warnings, table};
use holdfast_terminal::wording::{amount, grouped};
use serde_json::json;

pub async fn run(rest: &RestArgs, json: bool) -> Result<(), Failure> {
    let overview = rest.client_or_key()?.overview().await?;
    let stored = overview.stored;
    let mut lines = vec![format!(
        "Stored: {} in {} and {}.",
        show_bytes(stored.bytes),
        amount(stored.objects, "object"),
        amount(stored.buckets, "bucket")
    )];
    if let Some(room) = &overview.room {
        lines.push(format!("Room for about {} more.", show_bytes(room.bytes)));
        lines.push(escape_control(&room.message).into_owned());
    }
    lines.push(escape_control(&overview.forecast.message).into_owned());
    if !overview.largest.is_empty() {
        let has_codes = overview.largest.iter().any(|bucket| bucket.erasure.is_some());
        let mut rows = if has_codes {
            table(&["largest buckets", "size", "objects", "erasure"])
        } else {
            table(&["largest buckets", "size", "objects"])
        };
        for bucket in &overview.largest {
            let code = has_codes.then(|| bucket.erasure.as_deref().unwrap_or("off").to_owned());
            let cells = [bucket.name.clone(), show_bytes(bucket.bytes), grouped(bucket.objects)];
            rows.add(cells.into_iter().chain(code));
        }
        lines.push(format!("\n{rows}"));
    }
    let mut out = Printer::new(json);
    out.lines(lines.join("\n"), || {
        let all = overview.json();
        json!({
            "stored": all["stored"], "room": all["room"], "forecast": all["forecast"], "largest": all["largest"],
            "warnings": all["warnings"],
        })
    })?;
    out.finish()?;
    if !json {
        print_warnings(&overview.warnings);
    }
    Ok(())
}
