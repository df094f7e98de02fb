//! The command `cman-services fence-peer`, and the keeper's end of the socket that it uses (DR-07).
//!
//! DRBD runs this command as its *fence-peer handler* before it works without its peer, and
//! suspends all writes until the command exits. The command decides nothing. It sends one line of
//! JSON to the running *keeper*, the process that runs this node's services, and waits for one byte
//! that says yes or no.

use super::Resource;
use crate::{
    files::{self, remove_file},
    inbox::{Message, Outbox},
    log,
};
use cman_client::ipc::paths::{ADMIN_SOCKET, DRBD_SOCKET};
use cman_io::waker::Waker;
use serde::{Deserialize, Serialize};
use std::{
    env,
    fs::{self, Permissions},
    io::{self, BufRead, BufReader, Read, Write},
    os::unix::{
        fs::PermissionsExt,
        net::{UnixListener, UnixStream},
    },
    path::Path,
    process::ExitCode,
    thread,
    time::Duration,
};

/// The exit status by which a handler tells DRBD that the peer will not be promoted. The statuses
/// 3, 5 and 7 would let writes continue too, so no failure may end with one of those.
const PEER_IS_OUTDATED: u8 = 4;

/// The keeper sets this variable to test the handler. The handler then only checks that it would
/// find the keeper, and exits with [`TRIAL_PASSED`]. The kernel never sets the variable, and would
/// treat that status as a refusal.
pub(super) const TRIAL_VARIABLE: &str = "CMAN_HANDLER_TRIAL";
pub(super) const TRIAL_PASSED: u8 = 9;

const YES: u8 = b'y';
const NO: u8 = b'n';
const CALL_BYTES_MAX: u64 = 1024;
/// A caller sends its line right after it has connected.
const CALL_TIMEOUT: Duration = Duration::from_secs(5);
/// How often the handler tries to read whether the resource is primary.
const READ_ATTEMPTS: u32 = 50;
/// The pause after a failure to read the role, to reach the keeper, or to accept a caller.
const RETRY_PAUSE: Duration = Duration::from_millis(100);

/// A question to the keeper about a resource.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Call {
    /// May DRBD go on without its peer?
    PeerLost { resource: String, is_primary: bool },
    /// May a disk be promoted that DRBD knows to be out of date?
    MayForce { resource: String },
}

impl Call {
    pub(crate) fn resource(&self) -> &str {
        let (Self::PeerLost { resource, .. } | Self::MayForce { resource }) = self;
        resource
    }
}

/// A process that is waiting for the keeper's answer.
#[derive(Debug)]
pub(crate) struct Caller(UnixStream);

impl Caller {
    /// One byte always fits into the socket, so this never blocks.
    pub(crate) fn answer(mut self, is_allowed: bool) {
        let _has_ended = self.0.write_all(&[if is_allowed { YES } else { NO }]);
    }
}

/// Runs the handler. It prints nothing, because the kernel starts it without usable streams.
pub(crate) fn fence_peer(run_dir: &Path, resource: &str) -> ExitCode {
    if env::var_os(TRIAL_VARIABLE).is_some() {
        return answer_trial(run_dir);
    }

    // An unknown role counts as secondary, and the keeper may refuse a secondary. If it were really
    // a primary, its writes would then stay suspended. So the role is read with retries.
    let read_role = |_| {
        let cancel = &Waker::new().ok()?;
        let role = Resource { name: resource, cancel }.is_primary();
        role.inspect_err(|_| thread::sleep(RETRY_PAUSE)).ok()
    };
    let is_primary = (0..READ_ATTEMPTS).find_map(read_role).unwrap_or(false);

    let call = Call::PeerLost { resource: resource.to_owned(), is_primary };
    loop {
        match ask_keeper(run_dir, &call) {
            Ok(true) => return ExitCode::from(PEER_IS_OUTDATED),
            // The keeper has died. DRBD calls a primary's handler only once, so giving up would
            // leave the writes suspended, and the next keeper could not even unmount the file
            // system. So wait for that keeper, and ask it.
            Err(_) if is_primary => thread::sleep(RETRY_PAUSE),
            Ok(false) | Err(_) => return ExitCode::FAILURE,
        }
    }
}

/// Passes the keeper's test if cman is running in `run_dir`. Either of two sockets proves that: the
/// keeper's socket does not exist before a service uses DRBD, and the daemon's socket is missing
/// while the daemon restarts.
fn answer_trial(run_dir: &Path) -> ExitCode {
    if [DRBD_SOCKET, ADMIN_SOCKET].iter().any(|socket| run_dir.join(socket).exists()) {
        return ExitCode::from(TRIAL_PASSED);
    }
    log(&format!("cman is not running in {}; correct --run-dir", run_dir.display()));
    ExitCode::FAILURE
}

/// Waits for the keeper's answer, however long that takes. Fails if there is no keeper, or it dies.
pub(crate) fn ask_keeper(run_dir: &Path, call: &Call) -> io::Result<bool> {
    let mut keeper = UnixStream::connect(run_dir.join(DRBD_SOCKET))?;
    writeln!(keeper, "{}", serde_json::to_string(call)?)?;
    let mut answer = [NO];
    keeper.read_exact(&mut answer)?;
    Ok(answer == [YES])
}

/// Starts the thread that passes calls to the main thread, as [`Message::DrbdCall`].
pub(crate) fn listen(run_dir: &Path, outbox: Outbox) -> io::Result<()> {
    let path = run_dir.join(DRBD_SOCKET);
    remove_file(&path)?;
    let listener = UnixListener::bind(&path).map_err(files::at(&path))?;
    fs::set_permissions(&path, Permissions::from_mode(0o600))?;

    let serve = move || {
        for stream in listener.incoming() {
            match stream.and_then(read_call) {
                Ok((call, caller)) => outbox.send(Message::DrbdCall { call, caller }),
                Err(_) => thread::sleep(RETRY_PAUSE),
            }
        }
    };
    thread::Builder::new().spawn(serve).map(drop)
}

fn read_call(stream: UnixStream) -> io::Result<(Call, Caller)> {
    stream.set_read_timeout(Some(CALL_TIMEOUT))?;
    let mut line = String::new();
    BufReader::new((&stream).take(CALL_BYTES_MAX)).read_line(&mut line)?;
    Ok((serde_json::from_str(&line)?, Caller(stream)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use rustix::event::{PollFd, PollFlags, poll};

    /// A missing keeper, a refusal and a closed connection never count as a yes (DR-07).
    #[test]
    fn only_an_explicit_yes_of_the_keeper_allows_anything() {
        let directory = tempfile::tempdir().unwrap();
        let ask = || ask_keeper(directory.path(), &Call::MayForce { resource: "r0".to_owned() });
        assert!(ask().is_err(), "there is no keeper");

        let outbox = Outbox::new().unwrap();
        listen(directory.path(), outbox.clone()).unwrap();
        // With `None`, the keeper closes the connection without an answer.
        for answer in [Some(true), Some(false), None] {
            thread::scope(|scope| {
                let asking = scope.spawn(ask);
                poll(&mut [PollFd::new(&outbox.waker, PollFlags::IN)], None).unwrap();
                outbox.waker.clear();
                let Some(Message::DrbdCall { call, caller }) = outbox.take() else {
                    panic!("the call has not arrived");
                };
                assert_eq!(call.resource(), "r0");

                match answer {
                    Some(is_allowed) => caller.answer(is_allowed),
                    None => drop(caller),
                }
                assert_eq!(asking.join().unwrap().ok(), answer);
            });
        }
    }
}
