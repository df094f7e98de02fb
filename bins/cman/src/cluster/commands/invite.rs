//! `cman invite`, which lets a new machine join the cluster.
//!
//! An *invitation* is a line of text with the address of this machine and a one-time secret. The
//! operator passes it to `cman join` on the new machine, which then fetches the configuration and
//! the cluster key from here.
//!
//! The command consists of two processes. The foreground process ([`run`]) starts this program
//! again as a background *server* ([`wait_for_machine`]), which creates the invitation, prints it
//! to a pipe, and waits for the machine. Only then does the foreground process add the node to the
//! configuration, and print the invitation. So no node is added if the server cannot start.

use crate::{
    cluster::{
        invitation::{
            ClusterFiles, KEY_BYTES_MAX, server,
            validity::{State, Validity},
        },
        options::Invite,
    },
    config::node_addresses,
    submit::{self, Cluster},
    ui::{Common, messages::log_as, output},
};
use cman_client::ipc::nodes::NodeState;
use cman_config::{KEY_FILE, OwnNode, Parsed};
use cman_crypto::KeyFile;
use cman_edit::{EditableFile, Edited, NewNode, NumberedNode};
use cman_invitation::{Invitation, Secret};
use cman_io::{clock, inherited_fds, regular_file, resolve::addresses_of};
use cman_overview::time;
use cman_tool_support::Failure;
use serde::Serialize;
use serde_json::Value;
use std::{
    env,
    io::{self, BufRead, BufReader, ErrorKind, Read},
    os::unix::process::CommandExt,
    path::{Path, absolute},
    process::{Child, Command, Stdio},
    time::Duration,
};
use zeroize::Zeroizing;

/// The limit for the line that is read from the server.
const OFFER_BYTES_MAX: u64 = 64 << 10;
/// The time limit for the name service.
const NAME_TIMEOUT: Duration = Duration::from_secs(5);
const NANOS_PER_SECOND: u64 = 1_000_000_000;

/// The invitation as the server prints it.
#[derive(Serialize)]
struct Offer {
    line: String,
    expires_at: String,
}

/// An open invitation.
pub(super) struct Invited {
    node: NumberedNode,
    offer: Offer,
    /// The time at which it expires, in the local time zone.
    pub(super) until: String,
}

#[derive(Serialize)]
pub(super) struct InvitedJson<'a> {
    line: &'a str,
    node_id: u32,
    node_name: &'a str,
    expires_at: &'a str,
}

impl Invited {
    /// The command for the new machine. `echo` is part of the shell, so unlike an argument of
    /// `cman`, the invitation does not show in the list of processes.
    pub(super) fn command(&self) -> String {
        format!("echo {} | cman join -", self.offer.line)
    }

    pub(super) fn json(&self) -> InvitedJson<'_> {
        InvitedJson {
            line: &self.offer.line,
            node_id: self.node.id,
            node_name: &self.node.name,
            expires_at: &self.offer.expires_at,
        }
    }
}

/// Adds a node unless it exists, and prints an invitation for it.
pub(crate) fn run(common: &Common, args: &Invite) -> Result<(), Failure> {
    let invited = open(common, args)?;
    if common.json {
        return output::json_line(&invited.json());
    }

    let Invited { node: NumberedNode { id, name }, offer, until } = &invited;
    if common.dialect.is_classic() {
        output::message(&format!(
            "{name} has node id {id}. Until {until}, run `cman_tool accept` there with this line, \
             which works once:"
        ));
        return output::text(&format!("{}\n", offer.line));
    }
    output::message(&format!(
        "Run this command on {name} (node id {id}). It works once, until {until}."
    ));
    output::text(&(invited.command() + "\n"))
}

