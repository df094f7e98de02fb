//! Reads the configuration of the running cluster, and submits a new one.
//!
//! The configuration *in force* is the one that the daemon uses. It can differ from the
//! configuration file of this node, for example after a manual edit. To submit a change, a command
//! hands the new configuration to the daemon, which proposes it to all members. They switch to it
//! together, and each daemon then writes its own file. A command writes that file only if no daemon
//! is running.
//!
//! A change is *overtaken* if another change takes effect first. The command can then repeat its
//! change on top of the other one.
//!
//! A running cluster appends a *mark* to the files that it writes. The mark tells a machine that
//! starts with such a file that the cluster already exists. Comparisons of files ignore it.

use cman_client::{
    Connection, Error, Socket,
    connection::REPLY_TIMEOUT,
    ipc::{NetworkPath, diagnosis::Redundancy, nodes::NodeState, problems::ProblemCode},
};
use cman_config::{
    Diagnostic, Diagnostics, Parsed, Severity,
    mark::{is_marked, is_same_file},
};
use cman_edit::EditableFile;
use cman_io::{
    lock_file::{LockError, LockFile},
    regular_file, replace_file,
    resolve::addresses_of,
};
use cman_tool_support::Failure;
use cman_types::{NodeId, NodeSet};
use std::{
    collections::{BTreeMap, BTreeSet},
    path::{Path, PathBuf},
    thread,
    time::{Duration, Instant},
};

/// How long the names of a new configuration may take to resolve.
const NAMES_TIMEOUT: Duration = Duration::from_secs(5);

/// How many times an overtaken change is attempted. Of several concurrent changes, one succeeds in
/// each round, so this many can be made at the same time.
const ATTEMPTS_MAX: usize = 50;

/// The lock file that makes programs on this node submit one change at a time, so that they do not
/// overtake each other.
const SUBMIT_LOCK: &str = "submit.lock";
/// How long another program on this node may take to submit a change.
const LOCK_TIMEOUT: Duration = Duration::from_secs(60);
const LOCK_RETRY_INTERVAL: Duration = Duration::from_millis(50);

/// How long the file may lag behind a configuration that has just come into force.
const FILE_TIMEOUT: Duration = Duration::from_millis(300);
const FILE_RETRY_INTERVAL: Duration = Duration::from_millis(50);

const OUTDATED: &str =
    "the configuration was changed in the meantime; try again with the current one";

/// The warning for a change to the file of a member whose daemon is stopped. It follows a sentence
/// about the daemon's next start, which is what "that point" refers to.
const STOPPED_MEMBER: &str = "If this file has the highest version at that point, it replaces the \
    configuration of the cluster, including changes that were made since this node stopped. If \
    other nodes are running, make the change on one of them.";

/// Gives access to the cluster of this node, through the local daemon and the configuration file.
#[derive(Clone, Debug)]
pub(crate) struct Cluster {
    run_dir: PathBuf,
    file: PathBuf,
    program: &'static str,
    includes_absent: bool,
}

/// Why a configuration was not read or not submitted, with advice from the second line on.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("{text}")]
pub(crate) struct SubmitError {
    text: String,
    /// Whether another change came first. The same change can be made again on top of that.
    pub(crate) is_overtaken: bool,
}

impl SubmitError {
    fn new(text: impl ToString) -> Self {
        Self { text: text.to_string().trim_end().to_owned(), is_overtaken: false }
    }
}

impl From<Error> for SubmitError {
    fn from(error: Error) -> Self {
        Self::new(with_advice(&error))
    }
}

impl From<SubmitError> for Failure {
    fn from(error: SubmitError) -> Self {
        Self { is_overtaken: error.is_overtaken, ..Self::of(error) }
    }
}

/// Calls `change`, and calls it again as long as it fails because it was overtaken. `change` must
/// read the present configuration anew in each call.
pub(crate) fn repeat_overtaken<T, E>(
    mut change: impl FnMut() -> Result<T, E>,
    is_overtaken: impl Fn(&E) -> bool,
) -> Result<T, E> {
    for _ in 1..ATTEMPTS_MAX {
        match change() {
            Err(error) if is_overtaken(&error) => {}
            result => return result,
        }
    }
    change()
}

