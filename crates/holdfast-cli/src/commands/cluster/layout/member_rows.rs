//! Groups the members of a table into rows. Where members are disks, the disks of a host that are alike share a row,
//! so that 21 hosts of 12 disks fit on a screen and the one disk that differs stands out.

use std::collections::BTreeMap;

/// The most member names that a table row lists. With more, it shows their number.
const NAMED_MAX: usize = 2;

/// Groups members into rows: one each, or with `are_disks` one per value of `likeness`, which begins with the host.
pub fn member_rows<'a, M, K: Ord>(members: &'a [M], are_disks: bool, likeness: impl Fn(&'a M) -> K) -> Vec<Vec<&'a M>> {
    if !are_disks {
        return members.iter().map(|member| vec![member]).collect();
    }
    let mut rows: BTreeMap<K, Vec<&M>> = BTreeMap::new();
    for member in members {
        rows.entry(likeness(member)).or_default().push(member);
    }
    rows.into_values().collect()
}

/// The titles of the columns that name a row's members.
pub const fn name_titles(are_disks: bool) -> &'static [&'static str] {
    if are_disks { &["host", "disks"] } else { &["name"] }
}

/// The cells that name a row's members, in the columns of [`name_titles`].
pub fn name_cells<'a>(are_disks: bool, host: &str, names: impl Iterator<Item = &'a String>) -> Vec<String> {
    let names: Vec<&str> = names.map(String::as_str).collect();
    let listed = match names.len() {
        ..=NAMED_MAX => names.join(", "),
        count => format!("{count} disks"),
    };
    are_disks.then(|| host.to_owned()).into_iter().chain([listed]).collect()
}
