//! Proposes, stores and announces configurations.

use crate::{
    client_queue::error_replies::error_reply,
    configuration::{
        ActiveConfig, ConfigFileError, ConfigTask, StoredConfig,
        cluster_keys::CarriedKey,
        difference_text::difference_text,
        for_node::{node_config, udp_config},
        parse_content,
        selection::ReadFile,
    },
    context::{Context, StartupInfo},
    engine::{EngineCommand, Snapshot, engine_unavailable, peers},
    events::subscribers::Topic,
    handlers::shutdown,
};
use cman_config::{Config, Parsed};
use cman_io::{regular_file, replace_file};
use cman_ipc::{
    ErrorCode, Message, Notice, Reply,
    event::{ConfigEvent, Event},
};
use cman_node::{Command, ConfigFile, NodeConfig};
use cman_types::{ConfigId, NodeId};
use std::{
    fmt::Display,
    io,
    path::Path,
    sync::Arc,
    time::{Duration, Instant},
};
use tokio::{
    task::spawn_blocking,
    time::{sleep, timeout},
};

/// How long a configuration that could not be written to disk waits for the next attempt.
const WRITE_RETRY_INTERVAL: Duration = Duration::from_secs(10);

/// How long a refused file of the operator waits for the next attempt.
const PROPOSE_AGAIN_INTERVAL: Duration = Duration::from_secs(30);

/// How often the node checks whether earlier keys can be refused.
const KEY_CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// Earlier keys are accepted for so many tokens after all nodes are members: the last datagrams
/// that were sealed with them may be on their way.
const KEY_TOKENS: u32 = 3;

/// The largest configuration that the cluster distributes, in bytes.
const CONTENT_MAX: usize = 1_000_000;

/// Runs the tasks of [`Configuration`](crate::configuration::Configuration) until it is aborted.
pub(crate) async fn run(context: Arc<Context>) {
    let (mut complete_since, mut written_at) = (None, Instant::now());
    context.key_map.set_key_file(context.keys.path().as_deref());
    loop {
        let task = match timeout(KEY_CHECK_INTERVAL, context.configuration.next_task()).await {
            Ok(Some(task)) => task,
            Ok(None) => return,
            Err(_) => {
                retire_keys(&context, &mut complete_since).await;
                let is_missing = context.configuration.state().is_missing_on_disk();
                if is_missing && written_at.elapsed() >= WRITE_RETRY_INTERVAL {
                    written_at = Instant::now();
                    write_files(&context, None).await;
                }
                continue;
            }
        };
        complete_since = None;
        match task {
            ConfigTask::Store { file, adopts, is_voter } => {
                store(&context, file, adopts, is_voter).await;
            }
            ConfigTask::End => return,
            ConfigTask::Switched { id, agreed } => on_switched(&context, id, agreed).await,
            ConfigTask::Refused { id, by, reason } => on_refused(&context, id, by, &reason),
            ConfigTask::Agreed => {
                if context.configuration.state().agree() {
                    // The file of this node may be older.
                    write_files(&context, None).await;
                    tokio::spawn(propose_started_file(context.clone()));
                }
            }
        }
    }
}

/// With its first quorum, the node proposes the operator's file if that is newer (CF-07), and again
/// while the members refuse it: one may still be starting.
async fn propose_started_file(context: Arc<Context>) {
    let Some((parsed, content)) = context.configuration.take_started_file() else { return };
    let version = parsed.config.config_version;
    let path = context.configuration.path().display();
    let changes = difference_text(context.configuration.state().content(), &content);
    tracing::warn!("this node proposes version {version} of {path} to the cluster: {changes}");
    let mut reported = None;
    while version > context.configuration.version() {
        let Err(reply) = propose(&context, parsed.clone(), content.clone()).await else { return };
        let why = match reply {
            Reply::Error(error) => error.text,
            other => format!("{other:?}"),
        };
        if reported.as_ref() != Some(&why) {
            tracing::warn!("version {version} of {path} is proposed again later: {why}");
            reported = Some(why);
        }
        sleep(PROPOSE_AGAIN_INTERVAL).await;
        let is_same = |(_, found): ReadFile| found == content;
        if !context.configuration.read_file().await.is_ok_and(is_same) {
            return; // The operator has another plan by now.
        }
    }
}

