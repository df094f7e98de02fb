//! The page of shared memory in which the daemon tells its clients until when the node has quorum.
//!
//! Quorum is a *lease*: it ends at a deadline unless a majority renews it. If the daemon hangs, its
//! clients must still notice that end. So they do not ask the daemon, but compare their own clock
//! with the deadline in this page.
//!
//! The page also has two related values. The *tenure* identifies one uninterrupted stretch of
//! quorum, so that the holder of a lock can detect a break that it has slept through. The
//! *promises* are what this node has contributed to the leases of other nodes. A daemon that
//! restarts has to wait until they have expired, and learns that time here.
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
//! | 144 | 8 | when an unexpired lease was last published, in the same form; it outlives the daemon |
//! | 152 | 8 | the tenure: another number after each break of quorum (LK-03); 0 for none |
//!
//! The next daemon uses the same file and it is never removed, so a client's mapping stays valid
//! after a restart. While no daemon runs, the page shows an expired lease.
//!
//! The boot id alone cannot always show that a page is current. A container manager mounts its own
//! id over that of the kernel, and a process with a new `/proc` does not see that mount. So the
//! daemon also keeps a write lock on the file. No lock survives a reboot, so a locked page is valid
//! with any boot id.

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
/// The words that change begin here, in another cache line than the header.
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

        // The deadline is cleared before the header is written, so that no reader combines a new
        // header with an old lease.
        file.write_all_at(&0_u64.to_ne_bytes(), offset(DEADLINE_AT))?;
        if promised_before.is_none() {
            // The old page may come from another boot, whose times mean nothing now.
            file.write_all_at(&0_u64.to_ne_bytes(), offset(LEASED_AT))?;
        }
        file.write_all_at(&header(node)?, 0)?;
        file.set_len(offset(PAGE_BYTES))?;

        let page = Page::new(&file, ProtFlags::READ | ProtFlags::WRITE)?;
        // If the lock cannot be taken, readers still have the boot id.
        let _is_optional = write_lock(&file, libc::F_OFD_SETLK);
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

    /// The deadline that was published last.
    #[must_use]
    pub fn deadline(&self) -> Option<Instant> {
        deadline_in(&self.page)
    }

    /// Publishes the time until which this node has quorum; `None` if it has none.
    pub fn publish(&self, deadline: Option<Instant>) {
        let now = clock::now().as_nanos();
        let nanos = deadline.map_or(0, Instant::as_nanos);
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

/// Lets the companion process of a daemon end the lease after the daemon has crashed.
#[derive(Debug)]
pub struct LeaseEnder {
    page: Page,
    file: File,
    /// The header as it was while that daemon ran. The next daemon writes a different one.
    head: [u8; HEADER_BYTES],
}

impl LeaseEnder {
    /// Opens the page of the daemon that runs in `run_dir` now.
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

    /// Ends the lease after the daemon has ended. If a new daemon has started in the meantime, its
    /// lease is left alone.
    ///
    /// # Errors
    /// Fails when the file cannot be read. The lease may go on then.
    pub fn end(&self) -> io::Result<()> {
        let word = self.page.word(DEADLINE_AT);
        // A new daemon writes its header before it publishes a deadline. So if the header is still
        // the old one after the deadline was read, that deadline is the old daemon's. A new daemon
        // never publishes the same value, so the exchange below cannot clear its lease.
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

    /// Like [`Self::deadline`], but `None` if the node has lost quorum at any time since it granted
    /// a lock in this tenure.
    #[must_use]
    pub fn deadline_of(&self, tenure: u64) -> Option<Instant> {
        // The daemon writes the tenure before the deadline, and they are read in the opposite
        // order. So the deadline cannot belong to a later tenure than the one that is compared.
        let deadline = self.deadline()?;
        let current_tenure = self.0.word(TENURE_AT).load(Ordering::Relaxed);
        (current_tenure == tenure).then_some(deadline)
    }

    /// Since when the node has had quorum without a break, or `None` if it has no quorum. This time
    /// is also the number of the tenure.
    #[must_use]
    pub fn quorate_since(&self) -> Option<Instant> {
        let since = || Instant::from_nanos(self.0.word(TENURE_AT).load(Ordering::Relaxed));
        self.is_quorate().then(since)
    }

    /// A moment within the latest lease, so that a client that polls cannot miss a short one. It is
    /// [`Instant::ZERO`] if there has been none.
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

/// Whether a daemon holds the write lock of the page. A client cannot fake that lock, because it
/// may not open the file for writing.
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

/// Reads until when the promises of the previous daemon hold, if it ran in this boot.
fn promised_before(file: &File) -> io::Result<Option<Instant>> {
    let mut head = [0; HEADER_BYTES];
    let mut word = [0; 8];
    let is_readable = file.read_exact_at(&mut head, 0).is_ok()
        && file.read_exact_at(&mut word, offset(PROMISED_AT)).is_ok();
    let is_known =
        is_readable && is_ours(&head) && head.get(BOOT_ID_AT..) == Some(boot_id()?.as_slice());
    let nanos = u64::from_ne_bytes(word);
    Ok((is_known && nanos != 0).then_some(Instant::from_nanos(nanos)))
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

/// Shortening a mapped file would crash its readers. Only the daemon's user can do that, because
/// the run directory belongs to that user.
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
    fn a_mapping_survives_a_restart_of_the_daemon_which_clears_the_lease() {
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
    fn the_ender_clears_the_lease_of_a_crashed_daemon_but_not_that_of_its_successor() {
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

        // Another boot id simulates a reboot.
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
