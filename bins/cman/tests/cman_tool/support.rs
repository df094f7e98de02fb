//! Runs `cman_tool` in a temporary directory, with or without a fake daemon. The tests of `cman`
//! use this file too.

use cman_client::{
    fake_daemon::FakeDaemon,
    ipc::{ErrorCode, ErrorReply, Message, Reply, Request, encode},
};
use rustix::{
    pty::{OpenptFlags, grantpt, openpt, ptsname, unlockpt},
    termios::{Winsize, tcsetwinsize},
};
use std::{
    fs::{self, File},
    io::{Read, Write},
    net::Shutdown,
    os::unix::{fs::symlink, net::UnixListener, process::CommandExt},
    path::{Path, PathBuf},
    process::{Child, Command, Output, Stdio},
    sync::{Arc, Mutex},
    thread,
};
use tempfile::TempDir;

/// Stands for one machine. Its directory is both the working directory of the tool and the *run
/// directory*, in which the tool looks for the sockets of the daemon.
pub(crate) struct Machine {
    pub(crate) dir: TempDir,
    daemon: Option<FakeDaemon>,
}

impl Machine {
    /// Creates a machine without a daemon.
    pub(crate) fn new() -> Self {
        Self { dir: tempfile::tempdir().unwrap(), daemon: None }
    }

    /// Creates a machine with a fake daemon, which passes each request to `answer`.
    pub(crate) fn with_daemon(
        answer: impl Fn(Request) -> Vec<Message> + Send + Sync + 'static,
    ) -> Self {
        let mut machine = Self::new();
        machine.start_daemon(answer);
        machine
    }

    /// Like [`Self::with_daemon`], but also returns a log of all requests.
    pub(crate) fn with_logging_daemon(
        answer: impl Fn(Request) -> Vec<Message> + Send + Sync + 'static,
    ) -> (Self, RequestLog) {
        let requests = RequestLog::default();
        let log = requests.clone();
        let machine = Self::with_daemon(move |request| {
            log.record(&request);
            answer(request)
        });
        (machine, requests)
    }

    pub(crate) fn start_daemon(
        &mut self,
        answer: impl Fn(Request) -> Vec<Message> + Send + Sync + 'static,
    ) {
        self.daemon = Some(FakeDaemon::start(self.dir.path(), answer).unwrap());
    }

    /// Makes the public socket refuse every client, as if the daemon had reached its limit of
    /// connections. The admin socket keeps working.
    pub(crate) fn fill_public_socket(&self) {
        let socket = file(self, "cman.sock");
        fs::remove_file(&socket).unwrap();
        let listener = UnixListener::bind(&socket).unwrap();
        thread::spawn(move || {
            for mut client in listener.incoming().flatten() {
                let refusal = refusal(ErrorCode::Busy, "too many clients", "end some of them");
                let bytes = refusal.iter().flat_map(|message| encode(message).unwrap());
                // A client that has read enough may have gone.
                let _sent = client.write_all(&bytes.collect::<Vec<_>>());
                let _gone = client.shutdown(Shutdown::Write);
                // Closing a socket with unread data would discard the reply.
                let _hello = client.read_to_end(&mut Vec::new());
            }
        });
    }

    /// Prepares `cman_tool` with the arguments in `line`, which is split at spaces.
    pub(crate) fn command(&self, line: &str) -> Command {
        self.command_of(Path::new(env!("CARGO_BIN_EXE_cman_tool")), line)
    }

    /// Like [`Self::command`], but for the program at `tool`.
    pub(crate) fn command_of(&self, tool: &Path, line: &str) -> Command {
        let mut command = Command::new(tool);
        command
            .args(line.split_whitespace())
            .env_clear()
            .env("TZ", "UTC")
            .env("CMAN_RUN_DIR", self.dir.path())
            .current_dir(self.dir.path())
            .stdin(Stdio::null());
        command
    }

    pub(crate) fn run(&self, line: &str) -> Ran {
        Ran::new(self.command(line).output().unwrap(), self.dir.path())
    }
}

/// A process that looks like a running daemon, but has no sockets. It is `sleep` under the name
/// `cmand`, and its process id is in the daemon's lock file.
pub(crate) struct Process(Child);

impl Process {
    pub(crate) fn start(machine: &Machine) -> Self {
        let program = file(machine, "cmand");
        // A copy instead of a link could fail to start with ETXTBSY, if another test forks while
        // the copy is being written.
        symlink("/bin/sleep", &program).unwrap();
        let process = Self(Command::new(&program).arg0("sleep").arg("600").spawn().unwrap());
        fs::write(file(machine, "cmand.lock"), format!("{}\n", process.pid())).unwrap();
        process
    }

    pub(crate) fn pid(&self) -> u32 {
        self.0.id()
    }

