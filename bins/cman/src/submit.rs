//! The running cluster, as tools see it that change its configuration: they read the present one,
//! and submit a new one.
//!
//! The new configuration is written to the file of this node. The daemon proposes it to all
//! members, which store it and switch to it together.

use crate::config::{obeyed_files, pause_risk};
use cman_client::{
    Connection, Error, Socket,
    connection::REPLY_TIMEOUT,
    ipc::{
        ErrorCode, Event, NetworkPath, diagnosis::Redundancy, event::ConfigEvent, nodes::NodeState,
        problems::ProblemCode,
    },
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
    fs, io,
    path::{Path, PathBuf},
    thread,
    time::{Duration, Instant},
};

/// How long the names of a new configuration may take to resolve.
const NAMES_TIMEOUT: Duration = Duration::from_secs(5);

/// One of several changes at the same time succeeds with each attempt.
const ATTEMPTS_MAX: usize = 50;

/// Programs on this node submit one change at a time, because all use its file.
const SUBMIT_LOCK: &str = "submit.lock";
/// How long another program on this node may take to submit a change.
const LOCK_TIMEOUT: Duration = Duration::from_secs(60);
const LOCK_RETRY_INTERVAL: Duration = Duration::from_millis(50);

/// A change reaches the file of each node a moment after it came into force.
const FILE_TIMEOUT: Duration = Duration::from_millis(300);
const FILE_RETRY_INTERVAL: Duration = Duration::from_millis(50);

const STOPPED_MEMBER: &str = "If this file has the highest version at that point, it replaces the \
    configuration of the cluster, including changes that were made since this node stopped. If \
    other nodes are running, make the change on one of them.";

/// The cluster that this node belongs to.
#[derive(Clone, Debug)]
pub(crate) struct Cluster {
    run_dir: PathBuf,
    file: PathBuf,
    program: &'static str,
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

/// Makes a change, and makes it again on top of each other change that came first. `change` begins
/// with the present configuration each time.
///
/// # Errors
/// The last error of `change`.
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
    /// The one in force, or that of the file if no daemon runs here. It has the name of the file.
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
    /// The members, except for those that are kept in the view although they are silent.
    pub(crate) members: NodeSet,
    /// The votes of each configured node.
    pub(crate) votes: BTreeMap<NodeId, u32>,
    /// The votes that quorum is counted against.
    pub(crate) expected_votes: u32,
    /// Whether this node may act.
    pub(crate) quorate: bool,
}

impl Cluster {
    /// `run_dir` is that of the daemon, `file` holds the configuration on this node, and `program`
    /// appears in the log of the daemon.
    #[must_use]
    pub(crate) const fn new(run_dir: PathBuf, file: PathBuf, program: &'static str) -> Self {
        Self { run_dir, file, program }
    }

    /// The configuration of the cluster.
    ///
    /// # Errors
    /// It cannot be read.
    pub(crate) fn configuration(&self) -> Result<Present, SubmitError> {
        let name = self.file.to_string_lossy();
        let (bytes, notice) = match self.in_force() {
            Ok(bytes) => {
                let (bytes, is_file) = self.compared_with_file(bytes);
                let diff =
                    if self.program == "cman" { "cman config diff" } else { "ccs_tool diff" };
                let notice = format!(
                    "{name} on this node is not the configuration in force, which is used here: \
                     see `{diff} {name}`."
                );
                (bytes, (!is_file).then_some(notice))
            }
            Err(error) if error.is_not_running() => (read(&self.file)?, None),
            Err(Error::Forbidden { .. }) => {
                let (bytes, notice) = self.substitute()?;
                (bytes, Some(format!("You are not root, so this uses {notice}.")))
            }
            Err(error) if is_unsupported(&error) => {
                let (bytes, notice) = self.substitute()?;
                (bytes, Some(format!("{error}\nSo this is {notice}.")))
            }
            Err(error) => return Err(error.into()),
        };
        let config = EditableFile::read(&name, &bytes).map_err(SubmitError::new)?;
        Ok(Present { config, notice })
    }

