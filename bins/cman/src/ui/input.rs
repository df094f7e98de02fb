//! Reads the values that a command line gives as `-` from standard input. Operators pass passwords
//! and shell commands in this way, to keep them out of the process list.
//!
//! A secret is one line, and nothing beyond that line is read, because the program that writes it
//! may keep the pipe open, and a password manager may print further lines.
//!
//! A shell command may have several lines, and is either used in full or refused. If it were cut
//! short, it could seem to work: the first line of a script, `#!/bin/sh`, succeeds every time.

use super::terminal;
use cman_config::fits_into_xml;
use cman_tool_support::Failure;
use std::io::{BufRead, BufReader, IsTerminal, Read, Take, stdin};

/// The longest value, in bytes.
const VALUE_BYTES_MAX: usize = 4096;
/// Where reading stops, so that an endless stream does not fill the memory.
const INPUT_BYTES_MAX: u64 = 1 << 20;
const BYTE_ORDER_MARK: char = '\u{feff}';

const SCRIPT_ADVICE: &str = "Install the script on each node, and give its path as the command.";

/// Hands out the values that one command line gives as `-`, one after the other.
pub(crate) struct Input {
    /// The pipe or the file. At a terminal there is none, and each value is asked for.
    source: Option<Take<Box<dyn BufRead>>>,
    /// How many values the command line gives as `-`.
    count: usize,
    taken_count: usize,
}

/// How much of a pipe or a file is read.
#[derive(Clone, Copy)]
enum Extent {
    Line,
    Rest,
}

impl Input {
    /// Prepares to read `count` values from standard input.
    pub(crate) fn expecting(count: usize) -> Self {
        if stdin().is_terminal() {
            return Self { source: None, count, taken_count: 0 };
        }
        Self::from_reader(stdin(), count)
    }

    fn from_reader(reader: impl Read + 'static, count: usize) -> Self {
        let reader: Box<dyn BufRead> = Box::new(BufReader::new(reader));
        Self { source: Some(reader.take(INPUT_BYTES_MAX)), count, taken_count: 0 }
    }

    /// Takes the next value, which is one line.
    pub(crate) fn secret(&mut self, name: &str) -> Result<String, Failure> {
        self.take(name, Extent::Line, "Use a shorter value.")
    }

    /// Takes the next value, which is a shell command. It may have several lines if it is the only
    /// value.
    pub(crate) fn command(&mut self, name: &str) -> Result<String, Failure> {
        // The last value takes all remaining input, so that surplus lines are noticed below.
        let is_last = self.taken_count + 1 == self.count;
        let extent = if is_last { Extent::Rest } else { Extent::Line };
        let command = self.take(name, extent, SCRIPT_ADVICE)?;

        if self.source.is_none() {
            // A terminal has handed over only the first line, even if a whole script was pasted.
            terminal::refuse_further_lines(name)?;
        }
        if self.count > 1 && command.contains('\n') {
            return Err(refusal(
                &format!(
                    "Standard input has more lines than the {} values that are given as `-`.",
                    self.count
                ),
                "Give one line for each value. A command may have several lines only if it is the \
                 only such value.",
            ));
        }
        Ok(command)
    }

    /// Reads the next value, and checks that the configuration can store it.
    fn take(
        &mut self,
        name: &str,
        extent: Extent,
        advice_if_long: &str,
    ) -> Result<String, Failure> {
        self.taken_count += 1;
        let value = match &mut self.source {
            None => terminal::read_hidden(name)?,
            Some(source) => read_text(source, extent)?,
        };

        if value.is_empty() {
            return Err(Failure::new(format!("Standard input has no value for {name}."), ""));
        }
        if value.len() > VALUE_BYTES_MAX {
            let sentence = format!("The value for {name} is longer than {VALUE_BYTES_MAX} bytes.");
            return Err(refusal(&sentence, advice_if_long));
        }
        if !value.chars().all(fits_into_xml) {
            return Err(refusal(
                &format!("The value for {name} contains a control character."),
                "The configuration cannot store it. Check that the input is plain UTF-8 text.",
            ));
        }
        Ok(value)
    }
}

/// Reads text, and removes its byte order mark and its final line breaks.
fn read_text(source: &mut Take<impl BufRead>, extent: Extent) -> Result<String, Failure> {
    let mut bytes = Vec::new();
    let read = match extent {
        Extent::Line => source.read_until(b'\n', &mut bytes),
        Extent::Rest => source.read_to_end(&mut bytes),
    };
    read.map_err(|error| Failure::new(format!("Cannot read standard input: {error}."), ""))?;
    if source.limit() == 0 {
        let advice = format!("A value may have up to {VALUE_BYTES_MAX} bytes.");
        return Err(refusal("Standard input is too long.", &advice));
    }

    let text = String::from_utf8(bytes).map_err(|_invalid| {
        refusal("Standard input is not UTF-8 text.", "Convert it, for example with iconv.")
    })?;
    let text = text.strip_prefix(BYTE_ORDER_MARK).unwrap_or(&text).replace("\r\n", "\n");
    Ok(text.trim_end_matches(['\r', '\n']).to_owned())
}

fn refusal(sentence: &str, advice: &str) -> Failure {
    Failure::new(sentence, format!("Nothing was changed. {advice}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A pipe that contains `text`, for a command line that gives `count` values as `-`.
    fn input(text: &str, count: usize) -> Input {
        Input::from_reader(std::io::Cursor::new(text.to_owned()), count)
    }

    #[test]
    fn a_command_is_read_whole() {
        let script = input("\u{feff}#!/bin/sh\r\n\r\nfalse\r\n", 1).command("check");
        assert_eq!(script.unwrap(), "#!/bin/sh\n\nfalse");
    }

    #[test]
    fn several_values_are_one_line_each() {
        let mut two_lines = input("\u{feff} hush \r\ntrue\n\n", 2);
        assert_eq!(two_lines.secret("password").unwrap(), " hush ");
        assert_eq!(two_lines.command("check").unwrap(), "true");

        // A script of two lines is refused, because it is not the only value.
        let mut with_script = input("hush\n#!/bin/sh\nfalse\n", 2);
        with_script.secret("password").unwrap();
        with_script.command("check").unwrap_err();
    }

    #[test]
    fn a_secret_is_the_first_line_whatever_follows() {
        let from_password_manager = input("hush\nurl: https://bmc.example\n", 1).secret("password");
        assert_eq!(from_password_manager.unwrap(), "hush");

        let endless = b"hush\n".chain(std::io::repeat(0));
        assert_eq!(Input::from_reader(endless, 1).secret("password").unwrap(), "hush");
    }

    #[test]
    fn a_value_is_never_cut_or_altered() {
        let longest = "x".repeat(VALUE_BYTES_MAX);
        assert_eq!(input(&format!("{longest}\n"), 1).secret("password").unwrap(), longest);
        // One byte too long, with a control character, and empty.
        for wrong in [&format!("{longest}x"), "a\0b", "\n"] {
            input(wrong, 1).secret("password").unwrap_err();
        }
        // UTF-16 instead of UTF-8, and a line that never ends.
        Input::from_reader(&b"\xff\xfea\0"[..], 1).secret("password").unwrap_err();
        Input::from_reader(std::io::repeat(b'x'), 1).secret("password").unwrap_err();
    }
}