/// The configuration that a command begins with.
#[derive(Clone, Debug)]
pub(crate) struct Present {
    /// The configuration in force, or the content of the file if no daemon runs here. In both cases
    /// it is named after the file, for error messages.
    pub(crate) config: EditableFile,
    /// What the operator has to know if the file and the configuration in force may differ.
    pub(crate) notice: Option<String>,
}

/// The result of submitting a configuration that was accepted.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Submitted {
    /// Whether the cluster has the new version; false if no daemon runs here, so that it will be
    /// read at the next start.
    pub(crate) in_force: bool,
    /// What the operator has to know or to do.
    pub(crate) messages: Vec<String>,
}

/// Who is a member now, and how votes are counted.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Membership {
    /// The members, except for those that have fallen silent, and have not been removed yet.
    pub(crate) members: NodeSet,
    /// The votes of each configured node.
    pub(crate) votes: BTreeMap<NodeId, u32>,
    /// The votes that quorum is counted against.
    pub(crate) expected_votes: u32,
    /// Whether this node has quorum.
    pub(crate) quorate: bool,
}

impl Cluster {
    /// `run_dir` is that of the daemon, `file` holds the configuration on this node, and `program`
    /// appears in the log of the daemon.
    #[must_use]
    pub(crate) const fn new(run_dir: PathBuf, file: PathBuf, program: &'static str) -> Self {
        Self { run_dir, file, program, includes_absent: false }
    }

    /// Sets whether a change may give systemd units to nodes that are absent.
    #[must_use]
    pub(crate) fn including_absent(self, includes_absent: bool) -> Self {
        Self { includes_absent, ..self }
    }

    pub(crate) const fn includes_absent(&self) -> bool {
        self.includes_absent
    }

    /// Reads the configuration in force. Falls back to the file if no daemon runs here, or if the
    /// daemon does not hand out its configuration.
    pub(crate) fn configuration(&self) -> Result<Present, SubmitError> {
        let name = self.file.to_string_lossy();
        let (bytes, notice) = match self.in_force() {
            Ok(bytes) => {
                let (bytes, matches_file) = self.compare_with_file(bytes);
                let diff =
                    if self.program == "cman" { "cman config diff" } else { "ccs_tool diff" };
                let notice = format!(
                    "{name} on this node is not the configuration in force, which is used here: \
                     see `{diff} {name}`."
                );
                (bytes, if matches_file { None } else { Some(notice) })
            }
            Err(error) if error.is_not_running() => (read(&self.file)?, None),
            Err(Error::Forbidden { .. }) => {
                let (bytes, source) = self.fallback_configuration()?;
                (bytes, Some(format!("You are not root, so this uses {source}.")))
            }
            Err(error) => return Err(error.into()),
        };

        let config = EditableFile::read(&name, &bytes).map_err(SubmitError::new)?;
        Ok(Present { config, notice })
    }

    /// If the daemon does not hand out the configuration in force, returns the file, or else the
    /// configuration without its secrets. The string tells the user which of the two it is.
    fn fallback_configuration(&self) -> Result<(Vec<u8>, String), SubmitError> {
        let file = self.file.display();
        match read(&self.file) {
            Ok(bytes) => {
                Ok((bytes, format!("{file}, which may differ from the configuration in force")))
            }
            Err(error) => {
                let redacted =
                    self.connect_to_read().and_then(|mut daemon| daemon.redacted_configuration());
                Ok((redacted.or(Err(error))?, "the configuration without its secrets".to_owned()))
            }
        }
    }

    fn connect_to_read(&self) -> Result<Connection, Error> {
        Connection::open_to_read(&self.run_dir, self.program, REPLY_TIMEOUT)
    }

