//! Reads the erasure codes in an operator's request, and names codes in answers.

use holdfast_client::types::layout::{ChangeRequest, DEFAULT_COPIES_KEY};
use holdfast_core::layout::{CodeChoice, Conversion, DEFAULT_BUCKET, Layout, LayoutEdit, N_DEFAULT, N_RAISED};
use holdfast_core::types::bucket::BucketSettings;
use holdfast_core::types::erasure::Code;

use super::NamedBucket;
use super::auto::auto_code;
use super::refusal::no_such_bucket;
use crate::layout_change::{ChangeRefusal, ChangeResult};
use crate::wording::{bounded_text, copies_text};

/// An error quotes at most this much of a mistyped erasure code.
const QUOTED_BYTES_MAX: usize = 40;

/// The erasure code that an operator asks for.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum WantedCode {
    Auto,
    Exactly(CodeChoice),
}

impl WantedCode {
    /// Parses an erasure code such as `4+2`. It also accepts other stores' separators, and the space that a form makes
    /// of a plus sign. The preview shows how the text was understood.
    pub(super) fn parse(text: &str) -> ChangeResult<Self> {
        let (word, quoted) = (text.trim().to_ascii_lowercase(), bounded_text(text, QUOTED_BYTES_MAX));
        match word.as_str() {
            "auto" => return Ok(Self::Auto),
            "off" | "none" => return Ok(Self::Exactly(CodeChoice::Off)),
            "default" => return Ok(Self::Exactly(CodeChoice::Default)),
            _ => {}
        }
        let count = |digits: &str| digits.trim().parse::<u64>().ok();
        let halves = word.split_once(['+', ':', '-']).or_else(|| word.split_once(' '));
        let Some((k, m)) = halves.and_then(|(k, m)| count(k).zip(count(m))) else {
            let what = if word.strip_prefix("ec:").and_then(count).is_some() {
                "names only the parity, as MinIO does"
            } else {
                "is no erasure code"
            };
            return Err(ChangeRefusal::bad_request(
                format!("`{quoted}` {what}"),
                "write the numbers of data and parity fragments, such as 4+2; or `auto`; or `off` for copies",
            ));
        };
        let code = u8::try_from(k).ok().zip(u8::try_from(m).ok());
        let code = code.and_then(|(k, m)| Code::new(k, m)).ok_or_else(|| {
            ChangeRefusal::bad_request(
                format!(
                    "a code has {} to {} data fragments and 1 to {} parity fragments, not {k}+{m}",
                    Code::K_MIN,
                    Code::K_MAX,
                    Code::M_MAX
                ),
                "give a code such as 4+2, or `auto`; or `off` for copies",
            )
        })?;
        Ok(Self::Exactly(CodeChoice::Code(code)))
    }
}

/// Whether an erasure code has too little parity for the W of a default N above 3, so that N must return to 3 (rule
/// E1).
fn needs_three_copies(choice: CodeChoice) -> bool {
    choice.code().is_some_and(|code| code.m() == 1)
}