/// refuses earlier keys when all configured nodes were members for a while. `since`: when
/// this was the case first.
async fn retire_keys(context: &Context, since: &mut Option<Instant>) {
    if !context.keys.accepts_others() {
        return;
    }
    let Ok(Snapshot { status, .. }) = context.engine.status().await else { return };
    let config = context.configuration.config();
    let is_member = |node: &cman_config::NodeConfig| {
        status.view.as_ref().is_some_and(|view| view.member_of_node(node.id).is_some())
    };
    if !status.working || !config.nodes.iter().all(is_member) {
        *since = None;
        return;
    }
    if since.get_or_insert_with(Instant::now).elapsed() < config.token * KEY_TOKENS {
        return;
    }
    let keys = Arc::clone(&context.keys);
    if let Err(error) = in_thread(move || keys.retire_others()).await {
        tracing::warn!("earlier keys stay in the key file, which cannot be written: {error}");
    }
    let content = context.configuration.state().content().to_vec();
    let Ok(config_content) = context.keys.seal(&content).map(Into::into) else { return };
    if run_command(context, Command::RetireKeys { config_content }).await.is_ok() {
        tracing::info!("all nodes have the present key; earlier ones are refused from now on");
    }
}

/// CF-03: checks and stores a configuration.
async fn store(context: &Arc<Context>, file: ConfigFile, adopts: bool, is_voter: bool) {
    let id = file.id;
    let command = match try_store(context, file, adopts, is_voter).await {
        Ok(config) => Command::AcceptConfig(Box::new(config)),
        Err(reason) => {
            let version = id.version;
            tracing::warn!("version {version} of the configuration is refused here: {reason}");
            Command::RefuseConfig { id, reason }
        }
    };
    if let Err(reply) = run_command(context, command).await {
        tracing::warn!("a new configuration was not answered: {reply:?}");
    }
}

async fn try_store(
    context: &Context,
    file: ConfigFile,
    adopts: bool,
    is_voter: bool,
) -> Result<NodeConfig, String> {
    let ConfigFile { id, content } = file;
    let (key, content) = context.keys.open(&content).ok_or("it is sealed with another key")?;
    let parsed = parse_content(context.configuration.path(), content.clone()).await;
    let mut parsed = parsed.map_err(|error| error.text)?;
    parsed.config = overridden(context, parsed.config)?;
    let cluster = &context.startup.config.cluster_name;
    let found = &parsed.config.cluster_name;
    if found != cluster {
        return Err(format!(
            "it names the cluster {found}, expected {cluster}: the name of a running cluster \
             cannot change"
        ));
    }
    if key.identify(&parsed) != id {
        return Err(
            "its sender counts votes in another way: give `cmand` the same options on all \
                    nodes"
                .to_owned(),
        );
    }
    let own_id = context.startup.own_node.id;
    let is_removed = parsed.config.node(own_id).is_none();
    if is_removed && !(adopts && is_voter) {
        check_removal(context, adopts).await?;
    }
    prepare_network(context, id, &parsed.config).await?;
    let key = prepare_key(context, parsed.config.clone(), id, key).await?;
    let own = context.startup.interface.address;
    let config = node_config(&parsed.config, id, key, own_id, own);
    let storage = context.configuration.storage().clone();
    let next = content.clone();
    let stored = in_thread(move || storage.store_next(&next)).await;
    // The node continues with what the cluster agreed on; `write_files` reports a full disk.
    if !adopts {
        stored.map_err(|error| format!("it cannot be stored: {error}"))?;
    }
    context.configuration.state().store(StoredConfig { id, parsed, content });
    Ok(config)
}

/// A configuration does not name this node.
async fn check_removal(context: &Context, adopts: bool) -> Result<(), String> {
    let name = &context.startup.own_node.name;
    if adopts {
        return Err(format!(
            "it does not name this node; to add the node again, run `cman_tool invite {name}` on a \
             member and the line that it prints here"
        ));
    }
    shutdown::ask_before_removal(context).await.map_err(|why| {
        format!(
            "{why}; stop what needs the cluster there, or remove the node anyway with \
             `ccs_tool delnode {name} --force`"
        )
    })
}

