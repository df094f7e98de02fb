//! Starts all parts of the daemon, and stops them.

use crate::{
    companion::Companion,
    configuration::{Configuration, selection::Selection},
    context::{Clients, Context, StartupInfo},
    corosync_file::CorosyncFile,
    engine::{
        EngineCommand, EngineHandle, Outcome,
        driver::NodeDriver,
        network::Network,
        peers, record_file,
        requests::{dispatcher::RequestDispatcher, inbox::Inbox, outbox::Outbox},
        thread::EngineThread,
        transmit::Transmitter,
    },
    events::{Events, history::History},
    health::{Health, StateDirStatus},
    key_map::SharedKeyMap,
    log::Log,
    service::{ClientListeners, Service, Signals, systemd::Systemd},
    start::{
        args::Args,
        daemonize::{self, ParentProcess},
        legacy_socket_links::LegacySocketLinks,
        node_setup,
        prepare::{Prepared, prepare},
        run_dir::RunDir,
        startup_pipe::StartupPipe,
        state_dir::{StateDir, StateWriter},
    },
    start_error::StartError,
};
use cman_config::{Config, NodeConfig};
use cman_io::{
    clock, disk_thread::DiskThread, interface::Interface, sched, state_file::StoredState,
    timer::Timer, waker::Waker,
};
use cman_ipc::event::{ConfigEvent, Event};
use cman_node::Node;
use cman_record::{Recorder, RecordingCipher, RecordingHeader};
use cman_types::NodeId;
use rustix::fs::Mode;
use std::{
    fmt::Display,
    io::{self, Write},
    sync::{Arc, Mutex, mpsc::sync_channel},
    thread::JoinHandle,
};
use tokio::runtime;

/// Commands that may wait for the engine thread.
const COMMANDS_MAX: usize = 64;

/// Runs a daemon until it has left the cluster or must stop.
///
/// # Errors
/// The daemon could not start. Everything that the start created is removed again. Existing files
/// are unchanged, except for sockets and the process id of a daemon that was killed.
pub(crate) fn run(args: &Args, log: &Log, pipe: &mut StartupPipe) -> Result<Outcome, StartError> {
    // Everyone may read the lease page and the process id. Other files set a stricter mode.
    rustix::process::umask(Mode::WGRP | Mode::WOTH);
    let parent = ParentProcess::bind_lifetime(args.detached)?;
    if let Some(file) = CorosyncFile::of(args) {
        file.take_over_at_start(&args.config)?;
    }
    let mut prepared = prepare(args, parent)?;
    let memory_locked = log_and_keep(&mut prepared.warnings, sched::lock_memory());
    let systemd = Systemd::new(args.foreground);
    let runtime = runtime::Builder::new_current_thread().enable_all().build()?;
    let listeners = {
        let _inside = runtime.enter();
        // Signals are handled before there are sockets, so that a signal during the start removes
        // them.
        let signals = Signals::catch()?;
        let sockets = prepared.run_dir.listen()?;
        prepared.run_dir.write_pid()?;
        ClientListeners::open(signals, sockets)?
    };
    // Other clients find the daemon without these links.
    let legacy_links = LegacySocketLinks::create(&args.run_dir);
    log_and_keep(&mut prepared.warnings, legacy_links.as_ref().map(drop));
    // The last check before other nodes notice this one.
    parent.check_waiting()?;
    // The directories are unlocked after everything else has ended.
    let Started { running, outbox, context, state_dir, mut run_dir, record_thread } =
        start(args, log, prepared, memory_locked)?;
    let mut tool_stderr = None;
    let outcome = runtime.block_on(async {
        announce(&context);
        context.write_corosync_file().await;
        systemd.ready();
        if args.detached {
            tool_stderr = daemonize::detach(log, args.tied)?;
        }
        run_dir.commit();
        pipe.succeeded(std::process::id());
        let service = Service::new(context.clone(), systemd, listeners);
        Ok(service.run(outbox, running.outcome).await)
    });
    if outcome.is_err() {
        context.engine.stop();
    }
    if let (Some(mut stderr), Ok(Outcome::Fatal(text))) = (tool_stderr, &outcome) {
        // The tool has usually ended long ago.
        let _closed = writeln!(stderr, "ended: {text}");
    }
    // A panic in the thread would have ended the process.
    let _ended = running.thread.join();
    if let Some(thread) = record_thread {
        let _ended = thread.join();
    }
    if matches!(outcome, Ok(Outcome::Left | Outcome::LeftWithVotes(_))) {
        context.dirty_flag.on_clean_leave();
    }
    drop((state_dir, run_dir, legacy_links));
    // A disk that hangs must not keep the daemon from ending.
    runtime.shutdown_background();
    outcome
}

