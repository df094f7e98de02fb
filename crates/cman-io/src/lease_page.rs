//! The end of the quorum lease, published in a page that every client can map.
//!
//! A client of a stalled daemon must not report quorum. So it does not ask the
//! daemon: it compares its own clock with the time in this page.
//!
//! The file is one page. The layout of a version never changes; all numbers are in host order:
//!
//! | offset | size | content |
//! |---|---|---|
//! | 0 | 8 | `CMANLEAS` |
//! | 8 | 4 | version of this layout, 1 |
//! | 12 | 4 | the daemon's process number |
//! | 16 | 8 | when the daemon started, nanoseconds of boot time |
//! | 24 | 4 | the node id |
//! | 32 | 36 | the machine's boot id, as text: a page from before a reboot is invalid |
//! | 128 | 8 | the deadline in nanoseconds of boot time, 0 for none; written as one word |
//! | 136 | 8 | until when promises of the node hold, in the same form; 0 if that is unknown |
//! | 144 | 8 | when a running lease was published last, in the same form; it outlives the daemon |
//! | 152 | 8 | the tenure: another number after each break of quorum (LK-03); 0 for none |
//!
//! The next daemon uses the same file and it is never removed, so a client's mapping stays valid
//! after a restart. While no daemon runs, the page shows an expired lease.
//!
//! Processes of one boot may see different boot ids, or none: a container manager mounts its own
//! over that of the kernel, and a new `/proc` lacks that mount. So the daemon also keeps a write
//! lock on the file. No lock survives a reboot, so a locked page is valid with any boot id.

use crate::{clock, mapping::Mapping, regular_file};
use cman_types::{Instant, NodeId};
use rustix::mm::ProtFlags;
use std::{
    fs::{File, OpenOptions},
    io, mem,
    os::{
        fd::AsRawFd,
        unix::fs::{FileExt, OpenOptionsExt},
    },
    path::{Path, PathBuf},
    sync::atomic::Ordering,
};

/// The name of the page in the run directory.
pub const LEASE_FILE: &str = "lease";

const MAGIC: &[u8; 8] = b"CMANLEAS";
const VERSION: u32 = 1;
const PAGE_BYTES: usize = 4096;
const BOOT_ID_AT: usize = 32;
const BOOT_ID_BYTES: usize = 36;
const HEADER_BYTES: usize = BOOT_ID_AT + BOOT_ID_BYTES;
/// In another cache line than the header.
const DEADLINE_AT: usize = 128;
const PROMISED_AT: usize = 136;
const LEASED_AT: usize = 144;
const TENURE_AT: usize = 152;

/// The reason why a page cannot be used.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum LeaseError {
    /// The file cannot be opened, read or mapped.
    #[error("cannot use the lease page {}: {source}", .path.display())]
    Io {
        /// The file.
        path: PathBuf,
        /// The error of the system.
        source: io::Error,
    },
    /// The file is not a lease page, or of an unknown version.
    #[error("{} is not a lease page of version {VERSION}", .path.display())]
    Foreign {
        /// The file.
        path: PathBuf,
    },
    /// The page was written before the machine booted.
    #[error("{} is from before this machine booted, or from another container; \
        start the daemon", .path.display())]
    OtherBoot {
        /// The file.
        path: PathBuf,
    },
}

/// The daemon's side: publishes the end of the lease. Creating and dropping it clears the page.
#[derive(Debug)]
pub struct LeaseWriter {
    page: Page,
    promised_before: Option<Instant>,
    _locked: File,
}

impl LeaseWriter {
    /// Creates or reuses the page in `run_dir` and clears the lease. Must be called before the
    /// first datagram is sent.
    ///
    /// # Errors
    /// Fails when the file cannot be created or mapped.
    pub fn create(run_dir: &Path, node: NodeId) -> Result<Self, LeaseError> {
        let path = run_dir.join(LEASE_FILE);
        Self::create_file(&path, node).map_err(|source| LeaseError::Io { path, source })
    }

