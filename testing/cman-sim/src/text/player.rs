//! Runs the commands of a text scenario in a simulated cluster, and returns what each one prints.
//! The table in [`super`] describes the commands.
//!
//! While time passes, the world writes events and traced frames into its [`Script`]. These lines
//! are the output of most commands.

use cman_node::Command as NodeCommand;
use cman_types::{NodeId, ViewId};
use core::time::Duration;
use std::{collections::BTreeMap, rc::Rc};

use super::{command::Command, words};
use crate::{
    checkers::messages::Phase,
    cluster::Cluster,
    host::Host,
    scenarios::helpers,
    violation::Check,
    world::{Options, QuickViews, World, script::Script},
};

/// The frames of view changes, which appear in the output unless a scenario ignores them.
const TRACED_BY_DEFAULT: [&str; 11] = [
    "Propose",
    "FlushReply",
    "Nack",
    "InstallPending",
    "RecoveryPlan",
    "RecoveryStatus",
    "Install",
    "ViewSuperseded",
    "Leave",
    "Stopped",
    "ChangeVotes",
];

/// With more nodes, the output would be too long to read.
const NODES_MAX: usize = 9;

/// How long it may take until all nodes are in one view.
const FORMATION_TIME_MAX: Duration = Duration::from_secs(30);

/// Runs one scenario. It has no world, which is the simulated cluster, until the command `nodes` or
/// `hosts` creates one.
#[derive(Debug, Default)]
pub(super) struct Player {
    world: Option<World>,
    quick_views: QuickViews,
}

impl Player {
    /// Runs a command and returns its output. Fails if the command is not possible, or if an
    /// invariant is broken while it runs.
    pub(super) fn play(&mut self, command: &Command) -> Result<Vec<String>, String> {
        if let Command::Begin { count, started, seed } = command {
            return self.begin(*count, *started, *seed);
        }
        if *command == Command::QuickViews {
            self.quick_views = QuickViews::Everywhere;
            return Ok(Vec::new());
        }

        let world = self.world.as_mut().ok_or("`nodes N` or `hosts N` comes first")?;
        let count = world.hosts.len();
        if hosts(command).iter().any(|host| *host >= count) {
            return Err(format!("there are {count} nodes"));
        }
        match command {
            Command::ShowViews => return Ok(views(world)),
            Command::ShowDelivered => return Ok(delivered(world)),
            command => {
                if let Err(violation) = execute(world, command) {
                    let trace = take_output(world).join("\n");
                    return Err(format!("broken: {violation}\n{trace}").trim_end().to_owned());
                }
            }
        }
        Ok(take_output(world))
    }

    fn begin(&mut self, count: usize, started: bool, seed: u64) -> Result<Vec<String>, String> {
        if !(1..=NODES_MAX).contains(&count) {
            return Err(format!("1 to {NODES_MAX} nodes are possible"));
        }

        let options = Options { quick_views: self.quick_views, ..Options::quiet(seed) };
        let mut world = World::new(Cluster::plain(count), options);
        world.script = Some(Script::default());
        if started {
            form(&mut world).map_err(|violation| format!("broken: {violation}"))?;
        }

        if let Some(script) = &mut world.script {
            script.traced.extend(TRACED_BY_DEFAULT.into_iter().map(str::to_owned));
            script.lines.clear();
        }
        world.start_delivery_log();
        let views = views(&world);
        self.world = Some(world);
        Ok(views)
    }
}

/// Starts all nodes and waits for their view. The first node starts alone, so that it becomes the
/// coordinator.
fn form(world: &mut World) -> Check {
    let all: Vec<usize> = (0..world.hosts.len()).collect();
    world.start(0);
    helpers::wait_together(world, FORMATION_TIME_MAX, &[0])?;
    for &host in &all {
        world.start(host);
    }
    helpers::wait_together(world, FORMATION_TIME_MAX, &all)?;
    world.run_for(helpers::token_timeout(world) * 2)
}

/// The hosts that a command names.
fn hosts(command: &Command) -> Vec<usize> {
    match command {
        Command::Start(hosts)
        | Command::Crash(hosts)
        | Command::Dirty(hosts)
        | Command::Await { hosts, .. } => hosts.clone(),
        Command::Config { host, .. }
        | Command::Stall(host, _)
        | Command::Leave { host, .. }
        | Command::Send { host, .. } => {
            vec![*host]
        }
        Command::Kill { host, target } => vec![*host, *target],
        Command::Drop(losses) => {
            losses.iter().flat_map(|loss| [loss.from, loss.to]).flatten().collect()
        }
        _ => Vec::new(),
    }
}

