//! The values that a command line gives as `-`, to keep them out of the process list.
//!
//! Input from a pipe or a file is used in full or refused. A value that is silently cut short would
//! look as if it worked: the first line of a script, `#!/bin/sh`, succeeds every time.

use super::terminal;
use cman_tool_support::Failure;
use std::{
    collections::VecDeque,
    io::{IsTerminal, Read, stdin},
};

/// The longest value, in bytes.
const VALUE_BYTES_MAX: usize = 4096;
/// Where reading stops, so that an endless stream does not fill the memory.
const INPUT_BYTES_MAX: u64 = 1 << 20;
const BYTE_ORDER_MARK: char = '\u{feff}';

const SCRIPT_ADVICE: &str = "Install the script on each node, and give its path as the command.";

/// The source of all such values of one command line.
pub(crate) enum Input {
    /// Each value is asked for, and is one line.
    Terminal,
    /// The only value. It may have several lines if it is a command.
    Whole(String),
    /// The values that have not been taken yet.
    Lines(VecDeque<String>),
}

impl Input {
    /// Prepares to read `count` values from standard input, which is left alone if there are none.
    pub(crate) fn expecting(count: usize) -> Result<Self, Failure> {
        if count == 0 {
            Ok(Self::Lines(VecDeque::new()))
        } else if stdin().is_terminal() {
            Ok(Self::Terminal)
        } else {
            Self::read(stdin().lock(), count)
        }
    }

    fn read(source: impl Read, count: usize) -> Result<Self, Failure> {
        let mut bytes = Vec::new();
        let mut source = source.take(INPUT_BYTES_MAX);
        let read = source.read_to_end(&mut bytes);
        read.map_err(|error| Failure::new(format!("Cannot read standard input: {error}."), ""))?;
        if source.limit() == 0 {
            let advice = format!("A value may have up to {VALUE_BYTES_MAX} bytes.");
            return Err(refusal("Standard input is too long.", &advice));
        }
        let text = String::from_utf8(bytes).map_err(|_invalid| {
            refusal("Standard input is not UTF-8 text.", "Convert it, for example with iconv.")
        })?;
        let text = text.strip_prefix(BYTE_ORDER_MARK).unwrap_or(&text).replace("\r\n", "\n");
        let text = text.trim_end_matches(['\r', '\n']);
        if count == 1 {
            return Ok(Self::Whole(text.to_owned()));
        }
        let lines: VecDeque<_> = text.lines().map(str::to_owned).collect();
        if lines.len() > count {
            return Err(refusal(
                &format!(
                    "Standard input has {} lines, but only {count} values are given as `-`.",
                    lines.len()
                ),
                "Give one line for each value. A command may have several lines only if it is the \
                 only such value.",
            ));
        }
        Ok(Self::Lines(lines))
    }

    /// Takes the next value, which must be one line.
    pub(crate) fn secret(&mut self, name: &str) -> Result<String, Failure> {
        let secret = self.take(name, "Use a shorter value.")?;
        if secret.contains('\n') {
            let sentence = format!("Standard input has several lines for {name}.");
            return Err(refusal(&sentence, "Give the value as a single line."));
        }
        Ok(secret)
    }

    /// Takes the next value, which is a shell command.
    pub(crate) fn command(&mut self, name: &str) -> Result<String, Failure> {
        let command = self.take(name, SCRIPT_ADVICE)?;
        if matches!(self, Self::Terminal) {
            terminal::refuse_further_lines(name)?;
        }
        Ok(command)
    }

    fn take(&mut self, name: &str, advice_if_long: &str) -> Result<String, Failure> {
        let value = match self {
            Self::Terminal => terminal::read_hidden(name)?,
            Self::Whole(text) => std::mem::take(text),
            Self::Lines(lines) => lines.pop_front().unwrap_or_default(),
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

const fn fits_into_xml(character: char) -> bool {
    matches!(character, '\t' | '\n' | '\r' | ' '..='\u{fffd}' | '\u{10000}'..)
}

fn refusal(sentence: &str, advice: &str) -> Failure {
    Failure::new(sentence, format!("Nothing was changed. {advice}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn input(text: &str, count: usize) -> Input {
        Input::read(text.as_bytes(), count).unwrap()
    }

    #[test]
    fn a_command_is_read_whole() {
        let script = input("\u{feff}#!/bin/sh\r\n\r\nfalse\r\n", 1).command("check");
        assert_eq!(script.unwrap(), "#!/bin/sh\n\nfalse");
    }

    #[test]
    fn several_values_are_one_line_each() {
        let mut both = input("\u{feff} hush \r\ntrue\n\n", 2);
        assert_eq!(both.secret("password").unwrap(), " hush ");
        assert_eq!(both.command("check").unwrap(), "true");
        assert!(Input::read(&b"hush\n#!/bin/sh\nfalse\n"[..], 2).is_err());
    }

    #[test]
    fn a_value_is_never_cut_or_altered() {
        let longest = "x".repeat(VALUE_BYTES_MAX);
        assert_eq!(input(&format!("{longest}\n"), 1).secret("password").unwrap(), longest);
        for wrong in [&format!("{longest}x"), "one\ntwo", "a\0b", "\n"] {
            input(wrong, 1).secret("password").unwrap_err();
        }
        assert!(Input::read(&b"\xff\xfea\0"[..], 1).is_err());
        assert!(Input::read(std::io::repeat(b'x'), 1).is_err());
    }
}
