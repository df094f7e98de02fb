//! `cman fence`.

use super::{cli::Global, node::configured_name};
use crate::{
    config::{change, options::Files, watchdog_timeout},
    daemons::fence_service,
    fencing::{
        agent,
        device_test::{self, Tested},
        listing, pacemaker, perform,
        request::{Action, Origin, Request},
    },
    maintenance::waits,
    submit::Cluster,
    ui::{Answer, deadline::Deadline, duration, input::Input, json::Schema, output},
};
use clap::{Args, Subcommand};
use cman_client::ipc::{ErrorCode, fencing::FORMER_MACHINE};
use cman_config::{FenceDevice, Parsed, is_storage_agent};
use cman_edit::{EditableFile, NewGuard, NewMethod, find};
use cman_tool_support::{Failure, background_log};
use cman_types::NodeId;
use serde::Serialize;
use std::{path::Path, time::Duration};

#[derive(Subcommand, Debug)]
pub(super) enum FenceVerb {
    /// List the fence methods of each node
    List,
    /// Give a node a fence method, and test it
    #[command(after_help = "Examples:\n  \
        cman fence add n2 fence_ipmilan lanplus=1 ip=10.0.9.2 username=root password=-\n  \
        cman fence add n1 fence_apc --name pdu ip=10.0.9.9 username=apc password=- port=1\n  \
        cman fence add n2 pdu port=2")]
    Add(Add),
    /// Set up watchdog fencing for all nodes, and test it
    #[command(after_help = "Example:\n  cman fence watchdog pacemakerd postgres")]
    Watchdog(Watchdog),
    /// Remove one or all fence methods of a node
    Remove {
        /// Name or id of the node
        node: String,
        /// The method; by default all
        method: Option<String>,
    },
    /// Check that the fence devices work, without fencing any node
    Test {
        /// Names or ids; by default all nodes that have a method
        #[arg(value_name = "NODE")]
        nodes: Vec<String>,
    },
    /// Fence a node: switch it off, restart it, or cut it off from its storage
    #[command(after_help = "Example:\n  cman fence now n3 --dry-run")]
    Now {
        /// Name or id of the node
        node: String,
        /// Show which agents would run, and change nothing
        #[arg(long)]
        dry_run: bool,
        /// Fence even if this node has no quorum
        #[arg(long)]
        force: bool,
        /// Kill an agent that runs longer than this
        #[arg(long, value_name = "TIME", value_parser = duration::up_to_hours::<24>)]
        timeout: Option<Duration>,
        /// Also report steps that succeed
        #[arg(long)]
        verbose: bool,
    },
    /// Only record a node as fenced; prefer `cman node confirm-off`
    #[command(after_help = "Example:\n  cman fence confirm n3")]
    Confirm {
        /// Name or id of the node
        node: String,
        /// Confirm it for the machine that had this id before it was removed or replaced
        #[arg(long, conflicts_with = "force")]
        former: bool,
        /// Confirm even if this node has no quorum
        #[arg(long)]
        force: bool,
    },
    /// Give a node access to its storage again
    Unfence {
        /// Name or id of the node; by default this one
        node: Option<String>,
        /// Unfence a node that has not returned since it was fenced
        #[arg(long)]
        force: bool,
    },
    /// Print the command that makes Pacemaker use these fence methods
    #[command(after_help = "Example:\n  cman fence pacemaker | sh")]
    Pacemaker,
    /// Fence nodes as they fail; called by cman-fence.service
    Automatic,
}

#[derive(Serialize)]
struct PacemakerCommand<'a> {
    schema: Schema,
    command: &'a str,
}

