//! Splits a line into words, as a shell does.
//!
//! `'…'` takes everything literally. In `"…"` and outside of quotes, `\` escapes the next
//! character. Nothing is expanded.

use holdfast_terminal::failure::Failure;

#[derive(Debug, PartialEq, Eq)]
pub struct CommandLine<'a> {
    text: &'a str,
    words: Vec<Word>,
}

#[derive(Debug, PartialEq, Eq)]
struct Word {
    text: String,
    /// The byte offset at which the word begins in the line, including its opening quote.
    at: usize,
}

impl<'a> CommandLine<'a> {
    pub fn parse(text: &'a str) -> Result<Self, Failure> {
        let mut words: Vec<Word> = Vec::new();
        let mut open: Option<Word> = None;
        let mut quote: Option<char> = None;
        let mut chars = text.char_indices();
        while let Some((at, c)) = chars.next() {
            if quote.is_none() && c.is_whitespace() {
                words.extend(open.take());
                continue;
            }
            let word = open.get_or_insert_with(|| Word {
                text: String::new(),
                at,
            });
            match (quote, c) {
                (None, '\'' | '"') => quote = Some(c),
                (Some(mark), c) if c == mark => quote = None,
                (None | Some('"'), '\\') => match chars.next() {
                    Some((_, escaped)) => word.text.push(escaped),
                    None => return Err(unfinished("a `\\` at its end")),
                },
                (_, c) => word.text.push(c),
            }
        }
        if let Some(mark) = quote {
            return Err(unfinished(&format!("a {mark} that is not closed")));
        }
        words.extend(open);
        Ok(Self { text, words })
    }

    pub fn words(&self) -> Vec<&str> {
        self.words.iter().map(|word| word.text.as_str()).collect()
    }

    /// The rest of the line from the word at `index` on, unchanged. A single word is returned without its quotes.
    pub fn rest_from(&self, index: usize) -> &str {
        match self.words.get(index..) {
            Some([only]) => &only.text,
            Some([first, ..]) => self.text[first.at..].trim_end(),
            _ => "",
        }
    }
}

fn unfinished(what: &str) -> Failure {
    Failure::usage(
        format!("the line has {what}"),
        "close the quote, or put a \\ before a quote that is part of the text",
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    fn words(text: &str) -> Vec<String> {
        let line = CommandLine::parse(text).expect("whole");
        line.words().into_iter().map(str::to_owned).collect()
    }

    #[test]
    fn blanks_separate_and_quotes_keep_together() {
        assert_eq!(words("  save  k   v "), ["save", "k", "v"]);
        assert_eq!(
            words(r#"put 'a b' "c \"d\" \\" e\ f g"h"i"#),
            ["put", "a b", "c \"d\" \\", "e f", "ghi"]
        );
        assert_eq!(words("save ü ''"), ["save", "ü", ""]);
        assert!(words(" \t ").is_empty());
    }

    #[test]
    fn the_rest_is_as_it_was_written() {
        let line = CommandLine::parse(r#"save k  it's  "quoted" \n' end "#).expect("whole");
        assert_eq!(line.rest_from(2), r#"it's  "quoted" \n' end"#);
        assert_eq!(
            CommandLine::parse("save k 'one  word'").expect("whole").rest_from(2),
            "one  word"
        );
        assert_eq!(CommandLine::parse("save k").expect("whole").rest_from(2), "");
    }

    #[test]
    fn what_is_not_finished_is_told() {
        for text in ["save k 'open", "save \"k", "save k \\"] {
            assert!(CommandLine::parse(text).is_err(), "{text}");
        }
    }
}