    /// A connection for changes; `None` if no daemon runs here.
    fn connect_admin(&self) -> Result<Option<Connection>, Error> {
        match Connection::open(&self.run_dir, Socket::Admin, self.program) {
            Err(error) if error.is_not_running() => Ok(None),
            opened => opened.map(Some),
        }
    }

    /// Fails if this user may not change the configuration. A command calls this before the
    /// operator puts work into a change.
    pub(crate) fn check_permission(&self) -> Result<(), SubmitError> {
        match self.connect_admin() {
            Err(error @ Error::Forbidden { .. }) => Err(error.into()),
            _ => Ok(()),
        }
    }

    fn in_force(&self) -> Result<Vec<u8>, Error> {
        Connection::open(&self.run_dir, Socket::Admin, self.program)?.configuration()
    }

    /// Returns the configuration in force, and whether the file matches it. If so, the bytes are
    /// those of the file, so that they include its mark.
    ///
    /// While a change is in progress, the two differ for a moment. So a mismatch is checked again
    /// until [`FILE_TIMEOUT`] has passed.
    fn compare_with_file(&self, mut in_force: Vec<u8>) -> (Vec<u8>, bool) {
        let end = Instant::now() + FILE_TIMEOUT;
        loop {
            if let Some(file) = read(&self.file).ok().filter(|file| is_same_file(file, &in_force)) {
                return (file, true);
            }
            if Instant::now() >= end {
                return (in_force, false);
            }
            thread::sleep(FILE_RETRY_INTERVAL);
            // Another program on this node may be submitting a change, so wait until it is done.
            let _lock = self.lock(SUBMIT_LOCK);
            in_force = self.in_force().unwrap_or(in_force);
        }
    }

    /// The file that holds the configuration on this node.
    #[must_use]
    pub(crate) fn file(&self) -> &Path {
        &self.file
    }

    /// Makes `new` the configuration of the cluster. `old` is the configuration on which the change
    /// is based, or `None` if there is none yet. Fails if `old` is out of date, or if the cluster
    /// refuses `new`.
    pub(crate) fn submit(&self, old: Option<&[u8]>, new: &[u8]) -> Result<Submitted, SubmitError> {
        // A configuration that was read without its secrets has placeholders instead of them.
        cman_edit::refuse_masks(old.unwrap_or_default(), new).map_err(SubmitError::new)?;

        let _lock = self.lock(SUBMIT_LOCK)?;
        self.submit_locked(old, new).map_err(|error| {
            // Whatever the error says, a repetition may succeed if `old` is no longer in force.
            let is_overtaken = self.in_force().is_ok_and(|present| !is_same(Some(&present), old));
            SubmitError { is_overtaken: is_overtaken || error.is_overtaken, ..error }
        })
    }

    /// Acquires a lock file in the run directory. Waits while another program holds it, and fails
    /// after [`LOCK_TIMEOUT`]. Returns `None` if the lock file cannot be created.
    pub(crate) fn lock(&self, name: &str) -> Result<Option<LockFile>, SubmitError> {
        let path = self.run_dir.join(name);
        let end = Instant::now() + LOCK_TIMEOUT;
        loop {
            match LockFile::acquire(&path) {
                Ok(lock) => return Ok(Some(lock)),
                Err(LockError::Held { .. }) if Instant::now() < end => {
                    thread::sleep(LOCK_RETRY_INTERVAL);
                }
                Err(error @ LockError::Held { .. }) => return Err(SubmitError::new(error)),
                // If the run directory is missing, no daemon runs here.
                Err(_) => return Ok(None),
            }
        }
    }