/// Adds a node unless it exists, and starts to wait for its machine.
pub(super) fn open(common: &Common, args: &Invite) -> Result<Invited, Failure> {
    let (_, old) = present_configuration(common, &args.node)?;
    // This is a dry run, which checks that the node can be added. `add` submits the change later.
    let (node, edited) = find_or_add(&old, args)?;
    warn_if_unresolved(&old, &node.name);

    let (offer, mut server) = start_server(common, args, &node.name)?;
    let added = if edited.is_some() { add(common, args) } else { Ok(node) };
    let node = added.inspect_err(|_| {
        // The invitation has not been shown to anyone, so its server is of no use.
        let _ended = server.kill().and_then(|()| server.wait());
    })?;

    // A node that was configured earlier may lack an address. Failing to add it is only a warning,
    // because the cluster may need this very node before it can accept any change.
    if edited.is_none()
        && let Err(failure) = add_missing_address(common, &node.name)
    {
        output::remark(&format!(
            "warning: the address of {} was not written into the configuration: {}\n  help: when \
             the node has joined, see `cman config check`",
            node.name, failure.sentence
        ));
    }

    let end = clock::wall().as_secs().saturating_add(args.options.valid_for.as_secs());
    Ok(Invited { node, offer, until: time::local(end.saturating_mul(NANOS_PER_SECOND)) })
}

/// Reads the configuration in force. Fails if the node `name` is already a member.
fn present_configuration(common: &Common, name: &str) -> Result<(Cluster, EditableFile), Failure> {
    let mut daemon = common.connect_admin()?;
    let mut nodes = daemon.nodes()?.nodes.into_iter();
    if nodes.any(|node| node.name.eq_ignore_ascii_case(name) && node.state == NodeState::Member) {
        return Err(Failure::new(
            format!("{name} is already a member."),
            "To replace that machine, stop it first.",
        ));
    }
    common.configuration(&mut daemon)
}

/// Warns if the node's name does not resolve, because the other nodes use it to find the node.
fn warn_if_unresolved(old: &EditableFile, name: &str) {
    let nodes =
        cman_config::parse("", old.bytes()).map(|parsed| parsed.config.nodes).unwrap_or_default();
    let host = nodes
        .iter()
        .find(|node| node.name.eq_ignore_ascii_case(name))
        .map_or(name, |node| node.host());
    if let Err(error) = addresses_of(host, NAME_TIMEOUT) {
        output::remark(&format!("warning: {error}"));
    }
}

/// Returns the invited node. If `old` does not have it yet, also returns an edited configuration
/// that does. Nothing is submitted.
fn find_or_add(
    old: &EditableFile,
    args: &Invite,
) -> Result<(NumberedNode, Option<Edited>), Failure> {
    let name = args.node.as_str();
    let votes_only = args.votes_only;
    let Parsed { config, .. } = cman_config::parse(old.name(), old.bytes())?;
    // The node may have been added by an earlier invitation, or by `cman node add`.
    if let Some(node) = config.nodes.iter().find(|node| node.name.eq_ignore_ascii_case(name)) {
        if votes_only && !node.votes_only {
            return Err(Failure::new(
                format!("{name} is already configured as a full node, not as one that only votes."),
                "Leave out --votes-only, or change the node with `cman config edit`.",
            ));
        }
        return Ok((NumberedNode { id: node.id.get(), name: node.name.clone() }, None));
    }

    let address = node_addresses::of_new_node(&config, name);
    let new = NewNode { name, address, votes_only, ..NewNode::default() };
    let edited =
        cman_edit::add_node(old, &new).map_err(|error| Failure::new(error.to_string(), ""))?;
    cman_config::parse(old.name(), &edited.bytes)?;
    let added = edited.nodes.first().cloned();
    let added = added.ok_or_else(|| Failure::new(format!("{name} was not added."), ""))?;
    Ok((added, Some(edited)))
}

/// Writes the address of a node that was added without one, for example before its name resolved.
fn add_missing_address(common: &Common, name: &str) -> Result<(), Failure> {
    let (cluster, old) = present_configuration(common, name)?;
    let config = cman_config::parse(old.name(), old.bytes())?.config;
    if config.nodes.iter().any(|node| node.name == name && node.address.is_none())
        && let Some(address) = node_addresses::of_new_node(&config, name)
    {
        submit(&cluster, &old, &cman_edit::set_node_address(&old, name, address)?)?;
    }
    Ok(())
}

