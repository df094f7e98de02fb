//! Tells whether this node has quorum, without asking the daemon.
//!
//! Quorum is a *lease*: it expires unless a majority of the cluster keeps renewing it. The daemon
//! writes the time of expiry into a page of shared memory, which clients compare with the clock.

use crate::error::Error;
use cman_io::lease_page::LeaseReader;
use std::path::{Path, PathBuf};

/// The quorum lease that the daemon publishes. A stalled or dead daemon cannot claim quorum, and a
/// check costs no more than reading the clock.
#[derive(Debug)]
pub struct Lease {
    run_dir: PathBuf,
    page: LeaseReader,
}

impl Lease {
    /// Maps the page in `run_dir`.
    ///
    /// # Errors
    /// Fails when there is no page: no daemon has run there since the machine booted.
    pub fn open(run_dir: &Path) -> Result<Self, Error> {
        Ok(Self { run_dir: run_dir.to_owned(), page: LeaseReader::open(run_dir)? })
    }

    /// Returns whether this node has quorum at this moment.
    #[must_use]
    pub fn is_quorate(&mut self) -> bool {
        self.page.is_quorate() || self.reopen_and_check_quorum()
    }

    /// If the run directory was removed and recreated, the old page never shows quorum again. So
    /// before the answer is "no", look for a new page.
    fn reopen_and_check_quorum(&mut self) -> bool {
        let Ok(page) = LeaseReader::open(&self.run_dir) else { return false };
        self.page = page;
        self.page.is_quorate()
    }
}