    /// What a user gets instead of the configuration in force, and what that is.
    fn substitute(&self) -> Result<(Vec<u8>, String), SubmitError> {
        let file = self.file.display();
        match read(&self.file) {
            Ok(it) => Ok((it, format!("{file}, which may differ from the configuration in force"))),
            Err(error) => {
                let redacted = self.reader().and_then(|mut it| it.redacted_configuration());
                Ok((redacted.or(Err(error))?, "the configuration without its secrets".to_owned()))
            }
        }
    }

    fn reader(&self) -> Result<Connection, Error> {
        Connection::open_to_read(&self.run_dir, self.program, REPLY_TIMEOUT)
    }

    /// A connection for changes; `None` if no daemon runs here.
    fn daemon(&self) -> Result<Option<Connection>, Error> {
        match Connection::open(&self.run_dir, Socket::Admin, self.program) {
            Err(error) if error.is_not_running() => Ok(None),
            opened => opened.map(Some),
        }
    }

    /// Lets a command fail before an operator has put work into a change.
    ///
    /// # Errors
    /// This user may not change the configuration.
    pub(crate) fn check_permission(&self) -> Result<(), SubmitError> {
        match self.daemon() {
            Err(error @ Error::Forbidden { .. }) => Err(error.into()),
            _ => Ok(()),
        }
    }

    fn in_force(&self) -> Result<Vec<u8>, Error> {
        Connection::open(&self.run_dir, Socket::Admin, self.program)?.configuration()
    }

    /// The configuration in force, and whether the file has it; then with the mark that the file
    /// may have. While a change is made, only one of them is new for a moment.
    fn compared_with_file(&self, mut in_force: Vec<u8>) -> (Vec<u8>, bool) {
        let end = Instant::now() + FILE_TIMEOUT;
        loop {
            if let Some(file) = read(&self.file).ok().filter(|file| is_same_file(file, &in_force)) {
                return (file, true);
            }
            if Instant::now() >= end {
                return (in_force, false);
            }
            thread::sleep(FILE_RETRY_INTERVAL);
            // Another program on this node may be submitting a change.
            let _lock = self.lock(SUBMIT_LOCK);
            in_force = self.in_force().unwrap_or(in_force);
        }
    }

    /// The file that holds the configuration on this node.
    #[must_use]
    pub(crate) fn file(&self) -> &Path {
        &self.file
    }

    /// Makes `new` the configuration of the cluster. `old` is the present one, or `None` if there
    /// is none yet. If the file of this node has another content than both, that is kept beside it.
    ///
    /// # Errors
    /// It was refused, or the present configuration is not `old` any more. The cluster and the file
    /// are as before.
    pub(crate) fn submit(&self, old: Option<&[u8]>, new: &[u8]) -> Result<Submitted, SubmitError> {
        cman_edit::refuse_masks(old.unwrap_or_default(), new).map_err(SubmitError::new)?;
        let _lock = self.lock(SUBMIT_LOCK)?;
        let mut submitted = self.submit_locked(old, new).map_err(|error| {
            let is_overtaken = self.in_force().is_ok_and(|present| !is_same(Some(&present), old));
            SubmitError { is_overtaken: is_overtaken || error.is_overtaken, ..error }
        })?;
        submitted.messages.extend(obeyed_files::warnings_of_change(old, new));
        Ok(submitted)
    }