/// Adds the node to the cluster. If another change takes effect first, tries again on top of it.
fn add(common: &Common, args: &Invite) -> Result<NumberedNode, Failure> {
    let add = || {
        let (cluster, old) = present_configuration(common, &args.node)?;
        let (node, edited) = find_or_add(&old, args)?;
        if let Some(edited) = edited {
            submit(&cluster, &old, &edited)?;
        }
        Ok(node)
    };
    submit::repeat_overtaken(add, |failure: &Failure| failure.is_overtaken)
}

/// Submits the edited configuration, and prints the resulting messages and new warnings.
fn submit(cluster: &Cluster, old: &EditableFile, edited: &Edited) -> Result<(), Failure> {
    crate::config::wrong_options::refuse(old, &edited.bytes)?;
    let submitted = cluster.submit(Some(old.bytes()), &edited.bytes)?;
    for text in edited.notes.iter().chain(&submitted.messages) {
        output::message(text);
    }

    let parse = |bytes| cman_config::parse(old.name(), bytes);
    if let (Ok(before), Ok(after)) = (parse(old.bytes()), parse(&edited.bytes)) {
        for problem in submit::new_problems(&before.warnings, &after.warnings) {
            output::remark(&format!("warning: {}\n  help: {}", problem.message, problem.help));
        }
    }
    Ok(())
}

/// Starts the server, and returns its invitation. The option `--detached` makes this program run
/// [`wait_for_machine`].
fn start_server(common: &Common, args: &Invite, name: &str) -> Result<(Offer, Child), Failure> {
    let failed = |error: io::Error| {
        Failure::new(format!("Cannot start a process that waits for the node: {error}."), "")
    };

    // The server must not inherit file descriptors. A script that reads from one of them would wait
    // until the server exits. This fails on an old kernel, which is tolerated.
    let _old_kernel = inherited_fds::keep_from_children();

    let mut command = outliving_own_unit(&env::current_exe().map_err(failed)?);
    command.args(["invite", "--detached", "--json", "--run-dir"]);
    command.arg(absolute(&common.run_dir).map_err(failed)?);
    command.arg("--valid-for").arg(format!("{}s", args.options.valid_for.as_secs()));
    if let Some(address) = args.options.address {
        command.arg("--address").arg(address.to_string());
    }
    if let Some(address) = args.options.public_address {
        command.arg("--public-address").arg(address.to_string());
    }
    if let Some(keyfile) = &args.keyfile {
        command.arg("--keyfile").arg(absolute(keyfile).map_err(failed)?);
    }
    command.arg("--").arg(name);
    // The server must not keep the operator's working directory from being unmounted.
    command.current_dir("/");
    command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::null());

    let mut server = command.spawn().map_err(failed)?;
    let mut printed = String::new();
    if let Some(stdout) = server.stdout.take() {
        let mut stdout = BufReader::new(stdout.take(OFFER_BYTES_MAX));
        stdout.read_line(&mut printed).map_err(failed)?;
    }

    // The server prints one JSON object: either an `Offer`, or an error.
    let printed: Value = serde_json::from_str(&printed).unwrap_or_default();
    let text = |key| printed.get(key).and_then(Value::as_str).unwrap_or_default();
    if !text("line").is_empty() {
        let offer = Offer { line: text("line").into(), expires_at: text("expires_at").into() };
        return Ok((offer, server));
    }
    server.wait().map_err(failed)?;
    Err(match text("error") {
        "" => failed(ErrorKind::UnexpectedEof.into()),
        sentence => Failure::new(sentence, text("advice")),
    })
}

/// A command for this program. systemd ends all processes of a unit together, so within a unit, the
/// command gets a scope of its own.
fn outliving_own_unit(program: &Path) -> Command {
    let is_in_system_unit = env::var_os("INVOCATION_ID").is_some()
        && rustix::process::geteuid().is_root()
        && Path::new("/run/systemd/system").is_dir();
    if is_in_system_unit {
        let mut command = Command::new("systemd-run");
        command.args(["--scope", "--collect", "--quiet", "--"]).arg(program);
        return command;
    }
    let mut command = Command::new(program);
    command.arg0(output::CMAN);
    command
}

