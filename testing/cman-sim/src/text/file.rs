//! Reads and writes the file of a text scenario, which is a script for a simulated cluster together
//! with its expected output.
//!
//! ```text
//! # What the scenario shows, in a sentence.
//! # Rules: R-20, R-21
//!
//! nodes 3
//! ----
//! expected output
//! ```
//!
//! After the head of comments come the blocks. A block has one command on each line, then a line of
//! four dashes, then the expected output of the commands. An empty line ends it.

/// Separates commands from the expected output.
const SEPARATOR: &str = "----";

/// Commands and their expected output.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Block {
    /// The line of the first command, from 1.
    pub line: usize,
    /// Comments that stand before the commands, including the `#`.
    pub comments: Vec<String>,
    /// The commands.
    pub commands: Vec<String>,
    /// The expected output.
    pub expected: Vec<String>,
}

/// A scenario.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct File {
    /// The comments at its head, including the `#`.
    pub head: Vec<String>,
    /// The blocks, in order.
    pub blocks: Vec<Block>,
}

impl File {
    /// Parses the text of a file. Fails with the line number if a block has no commands, or no
    /// separator.
    pub fn parse(text: &str) -> Result<Self, String> {
        let mut blocks = Vec::new();
        let mut head = None;
        let mut lines = (1..).zip(text.lines()).peekable();
        loop {
            while lines.next_if(|(_, line)| line.is_empty()).is_some() {}
            let Some(&(first, _)) = lines.peek() else { break };

            let mut comments = Vec::new();
            while let Some((_, line)) = lines.next_if(|(_, line)| line.starts_with('#')) {
                comments.push(line.to_owned());
            }
            // The first run of comments is the head. Each later one belongs to a block.
            if head.is_none() {
                head = Some(comments);
                continue;
            }

            let line = first + comments.len();
            let mut block = Block { line, comments, commands: Vec::new(), expected: Vec::new() };
            loop {
                match lines.next() {
                    Some((_, SEPARATOR)) if !block.commands.is_empty() => break,
                    Some((_, command)) if !command.is_empty() && command != SEPARATOR => {
                        block.commands.push(command.to_owned());
                    }
                    _ => {
                        return Err(format!("line {line}: commands and then {SEPARATOR} expected"));
                    }
                }
            }

            while let Some((_, line)) = lines.next_if(|(_, line)| !line.is_empty()) {
                block.expected.push(line.to_owned());
            }
            blocks.push(block);
        }
        Ok(Self { head: head.unwrap_or_default(), blocks })
    }

    /// Formats the scenario as the text of its file.
    #[must_use]
    pub fn to_text(&self) -> String {
        let mut text = self.head.iter().fold(String::new(), |text, line| text + line + "\n");
        for Block { comments, commands, expected, .. } in &self.blocks {
            text.push('\n');
            let separator = SEPARATOR.to_owned();
            for line in comments.iter().chain(commands).chain([&separator]).chain(expected) {
                text.push_str(line);
                text.push('\n');
            }
        }
        text
    }

    /// The rules of the specification that the scenario demonstrates, as listed in its head.
    pub fn rules(&self) -> impl Iterator<Item = &str> {
        let lists = self.head.iter().filter_map(|line| line.strip_prefix("# Rules:"));
        lists.flat_map(|list| list.split(',')).map(str::trim)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TEXT: &str = "# A title.\n# Rules: R-20, R-21\n\nnodes 3\n----\nok\nfine\n\n# \
                        Why.\ncrash 1\nrun 1s\n----\n";

    #[test]
    fn a_file_is_written_as_it_was_read() {
        let file = File::parse(TEXT).unwrap();
        assert_eq!(file.blocks.len(), 2);
        // These are the lines of `nodes 3` and `crash 1`.
        assert_eq!((file.blocks[0].line, file.blocks[1].line), (4, 10));
        assert_eq!(file.blocks[1].commands, ["crash 1", "run 1s"]);
        assert_eq!(file.rules().collect::<Vec<_>>(), ["R-20", "R-21"]);
        assert_eq!(file.to_text(), TEXT);
    }

    #[test]
    fn a_block_without_commands_or_separator_is_refused_with_its_line() {
        let error = File::parse("# Head.\n\nrun 1s\n\nrun 2s\n----\n").unwrap_err();
        assert!(error.starts_with("line 3:"), "{error}");
        assert!(File::parse("# Head.\n\n----\nok\n").is_err());
    }
}