    /// Waits until no other program on this node has the lock with this name.
    ///
    /// # Errors
    /// Another program keeps it for a minute.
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
                // Without the directory, no daemon runs here.
                Err(_) => return Ok(None),
            }
        }
    }

    fn submit_locked(&self, old: Option<&[u8]>, new: &[u8]) -> Result<Submitted, SubmitError> {
        let file = self.file.display();
        // Before anything changes, because this may fail.
        let mut daemon = self.daemon()?;
        let parsed = cman_config::parse(&file.to_string(), new);
        let version = match (&daemon, parsed) {
            (Some(_), Err(problems)) => return Err(SubmitError::new(problems)),
            (_, parsed) => parsed.map_or(0, |Parsed { config, .. }| config.config_version),
        };
        let found = if self.file.exists() { Some(read(&self.file)?) } else { None };
        let present = match daemon.as_mut().map(Connection::configuration) {
            Some(Ok(in_force)) => Some(in_force),
            Some(Err(error)) if !is_unsupported(&error) => return Err(error.into()),
            _ => found.clone(),
        };
        if !is_same(present.as_deref(), old) {
            return Err(SubmitError::new(
                "the configuration was changed in the meantime; try again with the current one",
            ));
        }
        let replaced =
            ReplacedFile::replace(&self.file, found.clone(), old, new).map_err(|error| {
                // The daemon may just have written what came into force.
                let is_overtaken = read(&self.file).ok() != found;
                let error = SubmitError::new(format!("cannot write {file}: {error}"));
                SubmitError { is_overtaken, ..error }
            })?;
        let Some(mut daemon) = daemon else {
            let message =
                format!("The daemon is not running here. It will read {file} when it starts.");
            let warning = is_marked(new).then(|| STOPPED_MEMBER.to_owned());
            let messages = [message].into_iter().chain(warning).chain(exposed_to_pause(old, new));
            return Ok(Submitted { in_force: false, messages: messages.collect() });
        };
        match daemon.set_config_version(version) {
            // Another change may have replaced the file before the daemon read it.
            Ok(()) if is_overtaken(&mut daemon, version, new) => Err(SubmitError::new(
                "another change took effect first; try again with the current configuration",
            )),
            Ok(()) => {
                let messages = replaced.notice().into_iter().chain(restart_needed(&mut daemon));
                let messages = messages.chain(unresolved_altnames(old, new));
                let messages = messages.chain(maintenance_changed(old, new));
                let messages = messages.chain(encryption_ended(old, new));
                let messages = messages.chain(secrets_at_voters(old, new));
                let messages = messages.chain(exposed_to_pause(old, new));
                Ok(Submitted { in_force: true, messages: messages.collect() })
            }
            Err(error @ Error::Refused(_)) => {
                let refusal = with_advice(&error);
                Err(SubmitError::new(match replaced.restore(new) {
                    Ok(()) => format!("{refusal}\n{file} was not changed."),
                    Err(error) => format!("{refusal}\n{file} could not be restored: {error}"),
                }))
            }
            Err(error) => Err(SubmitError::new(format!(
                "{}\n{file} has version {version}; request it with `cman config apply {file}`.\n{}",
                with_advice(&error),
                replaced.notice().unwrap_or_default()
            ))),
        }
    }

    /// Ends the daemon of another node, without asking the programs there. It does nothing if the
    /// node is not a member, or if no daemon runs here.
    ///
    /// # Errors
    /// The rest would have no quorum, or the daemon refuses.
    pub(crate) fn end_node(&self, name: &str) -> Result<(), SubmitError> {
        let Some(mut daemon) = self.daemon()? else { return Ok(()) };
        let (status, nodes) = (daemon.status()?, daemon.nodes()?);
        let mut members = nodes.nodes.iter().filter(|node| node.state == NodeState::Member);
        let Some(node) = members.find(|node| node.name.eq_ignore_ascii_case(name)) else {
            return Ok(());
        };
        if node.id == status.node {
            return Err(SubmitError::new(format!(
                "{name} is this node: run the command on another member"
            )));
        }
        let (left, needed) = (status.quorum.votes.saturating_sub(node.votes), status.quorum.needed);
        if left < needed {
            return Err(SubmitError::new(format!(
                "without {name} the others have {left} of the {needed} votes that quorum needs, so \
                 they could not remove it; start more nodes first"
            )));
        }
        Ok(daemon.kill(node.id)?)
    }

    /// The measured paths from this node to the other members; none if no daemon answers here.
    #[must_use]
    pub(crate) fn paths(&self) -> Vec<NetworkPath> {
        let daemon = self.reader();
        daemon.and_then(|mut it| it.network_paths()).map(|it| it.paths).unwrap_or_default()
    }

    /// Who is a member now; `None` if no daemon answers here.
    #[must_use]
    pub(crate) fn membership(&self) -> Option<Membership> {
        let mut daemon = self.reader().ok()?;
        let status = daemon.status().ok()?;
        let nodes = daemon.nodes().ok()?.nodes;
        let members = nodes.iter().filter(|node| node.state == NodeState::Member);
        let mut members: NodeSet = members.map(|node| node.id).collect();
        // A node without quorum keeps silent members in its view for a while, but their
        // votes do not count.
        if !status.quorum.quorate
            && let Ok(Some(diagnosis)) = daemon.diagnosis()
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

    /// What the members depend on now; `None` if no daemon here has a view, or if it is too old.
    #[must_use]
    pub(crate) fn redundancy(&self) -> Option<Redundancy> {
        let mut daemon = self.reader().ok()?;
        Some(daemon.diagnosis().ok()??.redundancy).filter(|it| !it.members.is_empty())
    }
}

