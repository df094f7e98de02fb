//! Checks and writes the *mark* of a file system, which says how far the data on it has come
//! (KP-48). The mark is an extended attribute of its root directory, which only root can see.
//!
//! A *generation* is a mark together with the UUID of its file system. Each node keeps the latest
//! generation of every mount in its *book*, and refuses a disk whose mark is behind the book.
//!
//! A disk may hang, so only short-lived processes read and write marks. Such a process reports the
//! new generation in the table of locks, from which each node's [keeper](crate) updates its book.

use super::book_file;
use crate::{
    PROGRAM,
    child::{self, RunOptions, Stream},
    log,
    mounts::{self, Entry},
    records,
    steps::is_on_drbd,
};
use cman_client::{LockSession, Socket, locks::LockName};
use cman_io::{clock, trusted_path::Pinned, waker::Waker};
use cman_reports::Content;
use cman_service::{
    generation::{Generation, GenerationReport, Mark, Start, WrongDisk},
    units::mount_unit,
};
use cman_types::hash::fnv_1a;
use rustix::{
    fs::{XattrFlags, fgetxattr, fsetxattr},
    io::Errno,
};
use std::{fs::File, io, path::Path, process::Command, thread, time::Duration};

const ATTRIBUTE: &str = "trusted.cman.generation";
/// How long to wait until this node's keeper has noted a new mark.
const NOTE_TIMEOUT: Duration = Duration::from_secs(1);
const NOTE_POLL_INTERVAL: Duration = Duration::from_millis(2);
const UUID_TIMEOUT: Duration = Duration::from_secs(2);

/// The root directory of a mounted file system.
struct Root(File);

impl Root {
    fn open(directory: &str) -> io::Result<Self> {
        File::open(Pinned::open(Path::new(directory))?.path()).map(Self)
    }

    fn mark(&self) -> io::Result<Option<Mark>> {
        let mut value = [0; 64];
        match fgetxattr(&self.0, ATTRIBUTE, &mut value) {
            Ok(length) => Ok(String::from_utf8_lossy(&value[..length]).parse().ok()),
            Err(Errno::NODATA | Errno::OPNOTSUPP | Errno::RANGE) => Ok(None),
            Err(error) => Err(error.into()),
        }
    }

    /// The mark survives a power cut only after the directory has been synced.
    fn set_mark(&self, mark: Mark) -> io::Result<()> {
        fsetxattr(&self.0, ATTRIBUTE, mark.to_string().as_bytes(), XattrFlags::empty())?;
        self.0.sync_all()
    }
}

/// Whether a mount has a generation. A service writes nothing to a read-only one, and all nodes
/// write to a cluster file system. DRBD has its own proof of which copy is current (INV-COPY).
fn has_generation(mount: &Entry) -> bool {
    !mount.is_read_only && mount.mount.can_move() && !is_on_drbd(&mount.mount.device)
}

/// Fails unless the file system on `directory` has the latest data of the service. Otherwise gives
/// it a new mark. `device` is the path of its device, if a standby can examine that.
pub(crate) fn check_and_mark(
    run_dir: &Path,
    service: &str,
    directory: &str,
    device: Option<&str>,
) -> Result<(), String> {
    let failed = |error| format!("cannot read its generation: {error}");
    let table = mounts::own_table().map_err(failed)?;
    let mount = table.iter().rfind(|entry| entry.mount.directory == directory);
    if !mount.is_some_and(has_generation) {
        return Ok(());
    }

    let root = Root::open(directory).map_err(failed)?;
    let book = book_file::read(run_dir);
    let token = records::token(run_dir, service).unwrap_or_default();
    let found = root.mark().map_err(failed)?;
    let start = Start {
        known: book.expected(service, directory, found),
        found,
        is_accepted: book_file::is_accepted(run_dir, &book, service, directory),
        token,
        new_identity: fnv_1a(
            format!("{service} {directory} {token} {:?}", clock::wall()).as_bytes(),
        ),
    };
    let mark = start.next_mark().map_err(|wrong| wrong.advice(service))?;

    // A file system that is full, or has no such attributes, keeps the generation that it has.
    match root.set_mark(mark) {
        Ok(()) => announce(
            run_dir,
            service,
            directory,
            Generation { mark, uuid: device.and_then(uuid_of) },
        ),
        Err(error) => {
            log(&format!("{service}: cannot write the generation of {directory}: {error}"))
        }
    }
    Ok(())
}