/// The running parts, and what they need until the end.
struct Started {
    running: EngineThread,
    outbox: Outbox,
    context: Arc<Context>,
    state_dir: StateDir,
    run_dir: RunDir,
    record_thread: Option<JoinHandle<()>>,
}

/// Creates the node and starts its threads.
fn start(
    args: &Args,
    log: &Log,
    mut prepared: Prepared,
    memory_locked: bool,
) -> Result<Started, StartError> {
    let (commands, queue) = sync_channel(COMMANDS_MAX);
    let engine = EngineHandle { commands, waker: Waker::new()?, control: Arc::default() };
    let (inbox, outbox) = (Inbox::new(engine.waker.clone()), Outbox::default());
    let state_dir_status = Arc::new(StateDirStatus::new(prepared.state_dir.problem()));
    let disk =
        start_disk(prepared.state_dir.writer(), engine.clone(), Arc::clone(&state_dir_status))?;
    resolve_peers(&prepared, &engine)?;
    let (recorder, record_thread, node) = create_node(args, &prepared)?;
    let lease = Arc::new(prepared.lease);
    let companion = Companion::start(&args.run_dir)
        .inspect_err(|error| tracing::warn!("a crash will be noticed late: {error}"))
        .ok();
    let driver = NodeDriver {
        node,
        network: Network::new(prepared.networks),
        transmitter: Transmitter::default(),
        lease: lease.clone(),
        companion,
        disk,
        recorder,
        record_outputs: args.record.is_some(),
        incarnation: prepared.incarnation,
        boot_id: prepared.boot_id,
        local_addresses: prepared.local_addresses,
        waker: engine.waker.clone(),
        timer: Timer::new()?,
        commands: queue,
        dispatcher: RequestDispatcher::new(inbox.clone(), outbox.clone()),
        control: engine.control.clone(),
        progress: Default::default(),
    };
    let note = |realtime| log_and_keep(&mut prepared.warnings, realtime);
    let running = EngineThread::spawn(driver, !args.no_realtime, note)
        .inspect_err(|_| args.record.iter().for_each(|path| record_file::remove_recording(path)))?;
    let Prepared {
        selection,
        keys,
        config,
        own_node,
        configured_id,
        mut state_dir,
        run_dir,
        dirty_flag,
        interface,
        warnings,
        ..
    } = prepared;
    // Other nodes know this incarnation now, so its state file must remain.
    state_dir.commit();
    state_dir.locked_path().into_iter().for_each(record_file::remove_old_crash_recordings);
    let startup = startup_info(args, config, own_node, configured_id, interface, warnings);
    let context = Arc::new(Context {
        engine,
        clients: Clients::new(inbox.with_shortcut(running.driver.clone())),
        events: Events::new(startup.own_node.id, History::new(state_dir.locked_path())),
        health: Health::new(state_dir_status, memory_locked, running.realtime),
        announcements: Default::default(),
        key_map: SharedKeyMap::new(&startup.config, startup.own_node.id),
        configuration: configuration(args, &startup, selection),
        keys,
        startup,
        dirty_flag,
        lease,
        log: log.clone(),
    });
    context.events.rings.on_configuration(&context.startup.config);
    Ok(Started { running, outbox, context, state_dir, run_dir, record_thread })
}

fn configuration(args: &Args, startup: &StartupInfo, selection: Selection) -> Configuration {
    let own_node = startup.own_node.id;
    Configuration::new(&args.config, &args.state_dir, own_node, &startup.config, selection)
}

