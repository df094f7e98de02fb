//! `fence_cman`, the fence agent that this program becomes when it is run under that name.
//!
//! Other fence agents switch a machine off. This one only waits. The *guard* (`cman-guard`) of each
//! node has *promised* a time: that long after the node has lost quorum, its protected programs
//! have stopped, or its watchdog has reset it. So once this node has had quorum without the
//! *victim*, the node to be fenced, for long enough, the victim counts as fenced.

use cman_client::{
    Connection, Socket, environment,
    ipc::{
        fencing::{GuardWait, NodeFencing, Standing},
        status::Flag,
    },
};
use cman_io::clock;
use cman_tool_support::{
    Failure, arguments,
    fence_agent::{Action, IS_OFF, Metadata, ONLY_ABSENT_ENV, Options},
    message, print,
};
use cman_types::{Instant, NodeId};
use std::{ffi::OsString, process::ExitCode, thread::sleep, time::Duration};

/// The name under which this program acts as the agent.
pub(crate) const NAME: &str = cman_config::GUARD_AGENT;
/// How often the daemon is asked.
const INTERVAL: Duration = Duration::from_millis(200);

/// What the agent tells its callers about itself. The timeout exceeds the longest time that a guard
/// can promise.
const METADATA: Metadata = Metadata {
    name: NAME,
    purpose: "Fencing by cman-guard",
    timeout_seconds: 120,
    unfences: false,
};

/// Runs the requested action. The exit status follows the conventions for fence agents.
pub(crate) fn main(arguments: &[OsString]) -> ExitCode {
    let result = match Options::read(NAME, arguments) {
        Ok(options) => act(&options),
        Err(error) => arguments::usage(&error).map_err(Failure::of).and_then(print_and_succeed),
    };
    result.unwrap_or_else(|failure| {
        message(&format!("{NAME}: {failure}"));
        ExitCode::FAILURE
    })
}

fn print_and_succeed(text: String) -> Result<ExitCode, Failure> {
    print(text).map(|()| ExitCode::SUCCESS).map_err(Failure::of)
}

fn act(options: &Options) -> Result<ExitCode, Failure> {
    let run_dir = options.run_dir.clone().unwrap_or_else(environment::run_dir);
    let daemon = || Connection::open(&run_dir, Socket::Admin, NAME);
    match options.action {
        Action::Metadata => return print_and_succeed(METADATA.to_xml()),
        Action::List => {
            return print_and_succeed(
                daemon()?.nodes()?.nodes.into_iter().map(|node| node.name + ",\n").collect(),
            );
        }
        Action::Monitor | Action::ValidateAll => drop(daemon()?),
        // A machine starts by itself after a reset.
        Action::On => {}
        Action::Status => {
            // Only a fenced node counts as off. One that is merely absent may still be running.
            let state = Victim::find(daemon()?, options)?.observe()?;
            if state.standing == Standing::Fenced {
                return Ok(IS_OFF.into());
            }
        }
        Action::Off => Victim::find(daemon()?, options)?.fence()?,
    }
    Ok(ExitCode::SUCCESS)
}

/// The node that the caller has named.
struct Victim {
    daemon: Connection,
    id: NodeId,
    name: String,
    gives_up_at: Instant,
}

impl Victim {
    fn find(mut daemon: Connection, options: &Options) -> Result<Self, Failure> {
        let name = options.node()?;
        let nodes = daemon.nodes()?.nodes;
        let by_id = || nodes.iter().find(|node| node.id.get().to_string() == name);
        let node = nodes.iter().find(|node| node.name.eq_ignore_ascii_case(name)).or_else(by_id);
        let node =
            node.ok_or_else(|| Failure::of(format!("there is no node {}", name.escape_debug())))?;

        let timeout = Duration::from_secs(options.timeout.unwrap_or(METADATA.timeout_seconds));
        Ok(Self {
            daemon,
            id: node.id,
            name: node.name.clone(),
            gives_up_at: clock::now() + timeout,
        })
    }

    fn failure(&self, what: &str) -> Failure {
        Failure::of(format!("{} {what}", self.name))
    }

    /// Waits until the members have synchronized their state of fencing. Returns that of the
    /// victim.
    fn observe(&mut self) -> Result<NodeFencing, Failure> {
        while clock::now() < self.gives_up_at {
            let status = self.daemon.fencing_status()?;
            if status.is_synced {
                return status.of(self.id).copied().ok_or_else(|| self.failure("was removed"));
            }
            sleep(INTERVAL);
        }
        Err(self.failure("may still run: this node did not have quorum without it for long enough"))
    }

    /// Fails unless the victim's guard has promised a time.
    fn expect_promise(&self, state: &NodeFencing) -> Result<(), Failure> {
        state.guard_ms.map(drop).ok_or_else(|| {
            self.failure(
                "had no cman-guard whose watchdog counts as fencing, as far as this node knows",
            )
        })
    }

    fn fence(mut self) -> Result<(), Failure> {
        // In two-node mode, each node keeps quorum alone, so the victim's guard would never act.
        if self.daemon.status()?.flags.contains(&Flag::TwoNode) {
            let why =
                "two nodes alone cannot rely on a guard: each would consider the other one dead";
            return Err(Failure::of(why));
        }

        let lost = self.remove()?;
        if lost.standing == Standing::Fenced {
            return Ok(());
        }

        self.expect_promise(&lost)?;
        // Only the program with the *claim*, the exclusive right to fence the victim, records a
        // fencing. If `fence_node` has run this agent, it has the claim already, so this attempt
        // fails, and `fence_node` records the result itself.
        let mut has_claim = self.claim();
        loop {
            let current = self.observe()?;
            // The membership period changes if the victim has joined again, however briefly.
            if current.period != lost.period {
                return Err(self.failure("has returned"));
            }
            // The promise must still stand.
            self.expect_promise(&current)?;
            if GuardWait::left(&self.daemon.guard_waits()?, &current) == Some(Duration::ZERO) {
                break;
            }
            // A claim expires unless it is renewed.
            has_claim = has_claim && self.claim();
            sleep(INTERVAL);
        }

        if has_claim
            && let Err(error) =
                self.daemon.record_fencing_of(self.id, lost.period, clock::wall().as_secs(), NAME)
        {
            message(&format!("{NAME}: The fencing is not recorded. {error}"));
        }
        Ok(())
    }

    /// Takes or renews the exclusive right to fence the victim, and returns whether that succeeded.
    fn claim(&mut self) -> bool {
        let only_if_lost = false;
        self.daemon.start_fencing(self.id, only_if_lost).is_ok()
    }

    /// If the victim is still a member, this expels it, so that it loses quorum and its guard acts.
    /// Returns the state of the victim once it is out.
    fn remove(&mut self) -> Result<NodeFencing, Failure> {
        let mut state = self.observe()?;
        if state.standing == Standing::Member {
            // The caller sets this variable if it has decided to fence the victim for being absent.
            if std::env::var_os(ONLY_ABSENT_ENV).is_some() {
                return Err(self.failure("has returned"));
            }
            // Without a promise the fencing would fail anyway, so the victim is not expelled.
            self.expect_promise(&state)?;
            self.daemon.kill(self.id)?;
        }
        while state.standing == Standing::Member {
            sleep(INTERVAL);
            state = self.observe()?;
        }
        Ok(state)
    }
}
