//! `cman join`, which makes this machine a member of an existing cluster.
//!
//! Its argument is an *invitation*, the line that `cman invite` has printed on a member. With it,
//! the command fetches the configuration and the cluster key from that member, stores them, and
//! starts the daemon. An invitation works only once.

use super::{
    earlier_cluster,
    keygen::directory_of,
    own_node::{self, OWN_NAME_TIMEOUT},
    start, unit,
};
use crate::{
    cluster::{
        invitation::{ClusterFiles, client},
        options::{DaemonFiles, Goal, Join, Start},
    },
    ui::{Common, Dialect, deadline::Deadline, progress::Progress},
};
use cman_client::ipc::{StatusReply, nodes::NodeState};
use cman_config::{Config, Parsed, first_label, mark};
use cman_invitation::line::{Invitation, LINE_BYTES_MAX, LineError, WORD};
use cman_io::{
    regular_file, replace_file,
    resolve::{ResolveError, own_interface},
};
use cman_tool_support::Failure;
use rustix::fs::{Access, access};
use std::{
    fs,
    io::{self, ErrorKind, Read},
    net::IpAddr,
    path::Path,
    time::Duration,
};
use zeroize::Zeroizing;

/// If the members have enough votes, they get quorum within this many seconds of a join. The delay
/// is longest while some node is absent: a new daemon cannot know what an earlier run has promised
/// to that node, and waits until any such promise has expired. That takes 5.8 s by default.
const QUORUM_FOLLOWS_WITHIN: u64 = 10;
const QUORUM_INTERVAL: Duration = Duration::from_millis(50);
/// Configurations may hold passwords of fence devices.
const CONFIG_MODE: u32 = 0o600;
/// The daemon accepts no other mode.
const KEY_MODE: u32 = 0o600;

/// Fetches the files of the cluster from the member that sent the invitation, and joins.
pub(crate) fn run(common: &Common, args: &Join) -> Result<(), Failure> {
    let invitation = parse(&read_line(&args.line)?, common.dialect)?;

    // All local checks come before the fetch, because the fetch uses up the invitation.
    start::refuse_second(common)?;
    let config = args.start.files.config();
    check_config_path(config, &invitation, args.force)?;
    let progress = Progress::new(common.json);
    progress.set_message(format!("Looking for the address of {} on this machine", invitation.node));
    check_machine(&invitation.node)?;

    progress.set_message(format!("Fetching the configuration from {}", invitation.address.ip()));
    let check =
        |address| if args.no_start { Ok(()) } else { check_address(&invitation.node, address) };
    let files = client::fetch(&invitation, common.dialect, check)?;
    drop(progress);

    let used_up = |failure: Failure| {
        failure.then("Then create a new invitation on a member, because this one is used up.")
    };
    // This fails if the cluster uses features of a later release.
    let parsed = cman_config::parse(&config.to_string_lossy(), &files.config)
        .map_err(|problems| used_up(problems.into()))?;
    let stored = refuse_earlier_cluster(&args.start.files, &parsed, &files)
        .and_then(|()| store(&args.start.files, &parsed.config, &files))
        .map_err(used_up)?;
    if args.no_start {
        return common.done(&stored);
    }

    common.tell(&stored);
    let start = Start { name: Some(invitation.node), ..args.start.clone() };
    unit::enable(common, &start);
    start::start_and_wait(common, &start)?;
    common.announce(&describe_membership(common, start.goal)?)
}

fn parse(line: &str, dialect: Dialect) -> Result<Invitation, Failure> {
    Invitation::parse(line).map_err(|error| match error {
        LineError::OtherText => Failure::of(error).with_advice(format!(
            "Use the invitation that `{}` printed on a member. It begins with {WORD}.",
            dialect.invite_command()
        )),
        _ => Failure::of(error),
    })
}

/// The final message, which says whether this node has joined the others and has quorum.
fn describe_membership(common: &Common, goal: Option<Goal>) -> Result<String, Failure> {
    // With this goal, the start has waited only until this node and another one are members.
    if goal == Some(Goal::Together) {
        // If the votes suffice, quorum is about to follow, so do not report "no quorum" too early.
        let is_settled = |status: StatusReply| {
            status.quorum.quorate || status.quorum.votes < status.quorum.needed
        };
        let has_settled =
            || common.connect().and_then(|mut daemon| daemon.status()).is_ok_and(is_settled);
        Deadline::in_seconds(QUORUM_FOLLOWS_WITHIN).wait_until(QUORUM_INTERVAL, has_settled);
    }

    let mut daemon = common.connect()?;
    let StatusReply { node_name, cluster, quorum, .. } = daemon.status()?;
    let nodes = daemon.nodes()?;
    let members = nodes.nodes.into_iter().filter(|node| node.state == NodeState::Member);
    let members: Vec<String> = members.map(|node| node.name).collect();
    if members.len() < 2 {
        return Ok(format!(
            "{node_name} has started and is looking for the other nodes of {cluster}: see `cman \
             status`."
        ));
    }
    let quorum = if quorum.quorate { "quorum" } else { "no quorum yet" };
    let members = members.join(", ");
    Ok(format!("{node_name} has joined {cluster}. Members: {members}. The cluster has {quorum}."))
}