impl FenceVerb {
    pub(super) fn run(self, global: &Global) -> Result<(), Failure> {
        let base = request(global);
        match self {
            Self::List => global.print(listing::run(&base)?),
            Self::Add(args) => args.run(global, &base),
            Self::Watchdog(args) => args.run(global, &base),
            Self::Remove { node, method } => remove(global, &node, method.as_deref()),
            Self::Test { nodes } => {
                let tested = device_test::devices(&base, &nodes)?;
                report(global, None, &tested, ["The fence devices of", "work"], "")
            }
            Self::Now { node, dry_run, force, timeout, verbose } => {
                let (action, node) = (Action::Fence, Some(node));
                let it = &Request { action, node, dry_run, force, timeout, verbose, ..base };
                carry_out(
                    global,
                    it,
                    "This immediately powers NODE off, reboots it, or cuts it off from its \
                     storage.",
                )?;
                if !dry_run
                    && let Some(wait) =
                        waits::after_fencing(&global.common, &perform::node_name(it)?)
                {
                    global.common.tell(&wait);
                }
                Ok(())
            }
            Self::Confirm { node, former: true, .. } => confirm_former(global, &node),
            Self::Confirm { node, force, .. } => carry_out(
                global,
                &Request { action: Action::Confirm, node: Some(node), force, ..base },
                "Continue only if NODE is powered off. If it is still running, two nodes will \
                 write to shared storage and corrupt the data.",
            ),
            Self::Unfence { node, force } => carry_out(
                global,
                &Request { action: Action::Unfence, node, force, ..base },
                "This gives NODE access to shared storage, and it no longer counts as fenced.",
            ),
            Self::Automatic => {
                let config = global.config.clone();
                let ended =
                    fence_service::run(&Request { origin: Origin::Automatic, config, ..base });
                background_log::flush();
                ended
            }
            Self::Pacemaker => {
                let text = pacemaker::command(&base)?;
                let json = PacemakerCommand { schema: Schema, command: text.trim_end() };
                global.print(Answer::new(text.as_str(), json))
            }
        }
    }
}

/// What all requests have in common. The configuration in force precedes the file.
fn request(global: &Global) -> Request {
    let config = global.config.clone().filter(|_| global.common.connect_admin().is_err());
    let (run_dir, json) = (global.common.run_dir.clone(), global.common.json);
    Request { config, run_dir, json, ..Request::default() }
}

/// Asks, and carries out a request for one node, which is `NODE` in `danger`.
fn carry_out(global: &Global, request: &Request, danger: &str) -> Result<(), Failure> {
    if !request.dry_run {
        global.confirm(&danger.replace("NODE", &perform::node_name(request)?))?;
    }
    perform::run(request)
}

#[derive(Serialize)]
struct Confirmed {
    schema: Schema,
    nodeid: u32,
    recorded: bool,
}

/// The configuration has no name for such a machine (FR-16).
pub(super) fn confirm_former(global: &Global, id: &str) -> Result<(), Failure> {
    let unknown = || {
        Failure::new(
            format!(
                "No service is waiting for a former machine with the id {}.",
                id.escape_debug()
            ),
            "If this confirmation is needed, `cman status` shows the command with the right id.",
        )
    };
    let no_number = || {
        let sentence = format!("`--former` expects a node id, not {}.", id.escape_debug());
        Failure::new(sentence, "`cman status` shows the command with the right id.")
    };
    let node = id.parse().ok().and_then(NodeId::new).ok_or_else(no_number)?;
    global.confirm(&format!(
        "Continue only if the machine that used to have node id {node} is powered off. If it is \
         still running, two nodes will write to shared storage and corrupt the data."
    ))?;
    match global.common.connect_admin()?.record_fencing_of(node, FORMER_MACHINE, 0, "administrator")
    {
        Err(error) if error.code() == Some(ErrorCode::NotFound) => return Err(unknown()),
        result => result?,
    }
    let text = format!("Recorded: you confirmed that the former node {node} is off.\n");
    global
        .print(Answer::new(text, Confirmed { schema: Schema, nodeid: node.get(), recorded: true }))
}

fn remove(global: &Global, node: &str, method: Option<&str>) -> Result<(), Failure> {
    let cluster = global.cluster();
    let node = configured_name(&cluster, node)?;
    let remove = |file: &_| cman_edit::remove_fence_methods(file, &node, method);
    remove(&cluster.configuration()?.config)?;
    let what = method.map_or("all fence methods".to_owned(), |it| format!("the fence method {it}"));
    global.confirm(&format!(
        "This removes {what} of {node}. If a node without a fence method fails, the failover \
         waits for an administrator."
    ))?;
    global.print(change::run(&cluster, &Files::default(), remove)?)
}