    fn submit_locked(&self, old: Option<&[u8]>, new: &[u8]) -> Result<Submitted, SubmitError> {
        let Some(mut daemon) = self.connect_admin()? else { return self.write_file(old, new) };
        let name = self.file.to_string_lossy();
        let version_of = |bytes| {
            let parsed = cman_config::parse(&name, bytes).map_err(SubmitError::new);
            parsed.map(|parsed| parsed.config.config_version)
        };
        version_of(new)?;

        let present = daemon.configuration()?;
        if !is_same(Some(&present), old) {
            return Err(SubmitError::new(OUTDATED));
        }
        let edited_file = read(&self.file).ok().filter(|file| !is_same_file(file, &present));

        match daemon.propose_config(version_of(&present)?, new) {
            Ok(()) => {}
            Err(error @ Error::Refused(_)) => return Err(error.into()),
            Err(error) => {
                return Err(SubmitError::new(format!(
                    "{}\nThe change has taken effect on all nodes or on none: see `cman config \
                     show`.",
                    with_advice(&error)
                )));
            }
        }

        let mut messages =
            Vec::from_iter(edited_file.and_then(|edited| self.backup_notice(&edited)));
        messages.extend(restart_needed(&mut daemon));
        messages.extend(unresolved_altnames(old, new));
        messages.extend(maintenance_changed(old, new));
        messages.extend(encryption_ended(old, new));
        messages.extend(secrets_at_voters(old, new));
        Ok(Submitted { in_force: true, messages })
    }

    /// Says where the daemon has saved a file that had been `edited` by hand, if it has.
    fn backup_notice(&self, edited: &[u8]) -> Option<String> {
        let path = self.file.display();
        let kept = format!("{path}.old");
        (read(Path::new(&kept)).ok()? == edited).then(|| {
            format!("The earlier {path} is kept as {kept}: see `cman config diff {kept}`.")
        })
    }

    /// Changes the file of a node whose daemon is not running. Even an invalid configuration is
    /// written, so that one can be repaired in several steps.
    fn write_file(&self, old: Option<&[u8]>, new: &[u8]) -> Result<Submitted, SubmitError> {
        let file = self.file.display();
        let previous = if self.file.exists() { Some(read(&self.file)?) } else { None };
        if !is_same(previous.as_deref(), old) {
            return Err(SubmitError::new(OUTDATED));
        }
        let has_secrets = cman_config::has_secrets(new);
        if let Err(error) =
            replace_file::replace_config(&self.file, previous.as_deref(), new, has_secrets)
        {
            let is_overtaken = read(&self.file).ok() != previous;
            return Err(SubmitError {
                is_overtaken,
                ..SubmitError::new(format!("cannot write {file}: {error}"))
            });
        }

        let mut messages =
            vec![format!("The daemon is not running here. It will read {file} when it starts.")];
        // The mark shows that this node already belongs to a running cluster.
        if is_marked(new) {
            messages.push(STOPPED_MEMBER.to_owned());
        }
        Ok(Submitted { in_force: false, messages })
    }

    /// Stops the daemon of another node, without asking the programs there. Does nothing if the
    /// node is not a member, or if no daemon runs here. Fails if the others would lose quorum.
    pub(crate) fn end_node(&self, name: &str) -> Result<(), SubmitError> {
        let Some(mut daemon) = self.connect_admin()? else { return Ok(()) };
        let status = daemon.status()?;
        let nodes = daemon.nodes()?;
        let mut members = nodes.nodes.iter().filter(|node| node.state == NodeState::Member);
        let Some(node) = members.find(|node| node.name.eq_ignore_ascii_case(name)) else {
            return Ok(());
        };

        if node.id == status.node {
            return Err(SubmitError::new(format!(
                "{name} is this node: run the command on another member"
            )));
        }

        let remaining = status.quorum.votes.saturating_sub(node.votes);
        let needed = status.quorum.needed;
        if remaining < needed {
            return Err(SubmitError::new(format!(
                "without {name} the others have {remaining} of the {needed} votes that quorum \
                 needs, so they could not remove it; start more nodes first"
            )));
        }
        Ok(daemon.kill(node.id)?)
    }

    /// The measured paths from this node to the other members; none if no daemon answers here.
    #[must_use]
    pub(crate) fn paths(&self) -> Vec<NetworkPath> {
        let reply = self.connect_to_read().and_then(|mut daemon| daemon.network_paths());
        reply.map(|reply| reply.paths).unwrap_or_default()
    }