/// What the command line overrides stays so until the daemon ends.
fn overridden(context: &Context, config: Config) -> Result<Config, String> {
    let StartupInfo { configured_id, overrides, .. } = &context.startup;
    // A node that is not configured any more will leave.
    let Some(own_node) = config.node(*configured_id).cloned() else { return Ok(config) };
    let overridden = config.overridden(own_node, overrides);
    overridden.map(|(config, _)| config).map_err(|error| error.to_string())
}

/// CF-09: opens new sockets if a configuration changes the port or the way of multicasts.
async fn prepare_network(context: &Context, id: ConfigId, config: &Config) -> Result<(), String> {
    let config = udp_config(config, &context.startup.interface);
    let command = |answer| EngineCommand::PrepareNetwork { id, config, answer };
    let prepared = context.engine.request(command).await;
    let prepared = prepared.map_err(|error| error.to_string())?;
    for warning in prepared.map_err(|error| error.to_string())? {
        tracing::warn!("{warning}");
    }
    Ok(())
}

/// the node accepts the key of a configuration before the members switch to it.
async fn prepare_key(
    context: &Context,
    config: Config,
    id: ConfigId,
    key: CarriedKey,
) -> Result<Option<u8>, String> {
    let keys = Arc::clone(&context.keys);
    let prepared = spawn_blocking(move || keys.prepare(&config, id, key)).await;
    prepared.map_err(|error| error.to_string())?
}

async fn on_switched(context: &Arc<Context>, id: ConfigId, agreed: bool) {
    let Some(active) = context.configuration.state().switch(id, agreed) else { return };
    let ActiveConfig { version, restart_free, ref earlier_content, ref text, .. } = active;
    // An administrator of another node may have made the change.
    let changes = difference_text(earlier_content, context.configuration.state().content());
    let changes = if changes.is_empty() { changes } else { format!("; changes: {changes}") };
    if restart_free {
        tracing::info!("{text}{changes}");
    } else {
        tracing::warn!("{text}{changes}");
    }
    let key = if switch_key(context, id).await { ", with a new key" } else { "" };
    write_files(context, Some(&active)).await;
    let config = context.configuration.config();
    context.key_map.on_configuration(&config, context.startup.own_node.id);
    context.events.rings.on_configuration(&config);
    let own = context.startup.interface.address;
    if let Err(error) =
        peers::resolve(&config, context.startup.own_node.id, own, context.engine.clone())
    {
        tracing::warn!("cannot resolve the names of new nodes: {error}");
    }
    context.configuration.notify_ended();
    context.events.subscribers.publish(Topic::State, &Message::Notice(Notice::Config { version }));
    let config_event =
        ConfigEvent { config_version: version, other: None, text: active.text + key };
    context.events.publish_now(Event::Config(config_event));
}

/// Returns whether another key replaces the last one.
async fn switch_key(context: &Context, id: ConfigId) -> bool {
    let (keys, before) = (Arc::clone(&context.keys), context.keys.path());
    let switched = spawn_blocking(move || keys.switch(id)).await;
    match (&before, context.keys.path()) {
        (Some(_), None) => tracing::warn!("datagrams are NOT encrypted from now on"),
        (None, Some(_)) => tracing::info!("datagrams are encrypted from now on"),
        _ => {}
    }
    let switched = switched.unwrap_or_else(|error| Err(io::Error::other(error)));
    let is_replaced = matches!(switched, Ok(true)) && before.is_some();
    match switched {
        Ok(_) if is_replaced => tracing::info!("the cluster uses a new key from now on"),
        Ok(_) => {}
        Err(error) => tracing::warn!(
            "the key of version {} cannot be written to the key file: {error}",
            id.version
        ),
    }
    context.key_map.set_key_file(context.keys.path().as_deref());
    is_replaced
}

