//! The subcommands of `cman fence`, which set up fencing, test it, and fence nodes by hand.
//!
//! An *agent* is a program such as `fence_ipmilan`. A *device* is an agent with its options, and a
//! *method* of a node lists the devices that together fence that node.
//!
//! With watchdog fencing, a node that loses quorum fences itself. A program called the *guard*
//! stops the *protected* programs there, which are those that must not run without quorum. If they
//! do not stop in time, it lets the watchdog reset the machine.

use super::{cli::Global, node::configured_name};
use crate::{
    cluster::{
        commands::{leaving::Consequences, stop, unit},
        options,
    },
    config::{change, options::Files, watchdog_timeout},
    daemons::fence_service,
    fencing::{
        agent,
        device_test::{self, Tested},
        listing, pacemaker, perform,
        request::{Action, Origin, Request},
    },
    maintenance::waits,
    service,
    submit::Cluster,
    ui::{Answer, deadline::Deadline, duration, input::Input, json::Schema, output},
};
use clap::{Args, Subcommand, builder::BoolishValueParser};
use cman_client::ipc::{ErrorCode, fencing::FORMER_MACHINE};
use cman_config::{FenceDevice, Parsed, is_storage_agent};
use cman_edit::{EditableFile, NewGuard, NewMethod, find};
use cman_tool_support::{Failure, background_log};
use cman_types::NodeId;
use serde::Serialize;
use std::{path::Path, process::Command, time::Duration};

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
    #[command(after_help = "Examples:\n  cman fence watchdog pacemakerd postgres\n  \
                      cman fence watchdog --test")]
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

/// The result of `cman fence pacemaker --json`.
#[derive(Serialize)]
struct PacemakerCommand<'a> {
    schema: Schema,
    command: &'a str,
}

impl FenceVerb {
    pub(super) fn run(self, global: &Global) -> Result<(), Failure> {
        let base = base_request(global);
        match self {
            Self::List => global.print(listing::run(&base)?),
            Self::Add(args) => args.run(global, &base),
            Self::Watchdog(args) => args.run(global, &base),
            Self::Remove { node, method } => remove(global, &node, method.as_deref()),
            Self::Test { nodes } => {
                let tested = device_test::devices(&base, &nodes)?;
                print_test(global, None, &tested, TestSubject::Devices, "")
            }
            Self::Now { node, dry_run, force, timeout, verbose } => {
                let action = Action::Fence;
                let node = Some(node);
                fence_now(
                    global,
                    &Request { action, node, dry_run, force, timeout, verbose, ..base },
                )
            }
            Self::Confirm { node, former: true, .. } => confirm_former(global, &node),
            Self::Confirm { node, force, .. } => confirm_and_run(
                global,
                &Request { action: Action::Confirm, node: Some(node), force, ..base },
                "Continue only if NODE is powered off. If it is still running, two nodes will \
                 write to shared storage and corrupt the data.",
            ),
            Self::Unfence { node, force } => confirm_and_run(
                global,
                &Request { action: Action::Unfence, node, force, ..base },
                "This gives NODE access to shared storage, and it no longer counts as fenced.",
            ),
            Self::Automatic => {
                let config = global.config.clone();
                let result =
                    fence_service::run(&Request { origin: Origin::Automatic, config, ..base });
                background_log::flush();
                result
            }
            Self::Pacemaker => {
                let text = pacemaker::command(&base)?;
                let json = PacemakerCommand { schema: Schema, command: text.trim_end() };
                global.print(Answer::new(text.as_str(), json))
            }
        }
    }
}

/// Returns a request with the fields that all subcommands share. The file that `--config` names is
/// used only if the daemon cannot be reached, because the configuration in force takes precedence.
fn base_request(global: &Global) -> Request {
    let uses_file = global.config.is_some() && global.common.connect_admin().is_err();
    Request {
        config: if uses_file { global.config.clone() } else { None },
        run_dir: global.common.run_dir.clone(),
        json: global.common.json,
        ..Request::default()
    }
}