/// Returns the invitation. If `line` is `-`, reads it from standard input.
fn read_line(line: &str) -> Result<String, Failure> {
    if line != "-" {
        return Ok(line.to_owned());
    }
    let mut text = String::new();
    let limit = u64::try_from(LINE_BYTES_MAX).unwrap_or(u64::MAX);
    io::stdin().lock().take(limit).read_to_string(&mut text).map_err(|error| {
        Failure::new(format!("Cannot read the line from standard input: {error}."), "")
    })?;
    Ok(text)
}

/// Checks that the configuration can be written to `path`. Unless `force` is set, an existing file
/// must belong to the same cluster.
fn check_config_path(path: &Path, invitation: &Invitation, force: bool) -> Result<(), Failure> {
    let directory = directory_of(path);
    let writable = fs::create_dir_all(directory)
        .and_then(|()| access(directory, Access::WRITE_OK).map_err(Into::into));
    writable.map_err(|error| {
        Failure::new(
            format!("Cannot write into {}: {error}.", directory.display()),
            "Run this as root, or name another file with --config.",
        )
    })?;

    let cluster = match regular_file::read(path, u64::MAX) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(()),
        Err(_) => None,
        Ok(bytes) => cman_config::parse("", &bytes).ok().map(|parsed| parsed.config.cluster_name),
    };
    if force || cluster.as_ref() == Some(&invitation.cluster) {
        return Ok(());
    }

    let path = path.display();
    let invited = &invitation.cluster;
    let present = match cluster {
        Some(cluster) => {
            format!("belongs to cluster {cluster}, but the invitation is for {invited}")
        }
        None => "exists and cannot be used".to_owned(),
    };
    Err(Failure::new(
        format!("{path} {present}."),
        format!("Use --force to replace it. The old file is kept as {path}.old."),
    ))
}

/// Checks that this machine has the name of the node, or its address.
fn check_machine(node: &str) -> Result<(), Failure> {
    // A matching host name is enough. It need not resolve here, because the configuration that will
    // be fetched usually has the node's address.
    if first_label(&own_node::host_name()).eq_ignore_ascii_case(first_label(node)) {
        return Ok(());
    }
    let Err(error) = own_interface(node, None, OWN_NAME_TIMEOUT, |_| ()) else { return Ok(()) };
    let ResolveError::NotHere { addresses, .. } = error else {
        return Err(Failure::new(
            format!("This machine cannot join as {node}: {error}."),
            "The invitation can still be used.",
        ));
    };

    let addresses: Vec<String> = addresses.iter().map(ToString::to_string).collect();
    let addresses = addresses.join(", ");
    Err(Failure::new(
        format!(
            "This invitation is for {node} with the address {addresses}, which this machine does \
             not have."
        ),
        format!(
            "Use this invitation on {node}. To get one for this machine, run `cman invite NODE` \
             on a member."
        ),
    ))
}

/// Checks that this machine has the address that the configuration gives its node.
fn check_address(node: &str, address: IpAddr) -> Result<(), Failure> {
    own_interface(&address.to_string(), None, Duration::ZERO, |_| ()).map(drop).map_err(|_| {
        Failure::new(
            format!("The cluster has {node} at {address}, but this machine lacks that address."),
            "Bring the network up, or correct `address` with `cman config edit` on a member. The \
             invitation can still be used.",
        )
    })
}

/// Fails if this machine still has the state of an earlier cluster with the same name. The daemon
/// would prefer the stored configuration to the fetched one, unless that has a higher version.
fn refuse_earlier_cluster(
    paths: &DaemonFiles,
    new: &Parsed,
    files: &ClusterFiles,
) -> Result<(), Failure> {
    let own_key = regular_file::read(paths.key(Some(&new.config)), u64::MAX).unwrap_or_default();
    // The inviting cluster is a new one if it has another key, or if it has never had quorum. The
    // latter shows in the fetched configuration, which the member marks only if it has quorum.
    let is_new_cluster =
        !Zeroizing::new(own_key).starts_with(&files.key) || !mark::is_marked(&files.config);
    earlier_cluster::refuse(paths, &new.config.cluster_name, |stored| {
        // The stored configuration does no harm if the fetched one replaces it, or is the same.
        let is_outdated = stored.config.config_version < new.config.config_version;
        is_new_cluster && !is_outdated && stored.content_hash != new.content_hash
    })
}

/// Writes the key and the configuration, and returns a message that names them. The configuration
/// comes last, because systemd may start the daemon as soon as that file exists.
pub(super) fn store(
    paths: &DaemonFiles,
    config: &Config,
    files: &ClusterFiles,
) -> Result<String, Failure> {
    let path = paths.config();
    let key = paths.key(Some(config));
    let mut stored = format!("Stored {}", path.display());
    if !files.key.is_empty() {
        replace(key, &files.key, KEY_MODE)?;
        stored = format!("{stored} and {}", key.display());
    }
    replace(path, &files.config, CONFIG_MODE)?;
    Ok(format!("{stored}."))
}

/// Writes a file. If a different one exists, keeps a copy with the ending `.old`.
fn replace(path: &Path, content: &[u8], mode: u32) -> Result<(), Failure> {
    let keep = || match regular_file::read(path, u64::MAX).map(Zeroizing::new) {
        Ok(old) if *old != content => replace_file::keep(path).map(drop),
        Ok(_) | Err(_) => Ok(()),
    };
    keep().and_then(|()| replace_file::write(path, content, mode)).map_err(|error| {
        Failure::new(format!("Cannot write {}: {error}.", path.display()), "Fix that problem.")
    })
}