/// What the operator has to know about new names on further links. The names of nodes are tried by
/// the daemon, which reports them.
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
        let error = addresses_of(name, left).err().filter(|_| !left.is_zero())?;
        Some(format!("{error}; until then the node has no such link."))
    };
    names(new).difference(&known).filter_map(problem).collect()
}

/// What the operator has to know if this change ends the encryption.
fn encryption_ended(old: Option<&[u8]>, new: &[u8]) -> Option<String> {
    let encrypts = |bytes| cman_config::parse("", bytes).is_ok_and(|it| it.config.encryption);
    (old.is_some_and(encrypts) && !encrypts(new)).then(|| {
        "Encryption is off: anyone who can send to this network can impersonate any node."
            .to_owned()
    })
}

/// MT-05: a file that an operator has copied or written may do this by accident.
fn maintenance_changed(old: Option<&[u8]>, new: &[u8]) -> Option<String> {
    let of = |bytes| cman_config::parse("", bytes).ok()?.config.maintenance;
    let sentence = match (old.and_then(of), of(new)) {
        (None, Some(_)) => "A maintenance has begun.",
        (Some(_), None) => "The maintenance has ended.",
        (old, new) if old != new => "This replaces the earlier maintenance.",
        _ => return None,
    };
    Some(sentence.to_owned())
}

/// What the operator has to know if this change gives secrets to a node that only votes.
fn secrets_at_voters(old: Option<&[u8]>, new: &[u8]) -> Vec<String> {
    let sentences = |bytes: &[u8]| {
        let mut all = BTreeSet::new();
        let Ok(Parsed { config, fencing, .. }) = cman_config::parse("", bytes) else { return all };
        let mut devices = config.nodes.iter().flat_map(|node| fencing.devices(node.id));
        let has_password = devices.any(|device| device.options().any(|it| it.is_secret()));
        let password = has_password
            .then_some("the passwords of fence devices; see `options_file` in cluster.conf(5)");
        let keys = config.witness.and_then(|it| it.credentials).map(|_| "the keys of the witness");
        for node in config.nodes.iter().filter(|node| node.votes_only) {
            let sentence = |what| format!("{} only votes, but receives {what}.", node.name);
            all.extend(password.into_iter().chain(keys).map(sentence));
        }
        all
    };
    sentences(new).difference(&old.map(sentences).unwrap_or_default()).cloned().collect()
}

/// What the operator has to know if a pause can destroy more data after this change.
fn exposed_to_pause(old: Option<&[u8]>, new: &[u8]) -> Option<String> {
    let parse = |bytes| cman_config::parse("", bytes).ok();
    pause_risk::warning_of_change(old.and_then(parse).as_ref(), &parse(new)?)
}

/// Whether both files are the same, or both are missing.
fn is_same(one: Option<&[u8]>, other: Option<&[u8]>) -> bool {
    one.zip(other).map_or(one == other, |(one, other)| is_same_file(one, other))
}