/// The others may have the addresses of the newest file, or still the earlier ones.
fn resolve_peers(prepared: &Prepared, engine: &EngineHandle) -> io::Result<()> {
    let others = prepared.selection.earlier.iter().chain(&prepared.others);
    [&prepared.config].into_iter().chain(others).try_for_each(|config| {
        peers::resolve(config, prepared.own_node.id, prepared.interface.address, engine.clone())
    })
}

fn startup_info(
    args: &Args,
    config: Config,
    own_node: NodeConfig,
    configured_id: NodeId,
    interface: Interface,
    warnings: Vec<String>,
) -> StartupInfo {
    StartupInfo {
        config,
        config_file: args.config.display().to_string(),
        state_dir: args.state_dir.display().to_string(),
        corosync_file: CorosyncFile::of(args),
        requested_votes: args.requested_votes.vote_changes(own_node.id),
        overrides: args.overrides.clone().into(),
        configured_id,
        own_node,
        interface,
        warnings,
    }
}

type NodeParts = (Arc<Mutex<Recorder>>, Option<JoinHandle<()>>, Node);

/// Creates the node, with a recorder of its inputs.
fn create_node(args: &Args, prepared: &Prepared) -> Result<NodeParts, StartError> {
    let setup = node_setup::setup(prepared)?;
    let (to_file, thread) = match &args.record {
        None => (None, None),
        Some(path) => {
            let (queue, thread) = record_file::start(path)
                .map_err(|source| StartError::Record { path: path.clone(), source })?;
            (Some(queue), Some(thread))
        }
    };
    let now = clock::now();
    let described = RecordingHeader {
        release: env!("CARGO_PKG_VERSION").to_owned(),
        // Outputs double the size of a recording, so they are recorded only for `--record`.
        outputs: to_file.is_some(),
        setup: setup.clone(),
    };
    let recorder = Arc::new(Mutex::new(Recorder::new(now, &described, to_file)));
    record_file::write_on_panic(Arc::clone(&recorder), args.state_dir.clone());
    let cipher = RecordingCipher::new(Box::new(prepared.keys.cipher()), Arc::clone(&recorder));
    Ok((recorder, thread, Node::new(now, setup, Box::new(cipher))))
}

/// Starts the thread that writes the state file. It reports each write to the node.
fn start_disk(
    mut writer: StateWriter,
    engine: EngineHandle,
    state_dir_status: Arc<StateDirStatus>,
) -> Result<DiskThread, StartError> {
    let store = move |state: &StoredState| writer.store(state);
    let disk = DiskThread::spawn(store, move |result| match result {
        Ok(state) => {
            if state_dir_status.set(None) {
                tracing::info!("the state directory can be written again");
            }
            engine.send_blocking(EngineCommand::StateStored(state.vote_state.version));
        }
        Err((error, _)) => {
            if state_dir_status.set(Some(error.to_string())) {
                tracing::warn!("{error}; continuing without stored state, and trying again");
            }
        }
    })?;
    Ok(disk)
}

/// Logs an error and keeps it for `status`. Returns whether there was none.
fn log_and_keep(warnings: &mut Vec<String>, result: Result<(), impl Display>) -> bool {
    match result {
        Ok(()) => true,
        Err(error) => {
            tracing::warn!("{error}");
            warnings.push(error.to_string());
            false
        }
    }
}

/// Logs the identity of this node, and publishes the first event: the configuration in force.
fn announce(context: &Context) {
    let StartupInfo { config, own_node, interface, config_file, .. } = &context.startup;
    let config_version = config.config_version;
    let text = format!("version {config_version} of {config_file} is in force");
    context.events.publish_now(Event::Config(ConfigEvent { config_version, other: None, text }));
    let group = context.multicast_group();
    let by = group.map_or("by unicast only".to_owned(), |group| format!("multicast {group}"));
    let encrypted = if config.encryption { "encrypted" } else { "not encrypted" };
    tracing::info!(
        "cmand {} is node {} ({}) of cluster {}, configuration version {}, at {} on {}, ports {} \
         and {}, {by}, {encrypted}",
        env!("CARGO_PKG_VERSION"),
        own_node.id,
        own_node.name,
        config.cluster_name,
        config.config_version,
        interface.address,
        interface.name,
        config.port,
        config.data_port(),
    );
}
