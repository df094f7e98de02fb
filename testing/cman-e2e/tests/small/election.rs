//! Tests the examples of `docs/manual/first-program.md`. The program `leader` leads while it holds
//! a lock. The program `election` is written in Rust, C and Python. Its copies join one process
//! group, in which the member with the lowest node id leads as long as it has quorum.

use crate::corosync::formed;
use anyhow::{Context, Result, ensure};
use cman_e2e::{
    c_programs::{self, Program, Watched},
    cluster::Cluster,
    command::system_command,
};
use std::{
    fs::{self, File},
    path::PathBuf,
    process::{Child, Command},
    time::Duration,
};

const PAGE: &str = include_str!("../../../../docs/manual/first-program.md");
const LEADER_IN_RUST: &str = include_str!("../../../../crates/cman-client/examples/leader.rs");
const LEADER_IN_PYTHON: &str = include_str!("../../../../capi/libcman/examples/leader.py");
const PYTHON: &str = include_str!("../../../../capi/libcorosync/examples/election.py");

/// How long the programs may take to react, on a busy machine.
const BOUND: Duration = Duration::from_secs(60);

/// How many messages of each program are compared.
const MESSAGES_MIN: usize = 3;

/// A running program, which is killed when this is dropped.
struct Candidate {
    child: Child,
    /// The name under which its messages are printed.
    name: String,
    output: PathBuf,
}

impl Candidate {
    fn start(cluster: &Cluster, node: usize, mut command: Command) -> Result<Self> {
        let output = cluster.lab().directory().join(format!("election{node}.out"));
        let file = File::create(&output)?;
        command.env("CMAN_RUN_DIR", cluster.node(node)?.run_dir());
        command.env("LD_LIBRARY_PATH", c_programs::libraries()?.join("lib"));
        command.stdout(file.try_clone()?).stderr(file);
        let child = command.spawn().with_context(|| format!("cannot run {command:?}"))?;
        Ok(Self { name: format!("{node}:{}", child.id()), child, output })
    }

    /// Its output, without a line that it is still writing.
    fn lines(&self) -> Result<Vec<String>> {
        let printed = fs::read_to_string(&self.output)?;
        let complete = printed.split_inclusive('\n').filter_map(|line| line.strip_suffix('\n'));
        Ok(complete.map(str::to_owned).collect())
    }

    /// The messages that it has received, beginning with the first one from `sender`.
    fn messages_since(&self, sender: &Self) -> Result<Vec<String>> {
        let messages = self.lines()?.into_iter().filter(|line| line.contains(" says: "));
        Ok(messages.skip_while(|line| !sender.has_sent(line)).collect())
    }

    fn has_sent(&self, message: &str) -> bool {
        message.split_once(" says: ").is_some_and(|(sender, _)| sender == self.name)
    }
}

impl Drop for Candidate {
    fn drop(&mut self) {
        // It may have ended already.
        let _ended = self.child.kill();
        let _ended = self.child.wait();
    }
}

/// Waits until these are the roles that the programs have printed last.
fn wait_for_roles(cluster: &Cluster, roles: &[(&Candidate, &str)]) -> Result<()> {
    let waited = cluster.wait_until("the expected roles", BOUND, |_| {
        for (candidate, role) in roles {
            let lines = candidate.lines()?;
            let last = lines.iter().rev().find_map(|line| line.strip_prefix("role: "));
            ensure!(last == Some(role), "{} does not say {role:?}: {lines:?}", candidate.name);
        }
        Ok(true)
    });
    waited?;
    Ok(())
}

/// Waits until a copy of `leader` holds its lock, and returns its fencing token.
fn wait_for_token(cluster: &Cluster, candidate: &Candidate) -> Result<u64> {
    cluster.wait_until("a line from the program", BOUND, |_| Ok(!candidate.lines()?.is_empty()))?;
    let lines = candidate.lines()?;
    let token = lines.first().and_then(|line| line.strip_prefix("leading with token "));
    Ok(token.with_context(|| format!("{} does not lead: {lines:?}", candidate.name))?.parse()?)
}