    fn create_file(path: &Path, node: NodeId) -> io::Result<Self> {
        let file = OpenOptions::new()
            .read(true)
            .write(true)
            .create(true)
            .truncate(false)
            .mode(0o644)
            .custom_flags(libc::O_NOFOLLOW)
            .open(path)?;
        let promised_before = promised_before(&file)?;
        // Cleared before the header is written, so that no reader combines a new header with an old
        // lease.
        file.write_all_at(&0_u64.to_ne_bytes(), offset(DEADLINE_AT))?;
        if promised_before.is_none() {
            // It may be a time of another boot.
            file.write_all_at(&0_u64.to_ne_bytes(), offset(LEASED_AT))?;
        }
        file.write_all_at(&header(node)?, 0)?;
        file.set_len(offset(PAGE_BYTES))?;
        let page = Page::new(&file, ProtFlags::READ | ProtFlags::WRITE)?;
        let _boot_id_remains = write_lock(&file, libc::F_OFD_SETLK);
        Ok(Self { page, promised_before, _locked: file })
    }

    /// Until when promises of former daemons of this boot hold; `None` if the page does not tell.
    #[must_use]
    pub const fn promised_before(&self) -> Option<Instant> {
        self.promised_before
    }

    /// Stores until when promises of this node hold, for the next daemon. Must be called before
    /// such a promise is sent.
    pub fn publish_promise(&self, until: Instant) {
        // Zero would mean that it is unknown.
        self.page.word(PROMISED_AT).store(until.as_nanos().max(1), Ordering::Release);
    }

    /// Publishes the tenure. Must be called before a deadline that belongs to it is published.
    pub fn publish_tenure(&self, tenure: Option<u64>) {
        self.page.word(TENURE_AT).store(tenure.unwrap_or(0), Ordering::Release);
    }

    /// The published value.
    #[must_use]
    pub fn deadline(&self) -> Option<Instant> {
        deadline_in(&self.page)
    }

    /// Publishes the time until which this node has quorum; `None` if it has none.
    pub fn publish(&self, deadline: Option<Instant>) {
        let (now, nanos) = (clock::now().as_nanos(), deadline.map_or(0, Instant::as_nanos));
        if now < nanos {
            self.page.word(LEASED_AT).store(now, Ordering::Release);
        }
        self.page.word(DEADLINE_AT).store(nanos, Ordering::Release);
    }
}

impl Drop for LeaseWriter {
    fn drop(&mut self) {
        self.publish(None);
    }
}

/// The lease of a running daemon, which another process of it ends when the daemon cannot.
#[derive(Debug)]
pub struct LeaseEnder {
    page: Page,
    file: File,
    /// Identifies the daemon.
    head: [u8; HEADER_BYTES],
}

impl LeaseEnder {
    /// For the daemon that runs in `run_dir`.
    ///
    /// # Errors
    /// Fails when the file cannot be read or mapped.
    pub fn open(run_dir: &Path) -> io::Result<Self> {
        let file = OpenOptions::new().read(true).write(true).open(run_dir.join(LEASE_FILE))?;
        let mut head = [0; HEADER_BYTES];
        file.read_exact_at(&mut head, 0)?;
        let page = Page::new(&file, ProtFlags::READ | ProtFlags::WRITE)?;
        Ok(Self { page, file, head })
    }

    /// Ends the lease after the daemon has ended. That of the next daemon stays.
    ///
    /// # Errors
    /// Fails when the file cannot be read. The lease may go on then.
    pub fn end(&self) -> io::Result<()> {
        let word = self.page.word(DEADLINE_AT);
        // The next daemon clears the deadline, and then writes the header. So a deadline that was
        // read before the old header is that of the old daemon. It never returns.
        let deadline = word.load(Ordering::Acquire);
        let mut head = [0; HEADER_BYTES];
        self.file.read_exact_at(&mut head, 0)?;
        if head == self.head {
            let _changed = word.compare_exchange(deadline, 0, Ordering::AcqRel, Ordering::Relaxed);
        }
        Ok(())
    }
}

/// A client's side: reads the lease.
#[derive(Debug)]
pub struct LeaseReader(Page);

impl LeaseReader {
    /// Maps the page of the daemon that runs, or ran, in `run_dir`.
    ///
    /// # Errors
    /// Fails when there is no page, when the file is not a page, or when it was written before the
    /// machine booted.
    pub fn open(run_dir: &Path) -> Result<Self, LeaseError> {
        let path = run_dir.join(LEASE_FILE);
        let io = |source| LeaseError::Io { path: path.clone(), source };
        let file = regular_file::open(&path).map_err(io)?;
        let mut head = [0; HEADER_BYTES];
        let long_enough = file.metadata().map_err(io)?.len() >= offset(PAGE_BYTES);
        if !long_enough || file.read_exact_at(&mut head, 0).is_err() || !is_ours(&head) {
            return Err(LeaseError::Foreign { path });
        }
        if !has_writer(&file) && head.get(BOOT_ID_AT..) != Some(boot_id().map_err(io)?.as_slice()) {
            return Err(LeaseError::OtherBoot { path });
        }
        Page::new(&file, ProtFlags::READ).map(Self).map_err(io)
    }

