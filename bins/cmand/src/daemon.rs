//! Starts all parts of the daemon, and stops them.
//!
//! The *node* is the state machine of the cluster protocol, and runs in the *engine* thread. The
//! calling thread becomes the *client* thread, which serves local programs until the node ends.

use crate::{
    client_thread::{ClientListeners, ClientThread, Signals},
    configuration::Configuration,
    context::{Clients, Context, StartupInfo},
    corosync::key_map::SharedKeyMap,
    engine::{
        EngineHandle, Outcome, command_queue,
        companion::Companion,
        disk,
        driver::NodeDriver,
        peers, record_file,
        requests::{dispatcher::RequestDispatcher, inbox::Inbox, outbox::Outbox},
        thread::EngineThread,
        transmit::Transmitter,
    },
    events::{Events, history::History, outages::Outages, overlaps::Overlaps},
    flag_files::{blockade_mark::BlockadeMark, removal_mark::RemovalMark},
    health::Health,
    log::Log,
    start::{
        args::Args,
        daemonize::{self, ParentProcess},
        legacy_socket_links, node_setup,
        prepare::{Prepared, log_and_keep, prepare},
        startup_pipe::StartupPipe,
    },
    start_error::StartError,
    state_dir::StateDir,
};
use cman_io::systemd::Systemd;
use cman_io::{clock, interface::interfaces, sched, timer::Timer, waker::Waker};
use cman_ipc::event::{ConfigEvent, Event};
use cman_node::Node;
use cman_record::{Recorder, RecordingCipher, RecordingHeader};
use rustix::fs::Mode;
use std::{
    io::{self, Write},
    sync::{Arc, Mutex},
    thread::JoinHandle,
};

/// The capacity of the queue of commands for the engine thread.
const COMMANDS_MAX: usize = 64;