fn fence_now(global: &Global, request: &Request) -> Result<(), Failure> {
    confirm_and_run(
        global,
        request,
        "This immediately powers NODE off, reboots it, or cuts it off from its storage.",
    )?;

    // Under long timeouts, as during a maintenance, the fenced node still counts as a member for a
    // while. Tell the operator that its services do not move at once.
    if !request.dry_run
        && let Some(note) = waits::after_fencing(&global.common, &perform::node_name(request)?)
    {
        global.common.tell(&note);
    }
    Ok(())
}

/// Asks for confirmation, and then carries out a request for one node. In the warning `danger`, the
/// word `NODE` is replaced with the name of that node.
fn confirm_and_run(global: &Global, request: &Request, danger: &str) -> Result<(), Failure> {
    if !request.dry_run {
        global.confirm(&danger.replace("NODE", &perform::node_name(request)?))?;
    }
    perform::run(request)
}

/// The result of [`confirm_former`] for `--json`.
#[derive(Serialize)]
struct Confirmed {
    schema: Schema,
    nodeid: u32,
    recorded: bool,
}

/// Records the operator's statement that a former machine is powered off.
///
/// If a node is removed or replaced while its machine may still be writing to shared storage, its
/// services wait until that machine is known to be off (FR-16). The configuration no longer has a
/// name for the machine, so the operator gives the node id that it used to have.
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
    let not_an_id = || {
        let sentence = format!("`--former` expects a node id, not {}.", id.escape_debug());
        Failure::new(sentence, "`cman status` shows the command with the right id.")
    };

    let node = id.parse().ok().and_then(NodeId::new).ok_or_else(not_an_id)?;
    global.confirm(&format!(
        "Continue only if the machine that used to have node id {node} is powered off. If it is \
         still running, two nodes will write to shared storage and corrupt the data."
    ))?;

    // The request has a field for the time of the fencing, which is ignored for a former machine.
    let time = 0;
    let agent = "administrator";
    match global.common.connect_admin()?.record_fencing_of(node, FORMER_MACHINE, time, agent) {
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
    // Try the edit on a copy, so that a mistake is reported before the operator has to confirm.
    remove(&cluster.configuration()?.config)?;

    let what =
        method.map_or("all fence methods".to_owned(), |name| format!("the fence method {name}"));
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

/// Returns a warning if `node` is the first to get a method that fences through disk reservations.
/// When that node is given access to the disks, it reserves them, which locks out every node that
/// has no such method yet. The caller has checked that the new method is of that kind.
fn lockout_warning(parsed: &Parsed, node: &str) -> Option<String> {
    let has_storage_method = |id| parsed.fencing.devices(id).any(FenceDevice::has_storage_agent);
    let is_first = !parsed.config.nodes.iter().any(|other| has_storage_method(other.id));
    is_first.then(|| {
        format!(
            "From now on only {node} can write to these disks, until you have added this fence \
             method to the other nodes too. If another node is using them, its writes will fail."
        )
    })
}

impl Add {
    /// Tests the device, and adds the fence method to the configuration if it works (FR-23).
    fn run(&self, global: &Global, request: &Request) -> Result<(), Failure> {
        let cluster = global.cluster();
        let node = configured_name(&cluster, &self.node)?;
        let present = cluster.configuration()?.config;
        let (device, agent) = self.device(&present, &node)?;
        if agent.is_some_and(is_storage_agent) {
            global
                .confirm_outage(|| lockout_warning(&parsed_configuration(&cluster).ok()?, &node))?;
        }

        let options = &self.options_with_secrets()?;
        let method = self.method.as_deref();
        let new = NewMethod { node: &node, method, device: &device, agent, options };
        let add = |file: &_| cman_edit::add_fence_method(file, &new);

        // An edit that leaves the configuration invalid is explained by `change::run`.
        let mut tested = None;
        if let Ok(proposed) = cman_config::parse(present.name(), &add(&present)?.bytes) {
            tested = device_test::before_adding(request, &proposed, &node, &device)?;
        }
        if let Some(tested) = tested.as_ref().filter(|tested| !tested.problems.is_empty()) {
            let advice = "Nothing was changed. Repeat this command with corrected options.";
            return print_test(global, None, tested, TestSubject::Devices, advice);
        }

        let mut change = change::run(&cluster, &Files::default(), add)?;
        let parsed = parsed_configuration(&cluster)?;
        change.messages.extend(listing::earlier_method(&parsed, &node, &device));
        if parsed.fencing.automatic.is_none() {
            let off = "Automatic fencing is off: see `fence_daemon` in cluster.conf(5).";
            change.messages.push(off.to_owned());
        }
        let change = print_change(global, change)?;

        let test_now = || device_test::new_device(request, &parsed, &node, &device);
        let advice = format!(
            "The method has been saved, but counts only while the disks keep {node} out. Repeat \
             this command with corrected options, or run `cman fence remove {node} METHOD`."
        );
        print_test(
            global,
            change,
            &tested.map_or_else(test_now, Ok)?,
            TestSubject::Devices,
            &advice,
        )
    }

    /// Returns the options of the agent, with each value that is given as `-` read from standard
    /// input.
    fn options_with_secrets(&self) -> Result<Vec<String>, Failure> {
        let secrets = self.options.iter().filter_map(|option| name_of_secret(option));
        let mut input = Input::expecting(secrets.count());
        let options = self.options.iter().map(|option| match name_of_secret(option) {
            Some(name) => Ok(format!("{name}={}", input.secret(name)?)),
            None => Ok(option.clone()),
        });
        options.collect()
    }

    /// Interprets the argument `AGENT|DEVICE`. If it names an existing device, and `--name` does
    /// not ask for a new one, returns that name and no agent. Otherwise returns the name for a new
    /// device, and its agent.
    fn device(&self, file: &EditableFile, node: &str) -> Result<(String, Option<&str>), Failure> {
        let word = self.agent_or_device.as_str();
        let document = file.document()?;
        let devices = find::listed(document.root_element(), "fencedevices", "fencedevice");
        let is_device = devices.iter().any(|device| device.attribute("name") == Some(word));
        if self.name.is_none() && is_device {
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
    /// Count an untested watchdog, softdog, or that of a virtual machine; never for real data
    #[arg(long, value_name = "yes|no", num_args = 0..=1, require_equals = true)]
    #[arg(default_missing_value = "yes", value_parser = BoolishValueParser::new())]
    #[arg(hide_possible_values = true)]
    risk_data_loss: Option<bool>,
    /// Leave the cluster, and let the watchdog RESET THIS MACHINE, after which it counts as fencing
    #[arg(long, conflicts_with_all = SETTINGS)]
    test: bool,
    /// Turn watchdog fencing off
    #[arg(long, conflicts_with_all = SETTINGS, conflicts_with = "test")]
    off: bool,
}

/// The arguments of [`Watchdog`] that change the settings.
const SETTINGS: [&str; 5] =
    ["programs", "device", "watchdog_timeout", "stop_time", "risk_data_loss"];

impl Watchdog {
    /// Turns watchdog fencing on and waits until all watchdogs are armed, or turns it off.
    fn run(&self, global: &Global, request: &Request) -> Result<(), Failure> {
        let cluster = global.cluster();
        let files = Files::default();
        if self.test {
            return test_reset(global, &parsed_configuration(&cluster)?);
        }
        if self.off {
            global.confirm(
                "This turns watchdog fencing off. The protected programs will keep running \
                 without quorum, and a failed node can be fenced only if it has another fence \
                 method.",
            )?;
            return global.print(change::run(&cluster, &files, cman_edit::remove_guard)?);
        }

        // The test at the end needs the daemon, so fail before any change if there is none.
        global.common.connect_admin()?;

        // A node fences itself only when it loses quorum, so a split must leave quorum to exactly
        // one side. With just two votes, both nodes keep it (`two_node`) or both lose it. A quorum
        // device, or a witness on shared storage, can break that tie.
        let config = parsed_configuration(&cluster)?.config;
        let has_third_vote = config.quorum_device.is_some() || config.voting_witness().is_some();
        if config.two_node || (config.nodes.len() < 3 && !has_third_vote) {
            return Err(Failure::new(
                "Watchdog fencing needs three nodes, or two nodes and a third vote.",
                "Add a witness with `cman witness add URL`, or a small machine with `cman invite \
                 --votes-only NODE`, or use a power switch: cman-two-nodes(7).",
            ));
        }
        let known = config.guard.iter().flat_map(|guard| &guard.programs);
        let known: Vec<_> = known.map(String::as_str).chain(["pacemakerd"]).collect();
        for program in self.programs.iter().filter(|program| !known.contains(&program.as_str())) {
            service::refuse_unknown_program(&global.common, &config, program)?;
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
            risks_data_loss: self.risk_data_loss,
        };
        let add = |file: &_| cman_edit::add_guard(file, &guard);
        let mut change = change::run(&cluster, &files, add)?;
        let parsed = parsed_configuration(&cluster)?;
        let tested = device_test::guards(request, Deadline::after(Some(self.timeout)))?;
        if tested.unproven.is_empty() {
            change.messages.extend(watchdog_timeout::failover_time(&parsed));
        }
        change.messages.extend(watchdog_timeout::shortfall(&parsed.config));
        let change = print_change(global, change)?;

        let advice = "The configuration has been saved, and each node arms its watchdog as soon \
                      as it has one: see cman-watchdog(7). To undo this, run `cman fence watchdog \
                      --off`.";
        print_test(global, change, &tested, TestSubject::Watchdogs, advice)
    }
}

/// Takes this node out of the cluster, and runs the program that tests its watchdog.
fn test_reset(global: &Global, parsed: &Parsed) -> Result<(), Failure> {
    let Some(guard) = &parsed.config.guard else {
        let advice = "Run `cman fence watchdog` first.";
        return Err(Failure::new("The cluster does not use watchdogs.", advice));
    };
    if !guard.watchdog.exists() {
        let sentence = format!("This machine has no {}.", guard.watchdog.display());
        return Err(Failure::new(sentence, "Load the driver first: see cman-watchdog(7)."));
    }

    let daemon = global.common.connect_if_responsive();
    let is_member = daemon.is_some();
    let consequences = daemon.map(Consequences::read).transpose()?.unwrap_or_default();
    let mut sentences = vec![
        "This node will leave the cluster. Its watchdog then resets this machine without a \
         shutdown, so stop any other work here first."
            .to_owned(),
    ];
    sentences.extend(consequences.services.into_iter().chain(consequences.too_early));
    global.confirm(&sentences.join(" "))?;

    if is_member {
        let options = options::Stop { remove: false, force: false, wait: true, timeout: None };
        stop::run(&global.common, &options)?;
    }
    unit::systemctl(&["stop", "cman-guard", "cman"])?;
    let program = std::env::current_exe().map_err(Failure::of)?.with_file_name("cman-guard");

    // The program ends only if the machine is not reset, and has then said why.
    let ended = Command::new(&program).arg("--test-reset").status();
    if is_member {
        unit::systemctl(&["start", "cman"])?;
    }
    ended.map_err(|error| Failure::of(format!("Cannot run {}: {error}.", program.display())))?;
    Err(Failure::new("The watchdog has not reset this machine.", "See cman-watchdog(7)."))
}

fn parsed_configuration(cluster: &Cluster) -> Result<Parsed, Failure> {
    let file = cluster.configuration()?.config;
    Ok(cman_config::parse(file.name(), file.bytes())?)
}

/// Prints a change of the configuration before its test begins. With `--json`, only one object may
/// be printed, so the change is returned instead, for [`print_test`] to include.
fn print_change(global: &Global, change: Answer) -> Result<Option<Answer>, Failure> {
    if global.common.json { Ok(Some(change)) } else { global.print(change).map(|()| None) }
}

#[derive(Clone, Copy)]
enum TestSubject {
    Devices,
    Watchdogs,
}

/// Prints the result of a test, and fails with `advice` if the test has found problems. `change` is
/// what [`print_change`] has returned.
fn print_test(
    global: &Global,
    change: Option<Answer>,
    tested: &Tested,
    subject: TestSubject,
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
    let nodes = tested.working.join(", ");
    output::text(&match subject {
        TestSubject::Devices => format!("The fence devices of {nodes} work.\n"),
        TestSubject::Watchdogs => format!("The watchdogs of {nodes} are armed.\n"),
    })?;
    output::text(&tested.unproven.iter().map(|line| format!("{line}\n")).collect::<String>())
}