/// The configuration in force survives a restart from now on, and other programs read it. `switch`:
/// what changed, if this is the first attempt. A removed node keeps the files that name it: a
/// quorum may need its votes after a restart.
async fn write_files(context: &Context, switch: Option<&ActiveConfig>) {
    if context.configuration.config().node(context.startup.own_node.id).is_none() {
        return;
    }
    // Without agreement it is a file that was copied, and stays one.
    if context.configuration.state().is_agreed() {
        store_agreed(context, switch.map(|active| active.earlier)).await;
    }
    // What the cluster never agreed on may contain a change that an operator wants to repeat.
    let known = switch.filter(|active| active.earlier_agreed);
    write_operators_file(context, known.map(|active| active.earlier_content.clone())).await;
    context.write_corosync_file().await;
}

/// `earlier`: the version before it.
async fn store_agreed(context: &Context, earlier: Option<u64>) {
    let storage = context.configuration.storage().clone();
    let content = context.configuration.state().content().to_vec();
    let stored = in_thread(move || match earlier {
        None if storage.agreed().as_ref() == Some(&content) => Ok(()),
        _ => storage.store_agreed(&content, earlier),
    });
    let problem = stored.await.err().map(|error| {
        let version = context.configuration.version();
        format!(
            "version {version} of the configuration is in force, but cannot be stored on this \
             node: {error}; free some space in {}",
            context.startup.state_dir
        )
    });
    if let Some(problem) = &problem {
        tracing::warn!("{problem}");
    }
    context.configuration.state().set_disk_problem(problem);
}

/// A newer file stays: it waits to be proposed. `earlier`: what the cluster agreed on before.
async fn write_operators_file(context: &Context, earlier: Option<Vec<u8>>) {
    let path = context.configuration.path().to_owned();
    let version = context.configuration.version();
    let content = context.configuration.state().content().to_vec();
    let written = in_thread({
        let path = path.clone();
        move || write_unless_newer(&path, version, &content, earlier.as_deref())
    });
    let problem = written.await.err().map(|error| {
        format!(
            "version {version} of the configuration is in force, but cannot be written to {}, \
             which other programs read: {error}",
            path.display()
        )
    });
    if let Some(problem) = &problem {
        tracing::warn!("{problem}");
    }
    context.configuration.state().set_file_problem(problem);
}

fn write_unless_newer(
    path: &Path,
    version: u64,
    content: &[u8],
    earlier: Option<&[u8]>,
) -> io::Result<()> {
    let found = match regular_file::read(path, u64::MAX) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => {
            return replace_file::replace(path, None, content);
        }
        found => found?,
    };
    if found == content {
        return Ok(());
    }
    let found_version = cman_config::parse("", &found).map(|found| found.config.config_version);
    if found_version.as_ref().is_ok_and(|found| *found > version) {
        return Ok(());
    }
    if earlier != Some(&found) {
        keep_replaced(path, version, &found, content)?;
    }
    replace_file::replace(path, Some(&found), content)
}

/// This node never ran with the file: it may contain a change that an operator wants to repeat.
fn keep_replaced(path: &Path, version: u64, found: &[u8], content: &[u8]) -> io::Result<()> {
    let differences = difference_text(found, content);
    if differences.is_empty() {
        return Ok(());
    }
    let kept = replace_file::keep(path)?;
    tracing::warn!(
        "{} is replaced by version {version}, which is in force; the former text is kept in {}; \
         changes: {differences}",
        path.display(),
        kept.display()
    );
    Ok(())
}

fn on_refused(context: &Context, id: ConfigId, by: NodeId, reason: &str) {
    let config = context.configuration.config();
    let name = config.node(by).map_or_else(|| by.to_string(), |node| node.name.clone());
    let why = format!("{name}: {reason}");
    let version = id.version;
    tracing::warn!("version {version} of the configuration does not come into force: {why}");
    context.configuration.state().refuse(id, why);
    context.configuration.notify_ended();
}

async fn in_thread(work: impl FnOnce() -> io::Result<()> + Send + 'static) -> io::Result<()> {
    spawn_blocking(work).await.map_err(io::Error::other)?
}