    /// Whether a daemon runs here, and has no quorum.
    #[must_use]
    pub(crate) fn lacks_quorum(&self) -> bool {
        self.membership().is_some_and(|membership| !membership.quorate)
    }

    /// Who is a member now; `None` if no daemon answers here.
    #[must_use]
    pub(crate) fn membership(&self) -> Option<Membership> {
        let mut daemon = self.connect_to_read().ok()?;
        let status = daemon.status().ok()?;
        let nodes = daemon.nodes().ok()?.nodes;
        let members = nodes.iter().filter(|node| node.state == NodeState::Member);
        let mut members: NodeSet = members.map(|node| node.id).collect();

        // A node without quorum keeps listing silent nodes as members for a while, but
        // their votes do not count.
        if !status.quorum.quorate
            && let Ok(diagnosis) = daemon.diagnosis()
        {
            for problem in diagnosis.problems {
                if let (ProblemCode::NodeSilent, Some(node)) = (problem.code, problem.node) {
                    members.remove(node);
                }
            }
        }

        Some(Membership {
            members,
            votes: nodes.iter().map(|node| (node.id, node.votes)).collect(),
            expected_votes: status.quorum.expected_votes,
            quorate: status.quorum.quorate,
        })
    }

    /// The members whose watchdog does not count as fencing at present.
    #[must_use]
    pub(crate) fn unguarded_members(&self) -> NodeSet {
        let diagnosis = self.connect_to_read().and_then(|mut daemon| daemon.diagnosis());
        let codes = [ProblemCode::WatchdogUnproven, ProblemCode::GuardMissing];
        let alarms = diagnosis.into_iter().flat_map(|diagnosis| diagnosis.problems);
        alarms.filter(|alarm| codes.contains(&alarm.code)).filter_map(|alarm| alarm.node).collect()
    }

    /// The longest time that the guard of any node has promised for its reset.
    #[must_use]
    pub(crate) fn longest_guard_promise(&self) -> Duration {
        let status = self.connect_to_read().and_then(|mut daemon| daemon.fencing_status());
        let nodes = status.into_iter().flat_map(|status| status.nodes);
        Duration::from_millis(nodes.filter_map(|node| node.guard_ms).max().unwrap_or(0).into())
    }

    /// The facts from which the effect of losing a node is computed. Returns `None` if no daemon
    /// runs here, or if it has no members yet.
    #[must_use]
    pub(crate) fn redundancy(&self) -> Option<Redundancy> {
        let mut daemon = self.connect_to_read().ok()?;
        let redundancy = daemon.diagnosis().ok()?.redundancy;
        if redundancy.members.is_empty() { None } else { Some(redundancy) }
    }
}

/// Warns about each new `altname`, a node's name on an additional link, that does not resolve. The
/// main names of the nodes are left to the daemon, which checks them itself.
fn unresolved_altnames(old: Option<&[u8]>, new: &[u8]) -> Vec<String> {
    let names = |bytes: &[u8]| -> BTreeSet<String> {
        let parsed = cman_config::parse("", bytes);
        let nodes = parsed.map(|parsed| parsed.config.nodes).unwrap_or_default();
        nodes.into_iter().flat_map(|node| node.further_names).flatten().collect()
    };
    let known = old.map(names).unwrap_or_default();

    let end = Instant::now() + NAMES_TIMEOUT;
    let problem = |name: &String| {
        let left = end.saturating_duration_since(Instant::now());
        let error = addresses_of(name, left).err()?;
        // A lookup that had no time left says nothing about the name.
        if left.is_zero() {
            return None;
        }
        Some(format!("{error}; until then the node has no such link."))
    };
    names(new).difference(&known).filter_map(problem).collect()
}

/// Warns if this change switches encryption off.
fn encryption_ended(old: Option<&[u8]>, new: &[u8]) -> Option<String> {
    let encrypts =
        |bytes| cman_config::parse("", bytes).is_ok_and(|parsed| parsed.config.encryption);
    (old.is_some_and(encrypts) && !encrypts(new)).then(|| {
        "Encryption is off: anyone who can send to this network can impersonate any node."
            .to_owned()
    })
}

