//! What `holdfast cluster erasure auto` chooses, and when it is worth recommending.

use holdfast_core::layout::{Layout, N_DEFAULT};
use holdfast_core::types::bucket::BucketSettings;
use holdfast_core::types::erasure::Code;

use super::codes::code_text;
use super::witness::lasting_code;
use crate::wording::bytes_text;

/// Unusable space gets a tip if it exceeds a tenth of the capacity. Disks of one nominal size differ by less.
const UNUSABLE_DIVISOR: u64 = 10;

/// The code that `auto` chooses for a bucket, or without one for the cluster's default. It is measured against the
/// copies that the chunks would have without a code, which are three under a raised default too.
pub(super) fn auto_code(layout: &Layout, bucket: Option<BucketSettings>) -> Option<Code> {
    let own = bucket.filter(|row| !layout.follows_raised_default(row.copies()));
    match own.map(|row| layout.effective_settings(row)[1]) {
        Some(settings) => layout.auto_code(settings.n, settings.w),
        None => layout.auto_code(N_DEFAULT, N_DEFAULT / 2 + 1),
    }
}

/// Why `auto` would protect the cluster better than its default code does, once the layout is settled and converted.
/// A cluster with copies gets no advice, and neither does an N that an operator has chosen.
pub fn auto_advice(layout: &Layout) -> Option<String> {
    let code = lasting_code(layout, layout.default_code())?;
    let first = layout.serving().next()?;
    if layout.serving().any(|member| member.host != first.host) {
        let (coded, copies) = (layout.survival_of(code), layout.survival_of_copies(N_DEFAULT));
        let sites = [("host", coded.hosts, copies.hosts), ("zone", coded.zones, copies.zones)];
        if let Some((site, ..)) = sites.into_iter().find(|(_, coded, copies)| *coded == 0 && *copies > 0) {
            let better = code_text(auto_code(layout, None), N_DEFAULT);
            return Some(format!(
                "Large objects do not survive the loss of a {site} with the code {code}, and would with {better}."
            ));
        }
    }
    let would_raise = !layout.names_default_n() && layout.auto_raises_default() && auto_code(layout, None).is_some();
    would_raise
        .then(|| format!("The code {code} survives two lost disks, but records and new writes survive only one."))
}

/// Names the capacity that stays empty because one member fills up before the others, unless it is negligible.
pub(crate) fn unusable_space(layout: &Layout) -> Option<String> {
    let code = lasting_code(layout, layout.default_code());
    let unusable = layout.unusable_bytes(code.map_or(N_DEFAULT, Code::width));
    let capacity = layout
        .full_members()
        .map(|member| member.capacity_bytes)
        .fold(0, u64::saturating_add);
    (unusable > capacity / UNUSABLE_DIVISOR).then(|| {
        format!(
            "With {}, {} of {} cannot be used, because the smaller disks or hosts are full first.",
            code_text(code, layout.homes_count(layout.chunk_copies(N_DEFAULT.into())) as u8),
            bytes_text(unusable),
            bytes_text(capacity)
        )
    })
}