/// Runs a daemon until it has left the cluster or must stop.
///
/// An error means that the daemon could not start. Everything that the start created is then
/// removed again. Existing files are unchanged, except for the sockets and the process id of a
/// killed daemon.
pub(crate) fn run(args: &Args, log: &Log, pipe: &mut StartupPipe) -> Result<Outcome, StartError> {
    // Everyone may read the file with the process id, and the *lease page*: the shared memory that
    // shows until when this node has quorum. Other files set a stricter mode.
    rustix::process::umask(Mode::WGRP | Mode::WOTH);
    let parent = ParentProcess::bind_lifetime(args.detached)?;
    // The node may be configured through a `corosync.conf`.
    if let Some(file) = args.corosync_file() {
        file.take_over_at_start(&args.config)?;
    }

    let on_wait = |reason: &str| {
        connect_systemd(args.foreground).status(&format!("Cannot start yet: {reason}"));
    };
    // The directories are declared first, so that they are unlocked last if a later step fails.
    let (mut run_dir, mut state_dir, mut prepared) = prepare(args, parent, on_wait)?;
    let memory_locked = log_and_keep(&mut prepared.startup.warnings, sched::lock_memory());

    let systemd = connect_systemd(args.foreground);
    // The runtime starts a thread, which must not receive signals: no handlers are installed yet.
    let runtime = cman_io::signals::while_blocked(crate::blocking::runtime)?;
    let removal_mark = RemovalMark::cleared(&args.run_dir);
    let listeners = {
        let _inside = runtime.enter();
        // Signals are handled before there are sockets, so that a signal during the start removes
        // them.
        let signals = Signals::catch()?;
        let sockets = run_dir.listen()?;
        run_dir.write_pid()?;
        ClientListeners::open(signals, sockets)?
    };
    // Only programs with the old C library need these links, so a failure is just a warning.
    let legacy_links = legacy_socket_links::create(&args.run_dir);
    log_and_keep(&mut prepared.startup.warnings, legacy_links.as_ref().map(drop));

    // This is the last chance to cancel the start before other nodes notice this one.
    parent.check_waiting()?;
    let Started { engine_thread, outbox, context, record_thread } =
        start(args, log, prepared, &mut state_dir, memory_locked)?;

    // The stderr of the `cman_tool` that has started this daemon, if that stays open after
    // detaching.
    let mut tool_stderr = None;
    let outcome = runtime.block_on(async {
        report_start(&context);
        context.write_corosync_file().await;
        context.read_corosync_users().await;
        systemd.ready();
        if args.detached {
            tool_stderr = daemonize::detach(log, args.tied)?;
        }
        // The start has succeeded, so its files are no longer removed.
        run_dir.commit();
        pipe.succeeded(std::process::id());
        let client_thread = ClientThread::new(context.clone(), systemd, listeners, removal_mark);
        Ok(client_thread.run(outbox, engine_thread.outcome).await)
    });

    if outcome.is_err() {
        context.engine.stop();
    }
    if let (Some(mut stderr), Ok(Outcome::Fatal(text))) = (tool_stderr, &outcome) {
        // `cman_tool` may still be waiting for the join. If it has ended, the write fails.
        let _closed = writeln!(stderr, "ended: {text}");
    }
    // Joining cannot fail, because a panic aborts the process.
    let _ended = engine_thread.thread.join();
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

/// The parts of a daemon whose node is running.
struct Started {
    engine_thread: EngineThread,
    outbox: Outbox,
    context: Arc<Context>,
    record_thread: Option<JoinHandle<()>>,
}

/// Creates the node and starts its threads.
fn start(
    args: &Args,
    log: &Log,
    mut prepared: Prepared,
    state_dir: &mut StateDir,
    memory_locked: bool,
) -> Result<Started, StartError> {
    let (commands, queue) = command_queue::bounded(COMMANDS_MAX);
    let engine = EngineHandle { commands, waker: Waker::new()?, control: Arc::default() };
    let inbox = Inbox::new(engine.waker.clone());
    let outbox = Outbox::default();
    let disk = disk::start(state_dir, prepared.state.cluster, engine.clone())?;
    resolve_peers(&prepared, &engine)?;

    let local_addresses = interfaces()?.into_iter().map(|interface| interface.address).collect();
    let history = History::new(state_dir.locked_path());
    let (recorder, record_thread, node) = create_node(args, &prepared)?;
    let lease = Arc::new(prepared.lease);
    // The companion is a second process, which tells the other nodes if this one crashes.
    let companion = Companion::start(&args.run_dir)
        .inspect_err(|error| tracing::warn!("a crash will be noticed late: {error}"))
        .ok();
    let driver = NodeDriver {
        node,
        network: prepared.sockets.network,
        transmitter: Transmitter::default(),
        lease: lease.clone(),
        companion,
        disk,
        stored: Default::default(),
        recorder,
        record_outputs: args.record.is_some(),
        incarnation: prepared.incarnation,
        boot_id: prepared.boot_id,
        cluster: prepared.state.cluster,
        local_addresses,
        waker: engine.waker.clone(),
        timer: Timer::new()?,
        commands: queue,
        dispatcher: RequestDispatcher::new(inbox.clone(), outbox.clone()),
        control: engine.control.clone(),
        progress: Default::default(),
    };

    let warn_without_realtime = |result| log_and_keep(&mut prepared.startup.warnings, result);
    let engine_thread = EngineThread::spawn(driver, !args.no_realtime, warn_without_realtime)
        .inspect_err(|_| {
            if let Some(path) = &args.record {
                record_file::remove_recording(path);
            }
        })?;
    // Other nodes may know this run of the daemon now, so its state file must remain even if a
    // later step fails.
    state_dir.commit();
    if let Some(path) = state_dir.locked_path() {
        record_file::remove_old_crash_recordings(path);
    }
    let Prepared { startup, selection, keys, dirty_flag, .. } = prepared;
    let own_node = startup.own_node.id;
    let outages = Outages::new(state_dir.locked_path(), &history);
    let context = Arc::new(Context {
        engine,
        clients: Clients::new(inbox.with_shortcut(engine_thread.driver.clone())),
        events: Events::new(own_node, history),
        health: Health::new(state_dir.status(), memory_locked, engine_thread.realtime),
        outages,
        overlaps: Overlaps::new(state_dir.locked_path()),
        announcements: Default::default(),
        key_map: SharedKeyMap::new(&startup.config, own_node),
        configuration: Configuration::new(
            &args.config,
            &args.state_dir,
            own_node,
            startup.interface.address,
            &startup.config,
            selection,
        ),
        keys: Arc::new(keys),
        startup,
        dirty_flag,
        blockade_mark: BlockadeMark::in_run_dir(&args.run_dir),
        lease,
        log: log.clone(),
    });
    context.events.rings.on_configuration(&context.startup.config);
    Ok(Started { engine_thread, outbox, context, record_thread })
}

/// Starts to resolve the addresses of the other nodes. These nodes may be using a newer or an older
/// version of the configuration, so the addresses of all known versions are tried.
fn resolve_peers(prepared: &Prepared, engine: &EngineHandle) -> io::Result<()> {
    let StartupInfo { config, own_node, interface, .. } = &prepared.startup;
    let others = prepared.selection.earlier.iter().chain(&prepared.sockets.other_configs);
    for config in [config].into_iter().chain(others) {
        peers::resolve(config, own_node.id, interface.address, engine.clone())?;
    }
    Ok(())
}

/// The recorder, the thread that writes the file of `--record`, and the node.
type NodeParts = (Arc<Mutex<Recorder>>, Option<JoinHandle<()>>, Node);

/// Creates the node, with a recorder of its inputs.
fn create_node(args: &Args, prepared: &Prepared) -> Result<NodeParts, StartError> {
    let setup = node_setup::setup(prepared, &args.run_dir, &args.state_dir)?;
    let (to_file, thread) = match &args.record {
        None => (None, None),
        Some(path) => {
            let (queue, thread) = record_file::start(path)
                .map_err(|source| StartError::Record { path: path.clone(), source })?;
            (Some(queue), Some(thread))
        }
    };

    let now = clock::now();
    let header = RecordingHeader {
        release: env!("CARGO_PKG_VERSION").to_owned(),
        // Outputs double the size of a recording, so they are recorded only for `--record`.
        outputs: to_file.is_some(),
        setup: setup.clone(),
    };
    let recorder = Arc::new(Mutex::new(Recorder::new(now, &header, to_file)));
    record_file::write_on_panic(Arc::clone(&recorder), args.state_dir.clone());
    let cipher = RecordingCipher::new(Box::new(prepared.keys.cipher()), Arc::clone(&recorder));
    Ok((recorder, thread, Node::new(now, setup, Box::new(cipher))))
}

/// Logs the identity of this node, and publishes the first event: the configuration in force.
fn report_start(context: &Context) {
    let StartupInfo { config, own_node, interface, config_file, .. } = &context.startup;
    let config_version = config.config_version;
    let text = format!("cman started with {config_file}");
    context.events.publish_now(Event::Config(ConfigEvent { config_version, other: None, text }));

    let group = context.multicast_group();
    let transport =
        group.map_or("by unicast only".to_owned(), |group| format!("multicast {group}"));
    let encrypted = if config.encryption { "encrypted" } else { "not encrypted" };
    tracing::info!(
        "cmand {} is node {} ({}) of cluster {}, configuration version {}, at {} on {}, ports {} \
         and {}, {transport}, {encrypted}",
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

/// systemd expects notifications only from a process that stays in the foreground.
pub(crate) fn connect_systemd(foreground: bool) -> Systemd {
    if !foreground {
        return Systemd::default();
    }
    let systemd = Systemd::connect();
    systemd
        .inspect_err(|error| tracing::warn!("cannot notify systemd: {error}"))
        .unwrap_or_default()
}
