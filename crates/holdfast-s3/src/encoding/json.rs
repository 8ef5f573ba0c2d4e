//! Reads JSON that people have written, and names the usual mistakes.

use std::collections::BTreeSet;

use serde_json::{Deserializer, Value};

/// Parses JSON text, and refuses duplicate member names. The error explains the mistake to a person.
pub(crate) fn parse(text: &str) -> Result<Value, String> {
    let value = serde_json::from_str(text).map_err(|error| {
        if text.trim().is_empty() {
            "it is empty".to_owned()
        } else if text.contains(['“', '”', '‘', '’', '\u{A0}']) {
            format!("it has curly quotes or no-break spaces, which a word processor may have put in ({error})")
        } else {
            error.to_string()
        }
    })?;
    check_names(text).map(|()| value)
}

/// Refuses valid JSON in which an object has two members of one name. The parser would silently keep
/// only the last.
pub fn check_names(mut json: &str) -> Result<(), String> {
    let (mut open_objects, mut last_string) = (Vec::new(), String::new());
    while let Some(at) = json.find(['"', '{', '}', ':']) {
        json = &json[at..];
        let mut length = 1;
        match json.as_bytes()[0] {
            b'"' => {
                let mut strings = Deserializer::from_str(json).into_iter::<String>();
                last_string = strings.next().and_then(Result::ok).ok_or("a string is not valid")?;
                length = strings.byte_offset();
            }
            b'{' => open_objects.push(BTreeSet::new()),
            b'}' => drop(open_objects.pop()),
            _ if open_objects
                .last_mut()
                .is_some_and(|names| !names.insert(last_string.clone())) =>
            {
                return Err(format!(
                    "the name {last_string:.64} stands twice in one object; write one list of its values"
                ));
            }
            _ => {}
        }
        json = &json[length..];
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn mistakes_are_named() {
        for (text, cause) in [
            (r#"[{"a": [1], "b": {"c": 1}, "a": [2]}]"#, "name a stands twice"),
            (r#"{"a": 1, "\u0061": 2}"#, "name a stands twice"),
            ("{“a”: 1}", "curly quotes"),
            (" \r\n", "empty"),
        ] {
            assert!(parse(text).unwrap_err().contains(cause), "{text}");
        }
        assert!(parse(r#"{"a": {"a": "a"}, "b": [{"a": "\":{"}, {"a": "“"}], "c": "a"}"#).is_ok());
    }
}