/// The main function of the server. Prints the invitation, and waits for the new machine.
pub(crate) fn wait_for_machine(common: &Common, args: &Invite) -> Result<(), Failure> {
    // Detach from the operator's session, so that a logout does not end this process. This fails
    // only if the process already leads a process group.
    let _leader = rustix::process::setsid();
    let status = common.connect()?.status()?;
    let link = status.links.first().ok_or_else(|| {
        Failure::new("The daemon has no link to other nodes.", "See `cman status`.")
    })?;
    let cluster = common.cluster(&status);
    let read = || read_files(&cluster, args.keyfile.as_deref());
    // If the files are unreadable, fail now, before the node is added.
    read()?;

    let address = args.options.address.unwrap_or(link.address);
    let cannot_listen = |error| {
        Failure::new(
            format!("Cannot wait for the new node on {address}, TCP port {}: {error}.", link.port),
            "Name an address of this machine with --address, or wait until other invitations have \
             expired.\nBehind NAT, name the address of the router with --public-address.",
        )
    };
    let listener = server::listen(address, link.port).map_err(cannot_listen)?;
    let local = listener.local_addr().map_err(cannot_listen)?;

    let invitation = Invitation {
        address: args.options.public_address.map_or(local, |public| (public, local.port()).into()),
        cluster: status.cluster.clone(),
        node: args.node.clone(),
        expires: clock::wall().as_secs().saturating_add(args.options.valid_for.as_secs()),
        secret: Secret::random().map_err(Failure::of)?,
    };
    let expires_at = time::rfc3339_ms(invitation.expires.saturating_mul(NANOS_PER_SECOND));
    let validity = Validity::begin(common, &args.node)?;
    output::json_line(&Offer { line: invitation.to_line(), expires_at })?;

    // A node that was removed meanwhile must not get the key.
    let has_node = |files: &ClusterFiles| {
        let parsed = cman_config::parse("", &files.config);
        parsed.is_ok_and(|parsed| matches!(parsed.config.node_of_host(&args.node), OwnNode::Is(_)))
    };
    // The invitation may end early, for example if a newer one replaces it. The files are handed
    // out only while it is known to be open.
    let read_if_permitted = || match validity.state() {
        State::Open => read().ok().filter(has_node),
        State::Unknown | State::Ended(_) => None,
    };
    let has_ended = || {
        let State::Ended(reason) = validity.state() else { return false };
        log_as(output::CMAN, &format!("an invitation of {} has ended: {reason}", args.node));
        true
    };
    server::serve(&listener, &invitation, &read_if_permitted, has_ended, args.options.valid_for);
    Ok(())
}

/// Reads the configuration in force, and its key.
pub(super) fn read_files(
    cluster: &Cluster,
    keyfile: Option<&Path>,
) -> Result<ClusterFiles, Failure> {
    let present = cluster.configuration()?.config;

    // If the cluster has quorum, the copy of the configuration gets a mark that says that the
    // cluster exists. A machine that starts with a marked file has no vote until the members admit
    // it, so it cannot found a second cluster. Nodes that are invited before there is
    // quorum get no mark, because their votes are needed for the first quorum.
    let is_founded = cluster.membership().is_some_and(|membership| membership.quorate);
    let bytes = present.bytes();
    let bytes =
        Zeroizing::new(if is_founded { cman_config::mark::marked(bytes) } else { bytes.to_vec() });
    let Parsed { config, .. } = cman_config::parse(present.name(), &bytes)?;

    let mut files = ClusterFiles { config: bytes, key: Zeroizing::default() };
    if config.encryption {
        let path = keyfile.or(config.keyfile.as_deref()).unwrap_or(KEY_FILE.as_ref());
        let unusable = |error: &dyn ToString| {
            let (path, error) = (path.display(), error.to_string());
            Failure::new(
                format!("Cannot use the cluster key {path}: {error}."),
                "Run this as root. If the daemon uses another file, name that with --keyfile.",
            )
        };
        let limit = u64::try_from(KEY_BYTES_MAX).unwrap_or(u64::MAX);
        files.key = Zeroizing::new(regular_file::read(path, limit).map_err(|e| unusable(&e))?);
        KeyFile::parse(&files.key).map_err(|error| unusable(&error))?;
    }
    Ok(files)
}