/// Tells the operator if this change begins, ends or replaces a maintenance. A file that was copied
/// or written by hand may do that by accident (MT-05).
fn maintenance_changed(old: Option<&[u8]>, new: &[u8]) -> Option<String> {
    let maintenance_of = |bytes| cman_config::parse("", bytes).ok()?.config.maintenance;
    let sentence = match (old.and_then(maintenance_of), maintenance_of(new)) {
        (None, Some(_)) => "A maintenance has begun.",
        (Some(_), None) => "The maintenance has ended.",
        (old, new) if old != new => "This replaces the earlier maintenance.",
        _ => return None,
    };
    Some(sentence.to_owned())
}

/// Warns if this change gives secrets to a node that only votes, and therefore does not need them.
fn secrets_at_voters(old: Option<&[u8]>, new: &[u8]) -> Vec<String> {
    let known = old.map(warnings_about_secrets).unwrap_or_default();
    warnings_about_secrets(new).difference(&known).cloned().collect()
}

fn warnings_about_secrets(bytes: &[u8]) -> BTreeSet<String> {
    let Ok(Parsed { config, fencing, .. }) = cman_config::parse("", bytes) else {
        return BTreeSet::new();
    };

    let mut secrets = Vec::new();
    let mut devices = config.nodes.iter().flat_map(|node| fencing.devices(node.id));
    if devices.any(|device| device.options().any(|option| option.is_secret())) {
        secrets.push("the passwords of fence devices; see `options_file` in cluster.conf(5)");
    }
    if config.witness.is_some_and(|witness| witness.credentials.is_some()) {
        secrets.push("the keys of the witness");
    }

    let mut warnings = BTreeSet::new();
    for node in config.nodes.iter().filter(|node| node.votes_only) {
        for secret in &secrets {
            warnings.insert(format!("{} only votes, but receives {secret}.", node.name));
        }
    }
    warnings
}

/// Whether both files are the same, or both are missing.
fn is_same(one: Option<&[u8]>, other: Option<&[u8]>) -> bool {
    one.zip(other).map_or(one == other, |(one, other)| is_same_file(one, other))
}

/// Reads a configuration file. It reads at most one byte more than the allowed size, which is
/// enough for the parser to reject a file that is too large.
pub(crate) fn read(path: &Path) -> Result<Vec<u8>, SubmitError> {
    let limit = u64::try_from(cman_config::FILE_SIZE_MAX).unwrap_or(u64::MAX).saturating_add(1);
    regular_file::read(path, limit).map_err(|error| {
        let name = path.to_string_lossy();
        SubmitError::new(format!("cannot read {}: {error}", name.escape_debug()))
    })
}

/// The warnings and errors that a change has introduced. Mere notes are left out.
#[must_use]
pub(crate) fn new_problems<'a>(
    before: &Diagnostics,
    after: &'a Diagnostics,
) -> Vec<&'a Diagnostic> {
    let is_known = |problem: &Diagnostic| {
        before.iter().any(|known| (known.code, &known.text) == (problem.code, &problem.text))
    };
    let serious = after.iter().filter(|problem| problem.severity > Severity::Note);
    serious.filter(|problem| !is_known(problem)).collect()
}

/// Returns the daemon's message if a part of the configuration in force takes effect only after a
/// restart. If the daemon does not answer, returns `None`, because the change has still succeeded.
pub(crate) fn restart_needed(daemon: &mut Connection) -> Option<String> {
    let wanted = (ProblemCode::ConfigNeedsRestart, Some(daemon.status().ok()?.node));
    let mut problems = daemon.diagnosis().ok()?.problems.into_iter();
    Some(problems.find(|problem| (problem.code, problem.node) == wanted)?.text)
}

/// An error of the daemon with the advice for it.
fn with_advice(error: &Error) -> String {
    format!("{error}\n{}", error.advice()).trim_end().to_owned()
}