fn execute(world: &mut World, command: &Command) -> Check {
    match command {
        Command::Config { host, version } => {
            Rc::make_mut(&mut world.hosts[*host].cluster).config_version = *version;
            // With another configuration the host is in another cluster, which is not checked.
            world.hosts[*host].observed = false;
        }
        Command::Start(hosts) => {
            for &host in hosts {
                world.start(host);
            }
        }
        Command::Crash(hosts) => world.crash_together(hosts),
        Command::Stall(host, span) => world.stall(*host, *span),
        Command::Leave { host, remove } => {
            send_command(world, *host, NodeCommand::Leave { remove: *remove })
        }
        Command::Kill { host, target } => {
            let node = world.hosts[*target].node;
            send_command(world, *host, NodeCommand::Kill { node, because: String::new() });
        }
        Command::Dirty(hosts) => {
            for &host in hosts {
                send_command(world, host, NodeCommand::SetDirty);
            }
        }
        Command::Send { host, count, size, safe } => {
            for _ in 0..*count {
                if world.send_message(*host, *size, *safe).is_none() {
                    add_output(world, format!("{:?} takes no message", world.hosts[*host].node));
                }
            }
        }
        Command::Strike(fault, point) => {
            let times = 1;
            world.arm(*point, *fault, times);
        }
        Command::Pass => world.release(),
        Command::Run(span) => world.run_for(*span)?,
        Command::Await { hosts, within } => {
            let begin = world.now;
            helpers::wait_together(world, *within, hosts)?;

            // The time is rounded to tenths of a second.
            const TENTH_SECOND_NS: u64 = 100_000_000;
            let tenths = (world.now - begin + TENTH_SECOND_NS / 2) / TENTH_SECOND_NS;
            add_output(world, format!("after {}.{} s", tenths / 10, tenths % 10));
        }
        command => update_script(world, command),
    }
    world.failure()
}

/// Sends a command to the node on a host. A refusal becomes a line of the output.
fn send_command(world: &mut World, host: usize, command: NodeCommand) {
    if let Err(refusal) = world.command(host, command) {
        add_output(world, format!("{:?} refuses: {refusal}", world.hosts[host].node));
    }
}

/// Changes the losses and the traced frames.
fn update_script(world: &mut World, command: &Command) {
    let Some(script) = &mut world.script else { return };
    match command {
        Command::Drop(losses) => script.losses.extend(losses.iter().cloned()),
        Command::Trace(kinds) => script.traced.extend(kinds.iter().cloned()),
        Command::Ignore(kinds) => script.traced.retain(|kind| !kinds.contains(kind)),
        _ => {}
    }
}

fn add_output(world: &mut World, line: String) {
    if let Some(script) = &mut world.script {
        script.lines.push(line);
    }
}

/// The lines written since the last call. A repeated frame is counted on the line of its first
/// copy.
fn take_output(world: &mut World) -> Vec<String> {
    let lines = world.script.as_mut().map(|script| core::mem::take(&mut script.lines));
    let mut counted: Vec<(String, usize)> = Vec::new();
    for line in lines.unwrap_or_default() {
        let is_frame = line.contains(" -> ");
        match counted.iter_mut().find(|(known, _)| is_frame && *known == line) {
            Some((_, count)) => *count += 1,
            None => counted.push((line, 1)),
        }
    }

    let shown = |(line, count)| match count {
        1 => line,
        count => format!("{line} ({count} times)"),
    };
    counted.into_iter().map(shown).collect()
}

/// The view of each node; nodes in the same view share a line.
fn views(world: &World) -> Vec<String> {
    let mut states: Vec<(String, Vec<NodeId>)> = Vec::new();
    for host in &world.hosts {
        let state = state(world, host);
        match states.iter_mut().find(|(known, _)| *known == state) {
            Some((_, nodes)) => nodes.push(host.node),
            None => states.push((state, vec![host.node])),
        }
    }
    let shown = |(state, nodes): (String, Vec<NodeId>)| format!("{} {state}", words::nodes(nodes));
    states.into_iter().map(shown).collect()
}

fn state(world: &World, host: &Host) -> String {
    let Some(running) = &host.running else { return "off".to_owned() };
    let Some(view) = &running.view else { return "in no view".to_owned() };
    // A node is frozen while it takes part in a view change.
    let frozen = if running.node.is_working() { "" } else { ", frozen or lost" };
    let quorate = if host.claims_quorum(world.now) { "quorate" } else { "not quorate" };
    format!("in {} {}, {quorate}{frozen}", words::view(view.id), words::nodes(view.nodes()))
}

/// The messages that were delivered since the last call, with one line for each node and view.
/// `7:n1#3` is the third message of n1, at position 7 of the view's sequence. A message that never
/// got a position has a dash instead. "at the end" marks the messages that were delivered only
/// while the view was ending, and "transitional" those of them that departed members may not have
/// delivered.
fn delivered(world: &mut World) -> Vec<String> {
    let mut lines: BTreeMap<(usize, ViewId), String> = BTreeMap::new();
    let mut phases: BTreeMap<(usize, ViewId), Phase> = BTreeMap::new();
    for delivery in world.logged_deliveries() {
        let key = (delivery.host, delivery.view);
        let line = lines.entry(key).or_default();
        let previous_phase = phases.insert(key, delivery.phase).unwrap_or(Phase::Working);
        if previous_phase != delivery.phase {
            line.push_str(match delivery.phase {
                Phase::Working => "",
                Phase::Closing => " | at the end:",
                Phase::Transitional => " | transitional:",
            });
        }
        let position = match delivery.number {
            0 => "-".to_owned(),
            position => position.to_string(),
        };
        line.push_str(&format!(
            " {position}:{:?}#{}",
            delivery.key.sender.node, delivery.key.number
        ));
    }
    world.start_delivery_log();

    let node = |host: usize| world.hosts[host].node;
    let lines = lines.into_iter();
    let shown = |((host, view), line)| format!("{:?} in {}:{line}", node(host), words::view(view));
    let lines: Vec<_> = lines.map(shown).collect();
    if lines.is_empty() { vec!["nothing".to_owned()] } else { lines }
}
