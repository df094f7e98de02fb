//! The files that show whether a service kept running here after another node took it over (FR-22).
//!
//! That can happen when a virtual machine is paused: the other nodes count it as fenced, and it
//! then resumes. The daemon writes a *notice* when it learns that this node was counted as fenced.
//! The keeper, which runs the services, writes a *record* of each run of a service. The keeper and
//! the guard, which holds the watchdog, compare the two. All these files are in the run directory,
//! so a reboot removes them.
//!
//! | file | written by | content |
//! |---|---|---|
//! | `fenced` | the daemon | a [`FencedNotice`], as two decimal numbers |
//! | `services/NAME` | the keeper | the record of a service that may be running |
//! | `services.ended/NAME` | the keeper | its last record, with the time at which it stopped |

use crate::regular_file;
use cman_types::{
    Instant,
    replacement::{FencedNotice, ServiceRun},
    service_record,
};
use std::{fs, io, path::Path};

/// The file in the run directory that holds the last notice.
pub const NOTICE_FILE: &str = "fenced";
const ENDED_RECORDS_DIR: &str = "services.ended";
/// A record lists the units of its service, and so may be much longer than a notice.
const FILE_BYTES_MAX: u64 = 1 << 20;

/// The beginning of the line that is appended to the copy of a record.
const END_LINE: &str = "# ended at ";

/// Publishes a notice in place of an earlier one.
///
/// # Errors
/// The error of the system.
pub fn write_notice(run_dir: &Path, notice: FencedNotice) -> io::Result<()> {
    let text = format!("{} {}\n", notice.first_valid_token, notice.last_contact.as_nanos());
    let path = run_dir.join(NOTICE_FILE);
    let draft = path.with_extension("new");
    fs::write(&draft, text)?;
    fs::rename(draft, path)
}

/// The latest notice since the machine has booted, if there is one.
#[must_use]
pub fn read_notice(run_dir: &Path) -> Option<FencedNotice> {
    let text = read_text(&run_dir.join(NOTICE_FILE))?;
    let (token, contact_ns) = text.trim_end().split_once(' ')?;
    Some(FencedNotice {
        first_valid_token: token.parse().ok()?,
        last_contact: Instant::from_nanos(contact_ns.parse().ok()?),
    })
}

/// Keeps a copy of the record of a service that has just stopped.
///
/// # Errors
/// The service has no record, or the error of the system.
pub fn note_end_of_run(run_dir: &Path, service: &str, now: Instant) -> io::Result<()> {
    let record = fs::read_to_string(run_dir.join(service_record::DIRECTORY).join(service))?;
    let directory = run_dir.join(ENDED_RECORDS_DIR);
    fs::create_dir_all(&directory)?;
    fs::write(directory.join(service), format!("{record}{END_LINE}{}\n", now.as_nanos()))
}

/// The present and the last finished run of each service with fencing.
#[must_use]
pub fn service_runs(run_dir: &Path) -> Vec<ServiceRun> {
    // When a service stops, the keeper copies its record and then removes the original. Reading the
    // originals first therefore finds at least one of the two.
    let mut runs = runs_in(&run_dir.join(service_record::DIRECTORY));
    let finished = runs_in(&run_dir.join(ENDED_RECORDS_DIR));
    // A copy without its last line is still being written.
    runs.extend(finished.into_iter().filter(|run| run.ended_at.is_some()));
    runs
}

fn runs_in(directory: &Path) -> Vec<ServiceRun> {
    let entries = fs::read_dir(directory).into_iter().flatten().flatten();
    entries.filter_map(|entry| read_run(&entry.path())).collect()
}

/// Returns `None` if the service has no fencing, or if the file is not a record.
fn read_run(record: &Path) -> Option<ServiceRun> {
    let text = read_text(record)?;
    if service_record::value(&text, service_record::FENCING) == Some("off") {
        return None;
    }
    let ended_ns = text.lines().find_map(|line| line.strip_prefix(END_LINE)?.parse().ok());
    Some(ServiceRun {
        service: record.file_name()?.to_str()?.to_owned(),
        token: service_record::value(&text, service_record::TOKEN)?.parse().ok()?,
        ended_at: ended_ns.map(Instant::from_nanos),
    })
}

fn read_text(path: &Path) -> Option<String> {
    String::from_utf8(regular_file::read(path, FILE_BYTES_MAX).ok()?).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// FR-22
    #[test]
    fn a_notice_replaces_the_earlier_one() {
        let run_dir = tempfile::tempdir().unwrap();
        assert_eq!(read_notice(run_dir.path()), None);

        for first_valid_token in [700, 9] {
            let notice = FencedNotice { first_valid_token, last_contact: Instant::from_nanos(5) };
            write_notice(run_dir.path(), notice).unwrap();
            assert_eq!(read_notice(run_dir.path()), Some(notice));
        }
    }

    /// FR-22
    #[test]
    fn a_run_is_known_after_its_end_unless_its_service_has_no_fencing() {
        let run_dir = tempfile::tempdir().unwrap();
        let records = run_dir.path().join(service_record::DIRECTORY);
        fs::create_dir(&records).unwrap();
        fs::write(records.join("db"), "CMAN_LOCK_TOKEN='7'\nCMAN_FENCING='on'\n").unwrap();
        fs::write(records.join("web"), "CMAN_LOCK_TOKEN='8'\nCMAN_FENCING='off'\n").unwrap();
        fs::write(records.join("garbage"), b"\xff").unwrap();
        let running = ServiceRun { service: "db".to_owned(), token: 7, ended_at: None };
        assert_eq!(service_runs(run_dir.path()), std::slice::from_ref(&running));

        let end = Instant::from_nanos(42);
        note_end_of_run(run_dir.path(), "db", end).unwrap();
        fs::remove_file(records.join("db")).unwrap();
        assert_eq!(service_runs(run_dir.path()), [ServiceRun { ended_at: Some(end), ..running }]);
    }
}
