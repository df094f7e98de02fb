//! `fence_cman`: this program as a fence agent. It switches nothing off. It waits until the guard
//! of a lost node has certainly reset its machine.

use cman_client::{
    Connection, Socket,
    ipc::{
        nodes::{NodeState, NodeStatus},
        status::Flag,
    },
};
use cman_io::clock;
use cman_quorum::{Reset, ResetWait};
use std::{
    error::Error,
    io::{self, Read},
    path::PathBuf,
    process::ExitCode,
    thread::sleep,
    time::Duration,
};

/// The name by which this program is an agent.
pub(crate) const NAME: &str = "fence_cman";
/// How often the daemon is asked.
const INTERVAL: Duration = Duration::from_millis(200);
/// What other agents return for a node that is off.
const IS_OFF: u8 = 2;

const METADATA: &str = r#"<?xml version="1.0"?>
<resource-agent name="fence_cman" shortdesc="Fencing by cman-guard">
<longdesc>
fence_cman reports a lost node as fenced when its cman-guard has certainly reset the machine.
</longdesc>
<parameters>
<parameter name="action" required="1">
<getopt mixed="-o, --action=[action]"/>
<content type="string" default="off"/>
<shortdesc lang="en">Fencing action</shortdesc>
</parameter>
<parameter name="port" required="0">
<getopt mixed="-n, --plug=[node]"/>
<content type="string"/>
<shortdesc lang="en">Name or id of the node</shortdesc>
</parameter>
<parameter name="nodename" required="0">
<getopt mixed="-N, --nodename=[node]"/>
<content type="string"/>
<shortdesc lang="en">The same</shortdesc>
</parameter>
</parameters>
<actions>
<action name="off"/>
<action name="reboot"/>
<action name="status"/>
<action name="monitor"/>
<action name="list"/>
<action name="metadata"/>
<action name="validate-all"/>
</actions>
</resource-agent>
"#;

/// The options of a caller.
#[derive(PartialEq, Eq, Default, Debug)]
struct Options {
    action: Option<String>,
    node: Option<String>,
    run_dir: Option<PathBuf>,
}

impl Options {
    /// As arguments, or as `name=value` lines, which most callers use.
    fn read(arguments: &[String], input: &str) -> Self {
        let short = arguments.chunks_exact(2).filter_map(|pair| match pair {
            [name, value] if name == "-o" => Some(("action", value.as_str())),
            [name, value] if name == "-n" || name == "-N" => Some(("port", value.as_str())),
            _ => None,
        });
        let long = arguments.iter().filter_map(|argument| argument.strip_prefix("--"));
        let lines = long.chain(input.lines().map(str::trim)).filter_map(|it| it.split_once('='));
        let mut options = Self::default();
        for (name, value) in short.chain(lines).filter(|(_, value)| !value.is_empty()) {
            match name {
                "action" | "option" => options.action = Some(value.to_lowercase()),
                "port" | "plug" | "nodename" | "node" => options.node = Some(value.to_owned()),
                "run_dir" => options.run_dir = Some(value.into()),
                _ => {}
            }
        }
        options
    }
}

/// Does what the caller wants. The exit status is that of fence agents.
pub(crate) fn main(arguments: &[String], run_dir: PathBuf) -> ExitCode {
    let mut input = String::new();
    // Callers that give arguments may keep standard input open.
    if arguments.is_empty() && io::stdin().read_to_string(&mut input).is_err() {
        input.clear();
    }
    act(Options::read(arguments, &input), run_dir).unwrap_or_else(|problem| {
        eprintln!("{NAME}: {problem}");
        ExitCode::FAILURE
    })
}

fn act(options: Options, run_dir: PathBuf) -> Result<ExitCode, Box<dyn Error>> {
    let run_dir = options.run_dir.unwrap_or(run_dir);
    let daemon = || Connection::open(&run_dir, Socket::Admin, NAME);
    let node = options.node.as_deref();
    match options.action.as_deref().unwrap_or("off") {
        "metadata" => print!("{METADATA}"),
        "monitor" | "validate-all" => drop(daemon()?),
        "list" => daemon()?.nodes()?.nodes.iter().for_each(|node| println!("{},", node.name)),
        "status" if is_fenced(&find(&mut daemon()?, node)?) => return Ok(IS_OFF.into()),
        // A node that is no member may still run.
        "status" => {}
        "off" | "reboot" => wait_for_reset(&mut daemon()?, node)?,
        other => return Err(format!("the action \"{}\" is unknown", other.escape_debug()).into()),
    }
    Ok(ExitCode::SUCCESS)
}

fn is_fenced(node: &NodeStatus) -> bool {
    node.last_fenced.is_some() && node.state != NodeState::Member
}

fn find(daemon: &mut Connection, name: Option<&str>) -> Result<NodeStatus, Box<dyn Error>> {
    let name = name.ok_or("no node is named: give `port`")?;
    let nodes = daemon.nodes()?.nodes;
    let is_meant = |node: &NodeStatus| node.name == name || node.id.get().to_string() == name;
    let found = nodes.into_iter().find(is_meant);
    found.ok_or_else(|| format!("there is no node {}", name.escape_debug()).into())
}

/// Waits until the guard of a node has reset its machine. A living member is removed from the
/// cluster first, so that its lease ends.
fn wait_for_reset(daemon: &mut Connection, name: Option<&str>) -> Result<(), Box<dyn Error>> {
    let node = find(daemon, name)?;
    if daemon.status()?.flags.contains(&Flag::TwoNode) {
        let why = "two nodes alone cannot rely on a guard: each would take the other one for dead";
        return Err(why.into());
    }
    if is_fenced(&node) {
        return Ok(());
    }
    // This lists the node with its guard. Another program may have done the same.
    let _listed = daemon.start_fencing(node.id, false);
    let open = daemon.open_fencings()?;
    let guard = open.iter().find(|open| open.node == node.id).and_then(|open| open.guard_ms);
    let within = guard.map(|ms| Duration::from_millis(ms.into())).ok_or_else(|| {
        let why = "had no cman-guard, or has not been a member since the cluster started";
        format!("{} {why}, so it is unknown when it stops", node.name)
    })?;
    let was_member = daemon.status()?.has_member(node.id);
    if was_member {
        daemon.kill(node.id)?;
    }
    let mut wait = ResetWait::new(clock::now(), within, was_member);
    loop {
        let status = daemon.status()?;
        let view = status.view.as_ref().map(|view| view.epoch).unwrap_or_default();
        match wait.observe(clock::now(), view, status.has_member(node.id), status.quorum.quorate) {
            // It may have been a member for less than the interval.
            Reset::Done if find(daemon, name)?.joined_epoch == node.joined_epoch => return Ok(()),
            Reset::Done | Reset::Returned => {
                return Err(format!("{} has returned", node.name).into());
            }
            Reset::Pending => sleep(INTERVAL),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn callers_give_options_in_three_ways() {
        let options = |node: &str, action: &str| Options {
            action: Some(action.to_owned()),
            node: Some(node.to_owned()),
            run_dir: None,
        };
        assert_eq!(Options::read(&[], "port=n3\naction=Reboot\nx=1\n"), options("n3", "reboot"));
        let arguments = ["-o", "status", "-n", "n3"].map(str::to_owned);
        assert_eq!(Options::read(&arguments, ""), options("n3", "status"));
        let arguments = ["--action=off", "--plug=3"].map(str::to_owned);
        assert_eq!(Options::read(&arguments, ""), options("3", "off"));
        assert_eq!(Options::read(&[], "\n"), Options::default());
    }
}