    pub(crate) fn end(&mut self) {
        self.0.kill().unwrap();
        self.0.wait().unwrap();
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        self.end();
    }
}

/// The exit code and output of the tool. The run directory is replaced by `RUN_DIR`.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Ran {
    pub(crate) code: Option<i32>,
    pub(crate) out: String,
    pub(crate) err: String,
}

impl Ran {
    pub(crate) fn new(output: Output, run_dir: &Path) -> Self {
        let run_dir = run_dir.to_str().unwrap();
        let text = |bytes| String::from_utf8(bytes).unwrap().replace(run_dir, "RUN_DIR");
        Self { code: output.status.code(), out: text(output.stdout), err: text(output.stderr) }
    }

    /// Standard output of a successful run without messages.
    #[track_caller]
    pub(crate) fn done(self) -> String {
        assert_eq!((self.code, self.err.as_str()), (Some(0), ""), "{}", self.out);
        self.out
    }

    /// Standard error of a run that ended with `code` and without output.
    #[track_caller]
    pub(crate) fn failed(self, code: i32) -> String {
        assert_eq!((self.code, self.out.as_str()), (Some(code), ""), "{}", self.err);
        self.err
    }

    pub(crate) fn json(&self) -> serde_json::Value {
        serde_json::from_str(&self.out).unwrap_or_else(|error| panic!("{error}: {}", self.out))
    }
}

/// Compares `text` with the file `name` in `tests/texts`. If `REWRITE` is set, writes that file
/// first.
#[track_caller]
pub(crate) fn assert_text(name: &str, text: &str) {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/texts").join(name);
    if std::env::var_os("REWRITE").is_some() {
        fs::write(&path, text).unwrap();
    }
    let expected = fs::read_to_string(&path)
        .unwrap_or_else(|error| panic!("{}: {error}; REWRITE=1 makes it", path.display()));
    assert_eq!(text, expected, "differs from {}; REWRITE=1 writes it anew", path.display());
}

pub(crate) fn reply(reply: Reply) -> Vec<Message> {
    vec![Message::Reply(reply)]
}

pub(crate) fn refusal(code: ErrorCode, text: &str, advice: &str) -> Vec<Message> {
    reply(Reply::Error(ErrorReply { code, text: text.into(), advice: advice.into() }))
}

/// Records the requests that a fake daemon receives.
#[derive(Clone, Default)]
pub(crate) struct RequestLog(Arc<Mutex<Vec<Request>>>);

impl RequestLog {
    pub(crate) fn record(&self, request: &Request) {
        self.0.lock().unwrap().push(request.clone());
    }

    pub(crate) fn all(&self) -> Vec<Request> {
        self.0.lock().unwrap().clone()
    }

    pub(crate) fn count(&self, request: &Request) -> usize {
        self.all().iter().filter(|logged| *logged == request).count()
    }
}

/// The path of a file of this machine.
pub(crate) fn file(machine: &Machine, name: &str) -> PathBuf {
    machine.dir.path().join(name)
}

/// Opens a pseudo-terminal, and returns its master and its slave.
pub(crate) fn terminal(columns: u16) -> (File, File) {
    let master = openpt(OpenptFlags::RDWR | OpenptFlags::NOCTTY).unwrap();
    grantpt(&master).unwrap();
    unlockpt(&master).unwrap();
    let name = ptsname(&master, Vec::new()).unwrap();
    let slave = File::options().read(true).write(true).open(name.to_str().unwrap()).unwrap();
    let size = Winsize { ws_row: 24, ws_col: columns, ws_xpixel: 0, ws_ypixel: 0 };
    tcsetwinsize(&slave, size).unwrap();
    (master.into(), slave)
}

/// Runs the tool with standard error on a terminal. Returns what it wrote there, without control
/// sequences.
pub(crate) fn stderr_on_terminal(machine: &Machine, line: &str, columns: u16) -> String {
    let (mut master, slave) = terminal(columns);
    let mut child = machine.command(line).env("TERM", "xterm").stderr(slave).spawn().unwrap();
    let mut shown = Vec::new();
    let mut bytes = [0; 4096];
    // Reading fails when the last writer has closed the terminal.
    while let Ok(len) = master.read(&mut bytes) {
        shown.extend_from_slice(&bytes[..len]);
    }
    child.wait().unwrap();

    // A control sequence begins with ESC, and ends with the first letter after it.
    let text = String::from_utf8_lossy(&shown).into_owned();
    let mut parts = text.split('\u{1b}');
    let first = parts.next().unwrap_or_default().to_owned();
    let after_sequence = |part: &str| {
        part.split_once(|c: char| c.is_ascii_alphabetic()).map(|(_, rest)| rest.to_owned())
    };
    first + &parts.filter_map(after_sequence).collect::<String>()
}
