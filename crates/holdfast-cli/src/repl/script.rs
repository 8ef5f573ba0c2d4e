//! Runs a script from standard input, one command a line.

use std::io::{BufRead, Cursor};

use holdfast_terminal::failure::{Changes, Failure};
use holdfast_text::text_file;
use tokio::runtime::Runtime;

use super::session::{Next, Session};

/// The longest line of a script. It is large, because the text of a `save` is on its line.
const LINE_BYTES_MAX: u64 = 16 << 20;

/// Runs a script until its end, a `quit`, or the first failure unless `go_on`.
pub fn run(mut session: Session, runtime: &Runtime, go_on: bool) -> Result<(), Failure> {
    let mut input = decoded(std::io::stdin().lock())?;
    let (mut failed, mut run, mut first) = (0_usize, 0_usize, None);
    for number in 1_usize.. {
        let Some(line) = read_line(&mut input)? else { break };
        let line = line.trim();
        if line.is_empty() || line.starts_with('#') {
            continue;
        }
        match runtime.block_on(session.run(line)) {
            Ok(Next::Continue) => run += 1,
            Ok(Next::Quit) => break,
            Err(failure) => {
                run += 1;
                let failure = at_line(failure, number);
                if !go_on {
                    return Err(failure);
                }
                failure.report(session.is_json());
                failed += 1;
                first.get_or_insert(failure.exit);
            }
        }
    }
    match first {
        None => Ok(()),
        Some(exit) => Err(Failure::new(
            format!("{failed} of {run} commands failed"),
            "see the failures above, each with its line",
        )
        .exit(exit)
        .changes(Changes::Partial("the other commands succeeded".to_owned()))),
    }
}

/// Drops a byte order mark. A script in UTF-16 is decoded as a whole. Any other is read line by line,
/// because a program may wait for each answer.
fn decoded<'a>(mut input: impl BufRead + 'a) -> Result<Box<dyn BufRead + 'a>, Failure> {
    let unreadable = |error| Failure::io("standard input cannot be read", &error);
    if let [0xEF, 0xBB, 0xBF, ..] = input.fill_buf().map_err(unreadable)? {
        input.consume(3);
    } else if let [0xFF, 0xFE, ..] | [0xFE, 0xFF, ..] = input.fill_buf().map_err(unreadable)? {
        let text = text_file::read_from(input, LINE_BYTES_MAX).map_err(unreadable)?;
        return Ok(Box::new(Cursor::new(text)));
    }
    Ok(Box::new(input))
}

fn read_line(input: &mut impl BufRead) -> Result<Option<String>, Failure> {
    let mut line = Vec::new();
    let read = std::io::Read::take(&mut *input, LINE_BYTES_MAX).read_until(b'\n', &mut line);
    let read = read.map_err(|error| Failure::io("standard input cannot be read", &error))?;
    if read as u64 == LINE_BYTES_MAX {
        return Err(Failure::usage(
            "a line is longer than 16 MiB",
            "store a text of that length from a file, with `put`",
        ));
    }
    let line = String::from_utf8(line).map_err(|_| {
        Failure::usage(
            "standard input is not UTF-8 text",
            "store binary data from a file, with `put`",
        )
    })?;
    Ok((read > 0).then_some(line))
}

fn at_line(failure: Failure, number: usize) -> Failure {
    Failure {
        what: format!("line {number}: {}", failure.what),
        ..failure
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lines_are_read_whole_and_bounded() {
        let mut input: &[u8] = b"one\ntwo";
        assert_eq!(read_line(&mut input), Ok(Some("one\n".to_owned())));
        assert_eq!(read_line(&mut input), Ok(Some("two".to_owned())));
        assert_eq!(read_line(&mut input), Ok(None));
        let mut endless = std::io::BufReader::new(std::io::repeat(b'x'));
        assert!(read_line(&mut endless).is_err());
        let mut binary: &[u8] = b"\xff\n";
        assert!(read_line(&mut binary).is_err());
    }

    #[test]
    fn a_script_saved_on_windows_begins_with_its_first_command() {
        for saved in [&b"\xEF\xBB\xBFls\r\n"[..], b"\xFF\xFEl\0s\0\r\0\n\0"] {
            let line = super::read_line(&mut super::decoded(saved).expect("text")).expect("text");
            assert_eq!(line.as_deref().map(str::trim), Some("ls"));
        }
    }
}