/// Compares the messages that the programs have received since `newest` began to send.
fn check_order(cluster: &Cluster, all: &[&Candidate], newest: &Candidate) -> Result<()> {
    let mut expected = Vec::new();
    cluster.wait_until("messages from every program", BOUND, |_| {
        expected = newest.messages_since(newest)?;
        let count =
            |sender: &Candidate| expected.iter().filter(|message| sender.has_sent(message)).count();
        Ok(all.iter().all(|sender| count(sender) >= MESSAGES_MIN))
    })?;

    for candidate in all {
        cluster.wait_until("as many messages everywhere", BOUND, |_| {
            Ok(candidate.messages_since(newest)?.len() >= expected.len())
        })?;
        let received = candidate.messages_since(newest)?;
        ensure!(received.starts_with(&expected), "{received:?} differs from {expected:?}");
    }
    Ok(())
}

#[test]
fn the_leader_in_python_waits_for_its_predecessor() -> Result<()> {
    // The page must show exactly the programs that are tested.
    for (language, source) in [("rust,no_run", LEADER_IN_RUST), ("python", LEADER_IN_PYTHON)] {
        let block = format!("```{language}\n{source}```\n");
        ensure!(PAGE.contains(&block), "the {language} block of the page differs from its file");
    }

    let cluster = formed(3)?;
    let start = |node| {
        let mut command = system_command("python3");
        command.args(["-c", LEADER_IN_PYTHON, "report"]);
        Candidate::start(&cluster, node, command)
    };
    let first = start(1)?;
    let first_token = wait_for_token(&cluster, &first)?;

    // The leader prints two lines a second.
    let second = start(2)?;
    let later = first.lines()?.len() + 4;
    cluster.wait_until("the leader goes on", BOUND, |_| Ok(first.lines()?.len() >= later))?;
    ensure!(second.lines()?.is_empty(), "the second copy does not wait: {:?}", second.lines()?);

    drop(first);
    ensure!(wait_for_token(&cluster, &second)? > first_token, "the token has not grown");
    Ok(())
}

#[test]
fn the_programs_of_the_manual_agree_on_a_leader_and_an_order() -> Result<()> {
    let mut cluster = formed(3)?;
    let compiled = Program::compile_corosync(&cluster, "examples/election", Watched::No)?;
    let in_rust = || Command::new(env!("CARGO_BIN_EXE_election"));
    let mut in_python = system_command("python3");
    in_python.args(["-c", PYTHON]);

    // Each new program has a lower node id, so every language gets to be the leader.
    let python = Candidate::start(&cluster, 3, in_python)?;
    wait_for_roles(&cluster, &[(&python, "leader")])?;
    let c = Candidate::start(&cluster, 2, Command::new(compiled.path()))?;
    wait_for_roles(&cluster, &[(&c, "leader"), (&python, "follower")])?;
    let rust = Candidate::start(&cluster, 1, in_rust())?;
    wait_for_roles(&cluster, &[(&rust, "leader"), (&c, "follower"), (&python, "follower")])?;
    check_order(&cluster, &[&rust, &c, &python], &rust)?;

    // The leader is killed, and takes the role back when it is started again.
    drop(rust);
    wait_for_roles(&cluster, &[(&c, "leader"), (&python, "follower")])?;
    let rust = Candidate::start(&cluster, 1, in_rust())?;
    wait_for_roles(&cluster, &[(&rust, "leader"), (&c, "follower"), (&python, "follower")])?;

    // A leader that is cut off is still the first member of its group, but must not lead.
    cluster.lab_mut().partition(&[&[1], &[2, 3]])?;
    wait_for_roles(&cluster, &[(&rust, "no quorum"), (&c, "leader"), (&python, "follower")])?;
    cluster.lab_mut().partition(&[&[1], &[2], &[3]])?;
    wait_for_roles(&cluster, &[(&rust, "no quorum"), (&c, "no quorum"), (&python, "no quorum")])
}