#[derive(Args, Debug)]
pub(super) struct Add {
    /// Name or id of the node
    node: String,
    /// A fence agent, such as fence_ipmilan, or the name of an existing device
    #[arg(value_name = "AGENT|DEVICE")]
    agent_or_device: String,
    /// Options of the agent. The value `-` is read from the terminal, or from standard input
    #[arg(value_name = "OPTION=VALUE")]
    options: Vec<String>,
    /// The name of the new device; by default it is named after the agent and the node
    #[arg(long, value_name = "DEVICE")]
    name: Option<String>,
    /// The method to add the device to; use the same one for both power supplies of a node
    #[arg(long, value_name = "NAME")]
    method: Option<String>,
}

/// The name of an option whose value is to be read from standard input.
fn name_of_secret(option: &str) -> Option<&str> {
    option.strip_suffix("=-").filter(|name| !name.contains('='))
}

/// The first node that is unfenced reserves the disks, which locks out all that have no key yet.
fn lockout_warning(parsed: &Parsed, node: &str) -> Option<String> {
    let has_key = |id| parsed.fencing.devices(id).any(FenceDevice::has_storage_agent);
    let is_first = !parsed.config.nodes.iter().any(|other| has_key(other.id));
    is_first.then(|| {
        format!(
            "From now on only {node} can write to these disks, until you have added this fence \
             method to the other nodes too. If another node is using them, its writes will fail."
        )
    })
}

impl Add {
    fn run(&self, global: &Global, request: &Request) -> Result<(), Failure> {
        let cluster = global.cluster();
        let node = configured_name(&cluster, &self.node)?;
        let (device, agent) = self.device(&cluster.configuration()?.config, &node)?;
        if agent.is_some_and(is_storage_agent) {
            global.confirm_outage(|| lockout_warning(&present(&cluster).ok()?, &node))?;
        }
        let asked = self.options.iter().filter_map(|option| name_of_secret(option));
        let mut input = Input::expecting(asked.count());
        let options = self.options.iter().map(|option| match name_of_secret(option) {
            Some(name) => Ok(format!("{name}={}", input.secret(name)?)),
            None => Ok(option.clone()),
        });
        let options = &options.collect::<Result<Vec<_>, Failure>>()?;
        let method = self.method.as_deref();
        let new = NewMethod { node: &node, method, device: &device, agent, options };
        let add = |file: &_| cman_edit::add_fence_method(file, &new);
        let mut change = change::run(&cluster, &Files::default(), add)?;
        let parsed = present(&cluster)?;
        change.messages.extend(listing::earlier_method(&parsed, &node, &device));
        if parsed.fencing.automatic.is_none() {
            let off = "Automatic fencing is off: see `fence_daemon` in cluster.conf(5).";
            change.messages.push(off.to_owned());
        }
        let change = print_change(global, change)?;
        let tested = device_test::new_device(request, &node, &device)?;
        let advice = format!(
            "The method has been saved anyway. Repeat this command with corrected options, or see \
             `cman fence list` and `cman fence remove {node} METHOD`."
        );
        report(global, change, &tested, ["The fence devices of", "work"], &advice)
    }

    /// The name of the device, and its agent unless the command line names a device that exists.
    fn device(&self, file: &EditableFile, node: &str) -> Result<(String, Option<&str>), Failure> {
        let word = self.agent_or_device.as_str();
        let document = file.document()?;
        let devices = find::listed(document.root_element(), "fencedevices", "fencedevice");
        if self.name.is_none() && devices.iter().any(|it| it.attribute("name") == Some(word)) {
            return Ok((word.to_owned(), None));
        }
        if !agent::is_installed(word) {
            return Err(Failure::new(
                format!("{word} is neither a fence device of the cluster nor an installed agent."),
                "`cman fence list` shows the devices. On Debian, the package fence-agents has the \
                 agents: install it on every node.",
            ));
        }
        let program = Path::new(word).file_name().unwrap_or_default().to_string_lossy();
        let default = || format!("{}-{node}", program.trim_start_matches("fence_"));
        Ok((self.name.clone().unwrap_or_else(default), Some(word)))
    }
}

