//! Reads the last lines that a failed unit has written to the journal, so that an operator can see
//! why it has failed. systemd itself reports only a word such as `exit-code`.

use crate::{
    child::{self, RunOptions, Stream},
    inbox::{Message, Outbox},
};
use cman_io::waker::Waker;
use cman_service::details::LOG_LINES_MAX;
use std::{io, iter, process::Command, thread, time::Duration};

/// The journal may receive the last output of a process after systemd has reported its end.
const JOURNAL_DELAY: Duration = Duration::from_millis(200);
const TIMEOUT: Duration = Duration::from_secs(10);
const OUTPUT_BYTES_MAX: usize = 16 * 1024;

/// Reads the log in the background. It arrives in `outbox` as [`Message::LogRead`], with `number`,
/// by which the caller recognizes its request.
pub(crate) fn start(number: u64, unit: String, outbox: &Outbox) -> io::Result<()> {
    let outbox = outbox.clone();
    let cancel = Waker::new()?;
    let report = move || {
        thread::sleep(JOURNAL_DELAY);
        outbox.send(Message::LogRead { number, log: read(&unit, &cancel) });
    };
    thread::Builder::new().spawn(report).map(drop)
}

/// The result is empty on a machine without a journal.
fn read(unit: &str, cancel: &Waker) -> String {
    let mut command = Command::new("journalctl");
    // Lines older than ten minutes would not explain the failure. The match on `_SYSTEMD_UNIT` is
    // used instead of `--unit`, with which systemd's own messages would crowd out the program's.
    command.args(["--quiet", "--boot", "--since=-10min", "--output=cat", "--reverse"]);
    command.arg(format!("--lines={LOG_LINES_MAX}")).arg(format!("_SYSTEMD_UNIT={unit}"));

    let options = RunOptions {
        timeout: TIMEOUT,
        cancel,
        stream: Stream::Output,
        output_bytes_max: OUTPUT_BYTES_MAX,
        starts_daemons: false,
    };
    let (_status, newest_first) = child::run(&mut command, options);
    // No secrets are known here, but `hide` also masks whatever looks like a password.
    child::hide(&newest_first, iter::empty()).lines().rev().collect::<Vec<_>>().join("\n")
}
