//! Runs the tool with a run directory and a fake daemon.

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

/// A machine with a run directory and an optional daemon.
pub(crate) struct Machine {
    pub(crate) dir: TempDir,
    daemon: Option<FakeDaemon>,
}

impl Machine {
    /// Without a daemon.
    pub(crate) fn new() -> Self {
        Self { dir: tempfile::tempdir().unwrap(), daemon: None }
    }

    /// With a daemon that answers by `answer`.
    pub(crate) fn with_daemon(
        answer: impl Fn(Request) -> Vec<Message> + Send + Sync + 'static,
    ) -> Self {
        let mut machine = Self::new();
        machine.start_daemon(answer);
        machine
    }

    pub(crate) fn start_daemon(
        &mut self,
        answer: impl Fn(Request) -> Vec<Message> + Send + Sync + 'static,
    ) {
        self.daemon = Some(FakeDaemon::start(self.dir.path(), answer).unwrap());
    }

    /// Uses up all places for readers: further clients are refused.
    pub(crate) fn fill(&self) {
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

    /// A command line for this machine, split at blanks.
    pub(crate) fn command(&self, line: &str) -> Command {
        self.command_of(Path::new(env!("CARGO_BIN_EXE_cman_tool")), line)
    }

    /// The same for a copy of the tool.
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

/// A running process with the name of the daemon, whose number is in the lock file.
pub(crate) struct Process(Child);

impl Process {
    pub(crate) fn start(machine: &Machine) -> Self {
        let program = file(machine, "cmand");
        // Another test may have the copy open for writing, and then it cannot be executed.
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

/// Compares a text with the stored one.
#[track_caller]
pub(crate) fn assert_text(name: &str, text: &str) {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/texts").join(name);
    if std::env::var_os("REWRITE").is_some() {
        fs::write(&path, text).unwrap();
    }
    let kept = fs::read_to_string(&path)
        .unwrap_or_else(|error| panic!("{}: {error}; REWRITE=1 makes it", path.display()));
    assert_eq!(text, kept, "differs from {}; REWRITE=1 writes it anew", path.display());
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
    pub(crate) fn note(&self, request: &Request) {
        self.0.lock().unwrap().push(request.clone());
    }

    pub(crate) fn all(&self) -> Vec<Request> {
        self.0.lock().unwrap().clone()
    }

    pub(crate) fn count(&self, request: &Request) -> usize {
        self.all().iter().filter(|requests| *requests == request).count()
    }
}

/// The path of a file of this machine.
pub(crate) fn file(machine: &Machine, name: &str) -> PathBuf {
    machine.dir.path().join(name)
}

/// Both ends of a terminal.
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

/// Standard error on a terminal, without its control sequences.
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
    let text = String::from_utf8_lossy(&shown).into_owned();
    let mut parts = text.split('\u{1b}');
    let first = parts.next().unwrap_or_default().to_owned();
    let after = |part: &str| {
        part.split_once(|c: char| c.is_ascii_alphabetic()).map(|(_, rest)| rest.to_owned())
    };
    first + &parts.filter_map(after).collect::<String>()
}
