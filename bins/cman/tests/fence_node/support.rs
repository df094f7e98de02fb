//! Runs `fence_node` in a temporary directory, with a configuration and with fake fence agents. All
//! agents are links to `tests/agent.sh`, which logs how it was called.

use cman_client::{
    fake_daemon::FakeDaemon,
    ipc::{ClassicRequest, Message, Reply, Request},
};
use std::{
    fs,
    io::Write,
    os::unix::fs::symlink,
    path::Path,
    process::{Command, Output, Stdio},
};
use tempfile::TempDir;

/// The names of the fake agent. By default `power` reboots a node, and `fabric` only switches it
/// off. `mute` has no metadata, so its actions are unknown.
const AGENTS: [&str; 3] = ["power", "fabric", "mute"];

/// A machine with agents, a configuration and an optional daemon.
pub(crate) struct Machine {
    pub(crate) dir: TempDir,
    daemon: Option<FakeDaemon>,
}

/// The exit status and the output of one run of the program.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Ran {
    pub(crate) code: Option<i32>,
    pub(crate) out: String,
    pub(crate) err: String,
}

impl Machine {
    /// Creates a configuration with the nodes `n1` (id 1), `n2` (id 2) and `2` (id 3). The name of
    /// the last one lets tests tell names from ids.
    ///
    /// `node` is the XML content of n2. `devices` has a line `NAME AGENT ATTRIBUTES` for each fence
    /// device. Every device gets the password `hush`.
    pub(crate) fn new(node: &str, devices: &str) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let script = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/agent.sh");
        for agent in AGENTS {
            symlink(&script, dir.path().join(agent)).unwrap();
        }

        let path = dir.path().display();
        let device = |line: &str| {
            let mut words = line.trim().splitn(3, ' ');
            let mut next = || words.next().unwrap_or_default();
            let name = next();
            let agent = next();
            let attributes = next();
            format!(
                "<fencedevice name=\"{name}\" agent=\"{path}/{agent}\" log=\"{path}/log\" \
                 passwd=\"hush\" {attributes}/>\n"
            )
        };
        let devices: String = devices.lines().map(device).collect();

        let text = format!(
            "<cluster name=\"a\" config_version=\"1\"><clusternodes>\n\
             <clusternode name=\"n1\" nodeid=\"1\"/>\n\
             <clusternode name=\"n2\" nodeid=\"2\">{node}</clusternode>\n\
             <clusternode name=\"2\" nodeid=\"3\"/>\n\
             </clusternodes><fencedevices>\n{devices}</fencedevices></cluster>\n"
        );
        fs::write(dir.path().join("cluster.conf"), text).unwrap();
        Self { dir, daemon: None }
    }

    /// Starts a fake daemon, which passes each request to `answer`.
    pub(crate) fn start_daemon(
        &mut self,
        answer: impl Fn(Request) -> Vec<Message> + Send + Sync + 'static,
    ) {
        // It does not report the state of fencing, so the tool coordinates with nobody.
        let answer = move |request| match request {
            Request::Classic(ClassicRequest::FenceState) => vec![Message::Reply(Reply::Done)],
            other => answer(other),
        };
        self.daemon = Some(FakeDaemon::start(self.dir.path(), answer).unwrap());
    }

    /// Prepares `fence_node` with the arguments in `line`, which is split at spaces.
    pub(crate) fn command(&self, line: &str) -> Command {
        let mut command = Command::new(env!("CARGO_BIN_EXE_fence_node"));
        command
            .args(line.split_whitespace())
            .env("CMAN_RUN_DIR", self.dir.path())
            .env("CMAN_CONFIG", self.dir.path().join("cluster.conf"))
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped());
        command
    }

    pub(crate) fn run(&self, line: &str) -> Ran {
        self.ran(self.command(line).output().unwrap())
    }

    /// Runs the program as a fence agent, which gets its options on standard input.
    pub(crate) fn run_as_agent(&self, options: &str) -> Ran {
        let mut child = self.command("").stdin(Stdio::piped()).spawn().unwrap();
        child.stdin.take().unwrap().write_all(options.as_bytes()).unwrap();
        self.ran(child.wait_with_output().unwrap())
    }

    /// Converts the output of a run, and replaces the directory of this machine with `DIR`. Checks
    /// that the output does not contain the password.
    pub(crate) fn ran(&self, output: Output) -> Ran {
        let dir = self.dir.path().to_str().unwrap();
        let text = |bytes| String::from_utf8(bytes).unwrap().replace(dir, "DIR");
        let ran =
            Ran { code: output.status.code(), out: text(output.stdout), err: text(output.stderr) };
        assert!(!ran.out.contains("hush") && !ran.err.contains("hush"), "{ran:?}");
        ran
    }

    /// Returns a line for each call of an agent: its name, the number of its arguments, the action
    /// (`usual` if none was given), and its options.
    pub(crate) fn agent_calls(&self) -> Vec<String> {
        let log = fs::read_to_string(self.dir.path().join("log")).unwrap_or_default();
        log.lines().map(str::to_owned).collect()
    }

    /// Returns only the name and the action for each call of an agent.
    pub(crate) fn actions(&self) -> Vec<String> {
        let short = |line: &String| {
            let words: Vec<&str> = line.split(' ').collect();
            format!("{} {}", words[0], words[2])
        };
        self.agent_calls().iter().map(short).collect()
    }
}

impl Ran {
    pub(crate) fn json(&self) -> serde_json::Value {
        serde_json::from_str(&self.out).unwrap_or_else(|error| panic!("{error}: {self:?}"))
    }

    /// Standard output of a successful run.
    #[track_caller]
    pub(crate) fn done(self) -> String {
        assert_eq!(self.code, Some(0), "{self:?}");
        self.out
    }

    /// Standard error of a run that failed, without output.
    #[track_caller]
    pub(crate) fn failed(self) -> String {
        assert_eq!((self.code, self.out.as_str()), (Some(1), ""), "{self:?}");
        self.err
    }
}