/// Whether another configuration of this version is in force.
fn is_overtaken(daemon: &mut Connection, version: u64, new: &[u8]) -> bool {
    daemon.configuration().is_ok_and(|in_force| {
        let parsed = cman_config::parse("", &in_force);
        in_force != new && parsed.is_ok_and(|parsed| parsed.config.config_version == version)
    })
}

/// The file of this node, after a new configuration was written there.
struct ReplacedFile<'a> {
    path: &'a Path,
    /// What it had before.
    found: Option<Vec<u8>>,
    /// Where that is kept, if it was neither the old configuration nor the new one.
    kept: Option<PathBuf>,
}

impl<'a> ReplacedFile<'a> {
    fn replace(
        path: &'a Path,
        found: Option<Vec<u8>>,
        old: Option<&[u8]>,
        new: &[u8],
    ) -> io::Result<Self> {
        let is_new = found.as_deref() == Some(new);
        let is_known = found.is_none() || is_new || is_same(found.as_deref(), old);
        let kept = if is_known { None } else { Some(replace_file::keep(path)?) };
        if !is_new {
            let has_secrets = cman_config::has_secrets(new);
            replace_file::replace_config(path, found.as_deref(), new, has_secrets)?;
        }
        Ok(Self { path, found, kept })
    }

    /// What the operator has to know about the earlier content.
    fn notice(&self) -> Option<String> {
        let (path, kept) = (self.path.display(), self.kept.as_ref()?.display());
        Some(format!("The earlier {path} is kept as {kept}: see `cman config diff {kept}`."))
    }

    fn restore(self, new: &[u8]) -> io::Result<()> {
        match &self.found {
            Some(found) if found != new => replace_file::replace(self.path, Some(new), found)?,
            Some(_) => {}
            None => fs::remove_file(self.path)?,
        }
        self.kept.map_or(Ok(()), fs::remove_file)
    }
}

/// Reads a configuration, up to the largest size that one can have.
///
/// # Errors
/// It cannot be read.
pub(crate) fn read(path: &Path) -> Result<Vec<u8>, SubmitError> {
    let limit = u64::try_from(cman_config::FILE_SIZE_MAX).unwrap_or(u64::MAX).saturating_add(1);
    regular_file::read(path, limit).map_err(|error| {
        let name = path.to_string_lossy();
        SubmitError::new(format!("cannot read {}: {error}", name.escape_debug()))
    })
}

/// The problems that a change causes. Notes are for the author of the file.
#[must_use]
pub(crate) fn new_problems<'a>(
    before: &Diagnostics,
    after: &'a Diagnostics,
) -> Vec<&'a Diagnostic> {
    let is_known = |problem: &Diagnostic| {
        before.iter().any(|known| (known.code, &known.text) == (problem.code, &problem.text))
    };
    let matter = after.iter().filter(|problem| problem.severity > Severity::Note);
    matter.filter(|problem| !is_known(problem)).collect()
}

/// The changes of the configuration in force that need a restart. Without an answer it is in force
/// nevertheless.
pub(crate) fn restart_needed(daemon: &mut Connection) -> Option<String> {
    if let Some(diagnosis) = daemon.diagnosis().ok()? {
        let wanted = (ProblemCode::ConfigNeedsRestart, Some(daemon.status().ok()?.node));
        return Some(diagnosis.problems.into_iter().find(|it| (it.code, it.node) == wanted)?.text);
    }
    // A daemon up to release 0.3.0 has no codes.
    let alarms = daemon.status().ok()?.alarms;
    let events = daemon.past_events().ok()?;
    let announced = events.into_iter().rev().find_map(|event| match event.event {
        Event::Config(ConfigEvent { other: None, text, .. }) => Some(text),
        _ => None,
    })?;
    // A configuration that is completely in force causes no alarm.
    alarms.contains(&announced).then_some(announced)
}

/// A daemon of an earlier release does not return its configuration.
fn is_unsupported(error: &Error) -> bool {
    error.code() == Some(ErrorCode::Unsupported)
}

/// An error of the daemon with the advice for it.
fn with_advice(error: &Error) -> String {
    format!("{error}\n{}", error.advice()).trim_end().to_owned()
}