#[derive(Args, Debug)]
pub(super) struct Watchdog {
    /// Programs that must not run without quorum; by default unchanged, initially pacemakerd
    #[arg(value_name = "PROGRAM")]
    programs: Vec<String>,
    /// The watchdog device; by default unchanged, initially /dev/watchdog
    #[arg(long, value_name = "FILE")]
    device: Option<String>,
    /// The time after which the watchdog resets a machine; by default it follows the tolerance
    #[arg(long, value_name = "TIME", value_parser = duration::seconds)]
    watchdog_timeout: Option<u32>,
    /// How long programs may take to stop; by default unchanged, initially 2s
    #[arg(long, value_name = "TIME", value_parser = duration::seconds)]
    stop_time: Option<u32>,
    /// How long to wait until all watchdogs are armed
    #[arg(long, value_name = "TIME", default_value = "20s", value_parser = duration::parse)]
    timeout: Duration,
    /// Turn watchdog fencing off
    #[arg(long, conflicts_with_all = ["programs", "device", "watchdog_timeout", "stop_time"])]
    off: bool,
}

impl Watchdog {
    fn run(&self, global: &Global, request: &Request) -> Result<(), Failure> {
        let (cluster, files) = (global.cluster(), Files::default());
        if self.off {
            global.confirm(
                "This turns watchdog fencing off. The protected programs will keep running \
                 without quorum, and a failed node can be fenced only if it has another fence \
                 method.",
            )?;
            return global.print(change::run(&cluster, &files, cman_edit::remove_guard)?);
        }
        // The test needs the daemon.
        global.common.connect_admin()?;
        let config = present(&cluster)?.config;
        let has_third_vote = config.quorum_device.is_some() || config.voting_witness().is_some();
        if config.two_node || config.nodes.len() < 3 && !has_third_vote {
            return Err(Failure::new(
                "Watchdog fencing needs three nodes, or two nodes and a third vote.",
                "Add a witness with `cman witness add URL`, or a small machine with `cman invite \
                 --votes-only NODE`, or use a power switch: cman-two-nodes(7).",
            ));
        }
        global.confirm(
            "From now on, a machine that loses quorum stops its services and protected programs. \
             If they do not stop in time, its watchdog resets it.",
        )?;
        let guard = NewGuard {
            programs: &self.programs,
            watchdog: self.device.as_deref(),
            timeout: self.watchdog_timeout,
            stop_time: self.stop_time,
        };
        let add = |file: &_| cman_edit::add_guard(file, &guard);
        let mut change = change::run(&cluster, &files, add)?;
        let parsed = present(&cluster)?;
        change.messages.extend(watchdog_timeout::failover_time(&parsed));
        change.messages.extend(watchdog_timeout::shortfall(&parsed.config));
        let change = print_change(global, change)?;

        let tested = device_test::guards(request, Deadline::after(Some(self.timeout)))?;
        let advice = "The configuration has been saved, and each node arms its watchdog as soon \
                      as it has one: see cman-watchdog(7). To undo this, run `cman fence watchdog \
                      --off`.";
        report(global, change, &tested, ["The watchdogs of", "are armed"], advice)
    }
}

fn present(cluster: &Cluster) -> Result<Parsed, Failure> {
    let file = cluster.configuration()?.config;
    Ok(cman_config::parse(file.name(), file.bytes())?)
}

/// Prints a change before its test begins. With `--json` it returns it, as a part of the result.
fn print_change(global: &Global, change: Answer) -> Result<Option<Answer>, Failure> {
    if global.common.json { Ok(Some(change)) } else { global.print(change).map(|()| None) }
}

/// Prints the result of a test. `verdict` surrounds the names of the nodes if all have passed.
fn report(
    global: &Global,
    change: Option<Answer>,
    tested: &Tested,
    [before, after]: [&str; 2],
    advice: &str,
) -> Result<(), Failure> {
    let works = tested.problems.is_empty();
    if global.common.json {
        let answer = match change {
            Some(change) => change.with_fields(tested.json()),
            None => Answer::new("", tested.json()),
        };
        return global.print(answer.with_verdict(works));
    }
    output::text(&tested.text)?;
    if !works {
        return Err(Failure::new(tested.problems.join("\n"), advice));
    }
    output::text(&format!("{before} {} {after}.\n", tested.working.join(", ")))
}