    /// The time until which the node has quorum, on the boot-time clock; `None` if it has none.
    #[must_use]
    pub fn deadline(&self) -> Option<Instant> {
        deadline_in(&self.0)
    }

    /// The same, if the node has had quorum without a break since it granted a lock with this
    /// tenure.
    #[must_use]
    pub fn deadline_of(&self, tenure: u64) -> Option<Instant> {
        // The daemon writes them in the other order, so the deadline is not of a later tenure.
        self.deadline().filter(|_| self.0.word(TENURE_AT).load(Ordering::Relaxed) == tenure)
    }

    /// Since when the node has had quorum without a break, which is its tenure; `None` without.
    #[must_use]
    pub fn quorate_since(&self) -> Option<Instant> {
        let since = || Instant::from_nanos(self.0.word(TENURE_AT).load(Ordering::Relaxed));
        self.is_quorate().then(since)
    }

    /// A moment within the last lease, however short that was; [`Instant::ZERO`] without one.
    #[must_use]
    pub fn leased_at(&self) -> Instant {
        Instant::from_nanos(self.0.word(LEASED_AT).load(Ordering::Relaxed))
    }

    /// Returns whether the node has quorum now, according to this process's clock.
    #[must_use]
    pub fn is_quorate(&self) -> bool {
        // The lease is read before the clock: a stall between the two can only turn "yes" into
        // "no".
        self.deadline().is_some_and(|deadline| clock::now() < deadline)
    }
}

/// Whether a daemon has the page. A client cannot pretend that, because it may not write the file.
fn has_writer(file: &File) -> bool {
    write_lock(file, libc::F_OFD_GETLK).is_ok_and(|found| found == libc::F_WRLCK)
}

/// Takes or tests a write lock on the whole file. A test returns the type of the lock in its way.
fn write_lock(file: &File, operation: libc::c_int) -> io::Result<libc::c_int> {
    // SAFETY: needed because the fields differ between systems. All of them may be zero.
    let mut lock: libc::flock = unsafe { mem::zeroed() };
    lock.l_type = libc::F_WRLCK.try_into().map_err(io::Error::other)?;
    // SAFETY: needed because safe wrappers have only the locks that any close(2) of the file
    // releases. The pointer is valid during the call.
    let result = unsafe { libc::fcntl(file.as_raw_fd(), operation, &raw mut lock) };
    if result == 0 { Ok(lock.l_type.into()) } else { Err(io::Error::last_os_error()) }
}

/// The promises in the page of a former daemon, if it ran in this boot.
fn promised_before(file: &File) -> io::Result<Option<Instant>> {
    let mut head = [0; HEADER_BYTES];
    let mut word = [0; 8];
    let is_readable = file.read_exact_at(&mut head, 0).is_ok()
        && file.read_exact_at(&mut word, offset(PROMISED_AT)).is_ok();
    let is_known =
        is_readable && is_ours(&head) && head.get(BOOT_ID_AT..) == Some(boot_id()?.as_slice());
    let nanos = Some(u64::from_ne_bytes(word)).filter(|nanos| is_known && *nanos != 0);
    Ok(nanos.map(Instant::from_nanos))
}

fn header(node: NodeId) -> io::Result<Vec<u8>> {
    let mut head = Vec::with_capacity(HEADER_BYTES);
    head.extend_from_slice(MAGIC);
    head.extend_from_slice(&VERSION.to_ne_bytes());
    head.extend_from_slice(&std::process::id().to_ne_bytes());
    head.extend_from_slice(&clock::now().as_nanos().to_ne_bytes());
    head.extend_from_slice(&node.get().to_ne_bytes());
    head.resize(BOOT_ID_AT, 0);
    head.extend_from_slice(&boot_id()?);
    Ok(head)
}

fn is_ours(head: &[u8; HEADER_BYTES]) -> bool {
    head.starts_with(MAGIC) && head.get(8..12) == Some(VERSION.to_ne_bytes().as_slice())
}

/// The boot id of the machine.
fn boot_id() -> io::Result<[u8; BOOT_ID_BYTES]> {
    let id = clock::boot_id()?;
    id.as_bytes().try_into().map_err(|_| io::Error::from(io::ErrorKind::InvalidData))
}

