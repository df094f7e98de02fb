//! Saves the IP addresses of the server with the witness's bucket, for use after a reboot.
//!
//! The witness is a log in that bucket, which gives one half of a cluster the deciding vote. After
//! a power cut, the name server may be a service of this very cluster. It cannot start without
//! quorum, and quorum may need the vote of the witness, whose server could then not be found
//! (CF-17).

use cman_client::ipc::paths::WITNESS_ADDRESSES;
use cman_io::{regular_file, replace_file};
use std::{
    fs,
    net::SocketAddr,
    path::{Path, PathBuf},
    time::Duration,
};

/// Large providers give different addresses in each answer, so the file is not written every time.
const WRITE_INTERVAL: Duration = Duration::from_secs(3600);
const FILE_BYTES_MAX: u64 = 64 << 10;
const FILE_MODE: u32 = 0o600;

fn path(state_dir: &Path, host: &str) -> PathBuf {
    state_dir.join(format!("{WITNESS_ADDRESSES}.{host}"))
}

/// The stored addresses of a host. The list is empty if there are none.
pub(super) fn read(state_dir: &Path, host: &str) -> Vec<SocketAddr> {
    let bytes = regular_file::read(&path(state_dir, host), FILE_BYTES_MAX).unwrap_or_default();
    let text = String::from_utf8_lossy(&bytes);
    text.lines().filter_map(|line| Some(SocketAddr::new(line.parse().ok()?, 0))).collect()
}

/// Stores the addresses of a host, unless the file has them already, or was written recently.
pub(super) fn update(state_dir: &Path, host: &str, addresses: &[SocketAddr]) {
    let path = path(state_dir, host);
    let age = fs::metadata(&path).ok().and_then(|file| file.modified().ok()?.elapsed().ok());
    if age.is_some_and(|age| age < WRITE_INTERVAL) || read(state_dir, host) == addresses {
        return;
    }

    let text: String = addresses.iter().map(|address| address.ip().to_string() + "\n").collect();
    // An error is ignored, because the cluster daemon already reports an unwritable state
    // directory.
    let _optional = replace_file::write(&path, text.as_bytes(), FILE_MODE);
}