/// The edits of codes, and of the N that goes with them (rule T2). An explicit N in the request takes precedence.
pub(super) fn code_edits(
    request: &ChangeRequest,
    layout: &Layout,
    buckets: &[NamedBucket<'_>],
) -> ChangeResult<Vec<LayoutEdit>> {
    let auto = |bucket| auto_code(layout, bucket);
    let mut edits = Vec::new();
    // The change of N and the conversion queued after it came from one command, so they are cancelled together.
    let is_waiting = |conversion: Conversion| conversion.partitions_done + conversion.partitions_in_step == 0;
    let [old_n, new_n] = layout.default_n();
    let changes_n = old_n != new_n
        || layout
            .changing_copies()
            .any(|(bucket, _)| needs_three_copies(layout.code_choice(bucket)));
    if request.cancel && changes_n && layout.conversion().is_some_and(is_waiting) {
        edits.push(LayoutEdit::CancelConversion);
    }
    if let Some(text) = &request.default_erasure {
        let wanted = WantedCode::parse(text)?;
        let choice = match wanted {
            WantedCode::Auto => auto(None).into(),
            WantedCode::Exactly(CodeChoice::Default) => {
                return Err(ChangeRefusal::bad_request(
                    "only a bucket can follow the default",
                    "give the cluster a code such as 4+2, `auto`, or `off`",
                ));
            }
            WantedCode::Exactly(choice) => choice,
        };
        edits.push(LayoutEdit::Code { bucket: None, choice });
        let n = match wanted {
            WantedCode::Auto if choice.code().is_some() && layout.auto_raises_default() => N_RAISED,
            _ if needs_three_copies(choice) => N_DEFAULT,
            _ => new_n,
        };
        if n != new_n && !request.copies.contains_key(DEFAULT_COPIES_KEY) {
            edits.push(LayoutEdit::default_copies(n));
        }
    }
    for (name, text) in &request.erasure {
        let wanted = WantedCode::parse(text)?;
        let bucket = buckets.iter().find(|(known, _)| known == name);
        let (_, row) = bucket.ok_or_else(|| no_such_bucket(name))?;
        let choice = match wanted {
            WantedCode::Exactly(choice) => choice,
            WantedCode::Auto => match auto(Some(*row)) {
                // A bucket that keeps copies gets no new entry in the layout.
                None if layout.target_code(row.copies()).is_none() => layout.code_choice(row.id),
                code => code.into(),
            },
        };
        let bucket = Some(row.id);
        edits.push(LayoutEdit::Code { bucket, choice });
        let is_raised = new_n >= N_RAISED || edits.contains(&LayoutEdit::default_copies(N_RAISED));
        if needs_three_copies(choice)
            && is_raised
            && layout.follows_default(row.copies())
            && !request.copies.contains_key(name)
        {
            let (bucket, from, to) = (row.id, row.n, N_DEFAULT);
            edits.push(LayoutEdit::Copies { bucket, from, to });
        }
    }
    Ok(edits)
}

/// Whether an edit is previewed with the erasure codes. That includes the default N, whose change moves no chunks.
pub(super) const fn is_about_codes(edit: &LayoutEdit) -> bool {
    matches!(
        edit,
        LayoutEdit::Code { .. }
            | LayoutEdit::CancelConversion
            | LayoutEdit::Copies {
                bucket: DEFAULT_BUCKET,
                ..
            }
    )
}

/// The erasure code that a bucket had before its running re-encoding, or its present code if none runs.
pub fn former_code(layout: &Layout, row: BucketSettings) -> Option<Code> {
    let target = layout.target_code(row.copies());
    let mut codes = layout.codes_of(row.copies()).into_iter();
    codes.find(|code| *code != target).unwrap_or(target)
}

/// The name of a code in the REST API, such as `4+2`, or `off` for copies.
pub fn code_name(code: Option<Code>) -> String {
    code.map_or_else(|| "off".to_owned(), |code| code.to_string())
}

/// Names a code, or N copies, for a sentence: `the code 4+2` or `3 copies`.
pub(crate) fn code_text(code: Option<Code>, n: u8) -> String {
    code.map_or_else(|| copies_text(n.into()), |code| format!("the code {code}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_code_may_be_typed_in_several_ways() {
        let code = WantedCode::Exactly(Code::new(4, 2).into());
        for text in ["4+2", " 4 + 2 ", "4:2", "4-2", "4 2"] {
            assert_eq!(WantedCode::parse(text).ok(), Some(code), "{text}");
        }
        assert_eq!(WantedCode::parse("AUTO").ok(), Some(WantedCode::Auto));
        assert_eq!(
            WantedCode::parse("None").ok(),
            Some(WantedCode::Exactly(CodeChoice::Off))
        );
    }

    #[test]
    fn a_refusal_names_what_is_wrong_with_the_text() {
        for (text, cause) in [
            ("EC:2", "only the parity"),
            ("4", "no erasure code"),
            ("", "no erasure code"),
            ("4+2+1", "no erasure code"),
            ("4+0", "not 4+0"),
            ("1+2", "2 to 12 data fragments"),
            ("260+2", "not 260+2"),
        ] {
            let message = WantedCode::parse(text).unwrap_err().message;
            assert!(message.contains(cause), "{text}: {message}");
        }
    }
}
