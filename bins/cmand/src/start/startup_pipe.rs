//! The pipe through which the original `cman_tool`, in its version of 2009, learns whether the
//! daemon that it has launched could start. The tool passes the number of a descriptor in the
//! environment, and reads one line from the pipe.

use std::{
    env,
    fs::{File, Metadata},
    io::Write,
    os::unix::fs::FileTypeExt,
    path::Path,
};

/// The variable with the number of the descriptor.
pub(crate) const VARIABLE: &str = "CMAN_PIPE";

/// This variable reveals that the caller is the `cman_tool` of 2007. That version treats any line
/// as the reason of a failure, so it must not be told of a success. It detects success by
/// connecting to the daemon's sockets every second.
const FAILURES_ONLY: &str = "OPENAIS_DEFAULT_CONFIG_IFACE";

/// The writing end of the pipe. It is `None` if no program waits, or the result has been sent.
#[derive(Debug)]
pub(crate) struct StartupPipe(Option<File>);

impl StartupPipe {
    /// Opens the pipe that this process inherited. Must be called before any other file is opened,
    /// which could reuse the number of a descriptor that was not inherited.
    pub(crate) fn inherited() -> Self {
        let number = env::var(VARIABLE).ok().and_then(|number| number.parse::<u32>().ok());
        Self(number.and_then(Self::open))
    }

    /// Opens the pipe anew through `/proc`, so that dropping the file does not close the inherited
    /// descriptor, which this code does not own.
    fn open(number: u32) -> Option<File> {
        let path = Path::new("/proc/self/fd").join(number.to_string());
        let is_pipe = |metadata: Metadata| metadata.file_type().is_fifo();
        if !path.metadata().is_ok_and(is_pipe) {
            return None;
        }
        File::options().write(true).open(path).ok()
    }

    /// Reports that the daemon accepts clients.
    pub(crate) fn succeeded(&mut self, pid: u32) {
        if env::var_os(FAILURES_ONLY).is_none() {
            self.write_line(&format!("SUCCESS: {pid}\n"));
        }
        self.0 = None;
    }

    /// Reports why the start failed. It has no effect after [`Self::succeeded`].
    pub(crate) fn failed(&mut self, why: &str) {
        self.write_line(&format!("{why}\n"));
    }

    fn write_line(&mut self, line: &str) {
        if let Some(mut file) = self.0.take() {
            // The reader may have ended.
            let _gone = file.write_all(line.as_bytes());
        }
    }
}