/// An offset in the page in the type that the file functions need.
fn offset(at: usize) -> u64 {
    u64::try_from(at).unwrap_or(u64::MAX)
}

/// Processes that may shorten the file are trusted: the run directory belongs to the daemon's user.
type Page = Mapping<PAGE_BYTES>;

fn deadline_in(page: &Page) -> Option<Instant> {
    match page.word(DEADLINE_AT).load(Ordering::Acquire) {
        0 => None,
        nanos => Some(Instant::from_nanos(nanos)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;

    fn node() -> NodeId {
        NodeId::new(7).unwrap()
    }

    #[test]
    fn a_reader_sees_the_deadline_and_is_quorate_before_it_only() {
        let dir = tempfile::tempdir().unwrap();
        let writer = LeaseWriter::create(dir.path(), node()).unwrap();
        let reader = LeaseReader::open(dir.path()).unwrap();
        assert!(!reader.is_quorate());
        let soon = clock::now() + Duration::from_millis(30);
        writer.publish(Some(soon));
        assert_eq!(reader.deadline(), Some(soon));
        writer.publish(Some(clock::now() + Duration::from_secs(60)));
        assert!(reader.is_quorate());
        writer.publish(Some(clock::now()));
        assert!(!reader.is_quorate());
    }

    #[test]
    fn a_mapping_stays_good_over_a_restart_and_is_cleared_by_it() {
        let dir = tempfile::tempdir().unwrap();
        let far = Some(clock::now() + Duration::from_secs(60));
        let first = LeaseWriter::create(dir.path(), node()).unwrap();
        let reader = LeaseReader::open(dir.path()).unwrap();
        first.publish(far);
        mem::forget(first); // As kill -9 does: nothing is cleared.
        assert!(reader.is_quorate());
        let second = LeaseWriter::create(dir.path(), node()).unwrap();
        assert!(!reader.is_quorate());
        second.publish(far);
        assert!(reader.is_quorate());
        drop(second);
        assert!(!reader.is_quorate());
    }

    ///
    #[test]
    fn only_the_lease_of_the_daemon_that_ended_is_ended() {
        let dir = tempfile::tempdir().unwrap();
        let far = Some(clock::now() + Duration::from_secs(60));
        let first = LeaseWriter::create(dir.path(), node()).unwrap();
        let ender = LeaseEnder::open(dir.path()).unwrap();
        first.publish(far);
        mem::forget(first);
        ender.end().unwrap();
        assert_eq!(LeaseReader::open(dir.path()).unwrap().deadline(), None);
        let second = LeaseWriter::create(dir.path(), node()).unwrap();
        second.publish(far);
        ender.end().unwrap();
        assert_eq!(second.deadline(), far);
    }

    ///
    #[test]
    fn the_next_daemon_knows_the_promises_of_the_last_one() {
        let dir = tempfile::tempdir().unwrap();
        let first = LeaseWriter::create(dir.path(), node()).unwrap();
        assert_eq!(first.promised_before(), None);
        first.publish_promise(Instant::from_nanos(77));
        mem::forget(first);
        let second = LeaseWriter::create(dir.path(), node()).unwrap();
        assert_eq!(second.promised_before(), Some(Instant::from_nanos(77)));
        let file = OpenOptions::new().write(true).open(dir.path().join(LEASE_FILE)).unwrap();
        file.write_all_at(b"00000000", offset(BOOT_ID_AT)).unwrap();
        let after_boot = LeaseWriter::create(dir.path(), node()).unwrap();
        assert_eq!(after_boot.promised_before(), None);
    }

    #[test]
    fn garbage_and_pages_of_another_boot_are_refused() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join(LEASE_FILE);
        assert!(matches!(LeaseReader::open(dir.path()), Err(LeaseError::Io { .. })));
        std::fs::write(&path, b"CMANLEAS").unwrap();
        assert!(matches!(LeaseReader::open(dir.path()), Err(LeaseError::Foreign { .. })));
        std::fs::write(&path, [7; PAGE_BYTES]).unwrap();
        assert!(matches!(LeaseReader::open(dir.path()), Err(LeaseError::Foreign { .. })));
        drop(LeaseWriter::create(dir.path(), node()).unwrap());
        let file = OpenOptions::new().write(true).open(&path).unwrap();
        file.write_all_at(b"00000000", offset(BOOT_ID_AT)).unwrap();
        assert!(matches!(LeaseReader::open(dir.path()), Err(LeaseError::OtherBoot { .. })));
    }
}