/// `cman-services check-data`, which systemd runs before a unit that needs mount units of its
/// service.
pub(crate) fn check_unit(run_dir: &Path, unit: &str) -> crate::Result<()> {
    for (service, units) in records::all_running_units(run_dir) {
        if !units.iter().any(|member| member == unit) {
            continue;
        }
        let table = mounts::own_table()?;
        let moves = |entry: &&Entry| units.contains(&mount_unit(&entry.mount.directory));
        // A bind mount of a local directory shows the device of a file system that stays here.
        let is_local = |device: &str| {
            table.iter().any(|entry| entry.mount.device == device && !entry.mount.can_move())
        };
        for Entry { mount, .. } in table.iter().filter(moves) {
            if mount.is_on_disk() && !is_local(&mount.device) {
                check_and_mark(run_dir, &service, &mount.directory, None)
                    .map_err(|problem| format!("{}: {problem}", mount.directory))?;
            }
        }
    }
    Ok(())
}

/// `cman-services renew-generation`, which makes all copies that were taken so far out of date.
pub(crate) fn renew(run_dir: &Path, service: &str, directory: &str) -> crate::Result<()> {
    let book = book_file::read(run_dir);
    let root = Root::open(directory)?;
    // Only the disk with the service's latest data gets a new mark:
    // - The book and the directory must both have a mark. The directory has none if the disk has
    //   just been unmounted.
    // - Another identity means that this disk has other data.
    // - A lower number means that this disk is an old copy. Renewals would raise its number until
    //   it reached the one in the book, and the copy would then pass as current.
    if let Some((known, found)) = book.get(service, directory).zip(root.mark()?)
        && found.identity == known.mark.identity
        && found.number >= known.mark.number
    {
        let mark = Mark { number: found.number.saturating_add(1), ..found };
        root.set_mark(mark)?;
        drop(root);
        announce(run_dir, service, directory, Generation { mark, ..known.clone() });
    }
    Ok(())
}

/// Tells the nodes of a mark that is on the disk. A failure only leaves them with an earlier one.
fn announce(run_dir: &Path, service: &str, directory: &str, generation: Generation) {
    let publish = || -> crate::Result<()> {
        let report = GenerationReport {
            service: service.to_owned(),
            directory: directory.to_owned(),
            generation: generation.clone(),
            is_from_writer: true,
        };
        let mut session = LockSession::open(run_dir, Socket::Admin, PROGRAM)?;
        session.request(report.to_message(LockName::internal(super::exchange::LOCK)?))?;
        session.finish_sending()?;

        // The message ends with this session, so wait until the keeper has taken it over.
        let end = clock::now() + NOTE_TIMEOUT;
        while book_file::read(run_dir).get(service, directory) < Some(&generation) {
            if clock::now() >= end {
                return Err("the keeper has not noted it".into());
            }
            thread::sleep(NOTE_POLL_INTERVAL);
        }
        Ok(())
    };
    if let Err(error) = publish() {
        log(&format!("{service}: cannot report the generation of {directory}: {error}"));
    }
}

/// Fails if a device has another file system than the one that the service last wrote. A standby
/// can see that without mounting the disk. It cannot tell a clone from the original, though.
pub(crate) fn check_uuid(
    run_dir: &Path,
    service: &str,
    directory: &str,
    device: &str,
) -> Result<(), String> {
    let book = book_file::read(run_dir);
    let Some(known) = book.get(service, directory).and_then(|known| known.uuid.as_ref()) else {
        return Ok(());
    };
    let is_accepted = book_file::is_accepted(run_dir, &book, service, directory);
    if !is_accepted && uuid_of(device).is_some_and(|found| found != *known) {
        return Err(WrongDisk::Other.advice(service));
    }
    Ok(())
}

/// The UUID of the file system on a device, if it has one and can be read now.
pub(crate) fn uuid_of(device: &str) -> Option<String> {
    // A standby must not open a device of DRBD (DR-03).
    if is_on_drbd(device) {
        return None;
    }
    let mut blkid = Command::new("blkid");
    blkid.args(["--probe", "--match-tag", "UUID", "--output", "value", device]);
    let options = RunOptions {
        timeout: UUID_TIMEOUT,
        cancel: &Waker::new().ok()?,
        stream: Stream::Output,
        output_bytes_max: 256,
        starts_daemons: false,
    };
    let (status, output) = child::run(&mut blkid, options);
    let uuid = output.trim();
    (matches!(status, Ok(0)) && !uuid.is_empty()).then(|| uuid.to_owned())
}