/// Handles the request that all members use a version. 0 means the version of the file on this
/// node.
pub(crate) async fn set_version(context: &Context, requested_version: u64) -> Reply {
    match request_version(context, requested_version).await {
        Ok(()) => Reply::Done,
        Err(reply) => reply,
    }
}

async fn request_version(context: &Context, requested_version: u64) -> Result<(), Reply> {
    let in_force = context.configuration.version();
    let found = context.configuration.read_file().await;
    if requested_version == in_force {
        // The version in force may be requested again without a readable file.
        return found.map_or(Ok(()), |found| check_for_new_version(context, &found));
    }
    let found = found.map_err(|error: ConfigFileError| error.reply(in_force))?;
    check_for_new_version(context, &found)?;
    let (parsed, content) = found;
    let file_version = parsed.config.config_version;
    let requested = if requested_version == 0 { file_version } else { requested_version };
    if requested < in_force || file_version < in_force {
        return Err(older_version(context, requested.min(file_version), in_force));
    }
    if requested > file_version {
        return Err(missing_version(context, requested, file_version));
    }
    if file_version == in_force {
        return Ok(());
    }
    tracing::info!("a client requested version {file_version} of the configuration");
    propose(context, parsed, content).await
}

async fn propose(context: &Context, mut parsed: Parsed, content: Vec<u8>) -> Result<(), Reply> {
    if content.len() > CONTENT_MAX {
        let text = format!("the file has more than {CONTENT_MAX} bytes");
        return Err(error_reply(ErrorCode::Invalid, text, "remove what the cluster does not need"));
    }
    let failed = |why| error_reply(ErrorCode::Failed, why, "");
    parsed.config = overridden(context, parsed.config).map_err(failed)?;
    let _others_wait = context.configuration.begin_proposal().await;
    let file = context.keys.seal_proposal(&parsed, &content).map_err(failed)?;
    let id = file.id;
    // An earlier proposal may have been refused.
    context.configuration.forget_refusal(id);
    run_command(context, Command::ProposeConfig(file)).await?;
    let Err(why) = context.configuration.wait_for(id).await else { return Ok(()) };
    let in_force = context.configuration.version();
    Err(match why {
        Some(why) => {
            let text = format!("version {in_force} stays in force on all nodes: {why}");
            error_reply(ErrorCode::Refused, text, "")
        }
        None => failed("the members did not decide in time".to_owned()),
    })
}

/// Refuses a file that was changed but has the version in force: no node would use the change.
fn check_for_new_version(context: &Context, (found, _): &ReadFile) -> Result<(), Reply> {
    if !context.configuration.state().lacks_new_version(found) {
        return Ok(());
    }
    let (file, version) = (context.configuration.path().display(), found.config.config_version);
    Err(error_reply(
        ErrorCode::Invalid,
        format!("{file} was changed, but it still has version {version}, which is in force"),
        &advice_for_version(&file),
    ))
}

fn older_version(context: &Context, requested: u64, in_force: u64) -> Reply {
    let file = context.configuration.path().display();
    error_reply(
        ErrorCode::Invalid,
        format!("version {requested} is older than version {in_force}, which is in force"),
        &advice_for_version(&file),
    )
}

/// An old file with a higher version would revert what the cluster changed since.
fn advice_for_version(file: &impl Display) -> String {
    format!(
        "change the present configuration with `ccs_tool edit`; or see `ccs_tool diff {file}`, and \
         raise config_version in {file}"
    )
}

fn missing_version(context: &Context, requested: u64, file_version: u64) -> Reply {
    let file = context.configuration.path().display();
    error_reply(
        ErrorCode::Invalid,
        format!(
            "version {requested} was requested, but {file} on this node has version \
             {file_version}"
        ),
        "copy the new file to this node first, or omit the number to use the version of this \
         file",
    )
}

async fn run_command(context: &Context, command: Command) -> Result<(), Reply> {
    match context.engine.run_command(command).await {
        Ok(Ok(())) => Ok(()),
        Ok(Err(why)) => Err(error_reply(ErrorCode::Refused, why.to_string(), "")),
        Err(error) => Err(Reply::Error(engine_unavailable(error))),
    }
}
