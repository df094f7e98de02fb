//! Interacts with the person at a terminal: asks for confirmation, reads secrets without showing
//! them, and ends a live display when a key is pressed.

use cman_io::terminal::is_in_foreground;
use cman_tool_support::Failure;
use rustix::{
    event::{PollFd, PollFlags, Timespec, poll},
    process::{Signal, getpid, kill_process},
    termios::{
        LocalModes, OptionalActions, QueueSelector, SpecialCodeIndex, Termios, tcflush, tcgetattr,
        tcsetattr,
    },
};
use std::{
    fs::File,
    io::{self, BufRead, IsTerminal, Read, Write, stderr, stdin, stdout},
    thread,
};

/// The longest line, in bytes and including its line break. A terminal drops what is typed beyond
/// that.
const LINE_BYTES_MAX: u64 = 4096;
const CONTROL_C: u8 = 3;
/// The lines of one paste arrive within this time.
const PASTE_TIME: Timespec = Timespec { tv_sec: 0, tv_nsec: 100_000_000 };

/// Whether somebody can see a question and answer it.
pub(crate) fn is_interactive() -> bool {
    stdin().is_terminal() && stderr().is_terminal()
}

/// Shows the warning `danger`, and asks whether to continue. Fails unless the answer is yes, and
/// also if there is no terminal.
pub(crate) fn confirm(danger: &str) -> Result<(), Failure> {
    if !is_interactive() {
        return Err(Failure::new(danger, "Nothing was done. Without a terminal, add --yes."));
    }
    let answer = ask(&format!("{danger}\nContinue? [y/N] "))?;
    let is_yes = ["y", "yes"].iter().any(|yes| answer.trim().eq_ignore_ascii_case(yes));
    if is_yes { Ok(()) } else { Err(Failure::new("Nothing was done.", "")) }
}

/// Makes the terminal of this process its standard input, if it has one. A command can then ask
/// questions although it has read a pipe.
pub(crate) fn reattach() {
    if let Ok(terminal) = File::open("/dev/tty") {
        // If this fails, `confirm` finds no terminal, and tells the operator to add `--yes`.
        let _failed = rustix::stdio::dup2_stdin(terminal);
    }
}

/// Asks for a line, which the terminal does not show. Fails if the line is so long that the
/// terminal may have cut it.
pub(super) fn read_hidden(name: &str) -> Result<String, Failure> {
    let hidden = Settings::change(|settings| {
        settings.local_modes.remove(LocalModes::ECHO);
        settings.local_modes.insert(LocalModes::ECHONL);
    });
    // Without a terminal there is nobody to prompt.
    let prompt = if hidden.is_some() { format!("{name}: ") } else { String::new() };
    let secret = ask(&prompt)?;

    // A line that fills the terminal's buffer, together with its line break, may have been cut.
    if secret.len() as u64 + 1 >= LINE_BYTES_MAX {
        let sentence = format!("The value for {name} is too long for a terminal.");
        return Err(Failure::new(sentence, "Nothing was changed. Pass it through a pipe."));
    }
    Ok(secret)
}

/// Fails if further lines were pasted together with the last answer. It discards those lines,
/// because the shell would run them after this program has ended.
pub(super) fn refuse_further_lines(name: &str) -> Result<(), Failure> {
    let terminal = stdin();
    let readable_count = poll(&mut [PollFd::new(&terminal, PollFlags::IN)], Some(&PASTE_TIME));
    if readable_count != Ok(1) {
        return Ok(());
    }

    let _closed = tcflush(&terminal, QueueSelector::IFlush);
    let sentence =
        format!("The value for {name} has several lines, but a terminal takes only one.");
    Err(Failure::new(sentence, "Nothing was changed. Pass it through a pipe."))
}

fn ask(question: &str) -> Result<String, Failure> {
    // If the question cannot be shown, the answer is read all the same.
    let _lost = stderr().write_all(question.as_bytes());
    let mut line = String::new();
    let read = stdin().lock().take(LINE_BYTES_MAX).read_line(&mut line);
    read.map_err(|error| Failure::new(format!("Cannot read standard input: {error}."), ""))?;
    Ok(line.trim_end_matches(['\r', '\n']).to_owned())
}

/// Starts a thread that ends the program when `q` is pressed. Does nothing unless the program runs
/// in the foreground of a terminal. The caller must keep the result, because dropping it restores
/// the settings of the terminal.
pub(crate) fn quit_on_key() -> Option<Settings> {
    let is_background = is_in_foreground(stdin()) == Some(false);
    if is_background || !stdout().is_terminal() {
        return None;
    }

    // Let each key arrive at once, without Enter and without an echo.
    let settings = Settings::change(|settings| {
        settings.local_modes.remove(LocalModes::ICANON | LocalModes::ECHO);
        settings.special_codes[SpecialCodeIndex::VMIN] = 1;
        // Make Ctrl-C an ordinary key. The thread restores the settings, and then sends SIGINT.
        settings.special_codes[SpecialCodeIndex::VINTR] = 0;
    })?;

    // Ending the process does not drop the caller's copy, so the thread needs one of its own.
    let original = Settings(settings.0.clone());
    thread::spawn(move || {
        let mut keys = stdin().lock().bytes().map_while(io::Result::ok);
        let key = keys.find(|key| matches!(*key, b'q' | b'Q' | CONTROL_C));
        drop(original);
        match key {
            Some(CONTROL_C) => drop(kill_process(getpid(), Signal::INT)),
            #[expect(clippy::exit, reason = "the main thread only waits and prints")]
            Some(_) => std::process::exit(0),
            None => {}
        }
    });
    Some(settings)
}

/// The original settings of the terminal, which are restored when this is dropped.
#[derive(Debug)]
pub(crate) struct Settings(Termios);

impl Settings {
    /// Changes the settings, and returns the original ones. Returns `None` if standard input is not
    /// a terminal.
    fn change(change: impl FnOnce(&mut Termios)) -> Option<Self> {
        let original = tcgetattr(stdin()).ok()?;
        let mut changed = original.clone();
        change(&mut changed);
        tcsetattr(stdin(), OptionalActions::Now, &changed).ok()?;
        Some(Self(original))
    }
}

impl Drop for Settings {
    fn drop(&mut self) {
        let _closed = tcsetattr(stdin(), OptionalActions::Now, &self.0);
    }
}
