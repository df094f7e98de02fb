//! `fence_cman`: this program as a fence agent. It switches nothing off. It waits until the guard
//! of a lost node has certainly stopped its programs, or reset its machine.

use cman_client::{
    Connection, Socket, environment,
    ipc::{
        fencing::{FencingStatus, NodeFencing, Standing},
        status::Flag,
    },
};
use cman_io::clock;
use cman_quorum::ResetWait;
use cman_tool_support::{
    Failure, arguments,
    fence_agent::{Action, IS_OFF, Metadata, ONLY_ABSENT_ENV, Options},
    message, print,
};
use cman_types::{Epoch, Instant, NodeId};
use std::{ffi::OsString, process::ExitCode, thread::sleep, time::Duration};

/// The name by which this program is an agent.
pub(crate) const NAME: &str = cman_config::GUARD_AGENT;
/// How often the daemon is asked.
const INTERVAL: Duration = Duration::from_millis(200);

/// The timeout exceeds the longest time that a guard can promise.
const METADATA: Metadata = Metadata {
    name: NAME,
    purpose: "Fencing by cman-guard",
    timeout_seconds: 120,
    unfences: false,
};

/// Does what the caller wants. The exit status is that of fence agents.
pub(crate) fn main(arguments: &[OsString]) -> ExitCode {
    let result = match Options::read(NAME, arguments) {
        Ok(options) => act(&options),
        Err(error) => arguments::usage(&error).map_err(Failure::of).and_then(answer),
    };
    result.unwrap_or_else(|failure| {
        message(&format!("{NAME}: {failure}"));
        ExitCode::FAILURE
    })
}

fn answer(text: String) -> Result<ExitCode, Failure> {
    print(text).map(|()| ExitCode::SUCCESS).map_err(Failure::of)
}

fn act(options: &Options) -> Result<ExitCode, Failure> {
    let run_dir = options.run_dir.clone().unwrap_or_else(environment::run_dir);
    let daemon = || Connection::open(&run_dir, Socket::Admin, NAME);
    match options.action {
        Action::Metadata => return answer(METADATA.to_xml()),
        Action::List => {
            return answer(
                daemon()?.nodes()?.nodes.into_iter().map(|it| it.name + ",\n").collect(),
            );
        }
        Action::Monitor | Action::ValidateAll => drop(daemon()?),
        // A machine starts by itself after a reset.
        Action::On => {}
        Action::Status => {
            // A node that is no member may still run.
            if Victim::find(daemon()?, options)?.observe()?.1.standing == Standing::Fenced {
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
        let (name, nodes) = (options.node()?, daemon.nodes()?.nodes);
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

    /// What all members know about the node.
    fn observe(&mut self) -> Result<(FencingStatus, NodeFencing), Failure> {
        while clock::now() < self.gives_up_at {
            let status = self.daemon.fencing_status()?;
            if status.is_synced {
                let state = *status.of(self.id).ok_or_else(|| self.failure("was removed"))?;
                return Ok((status, state));
            }
            sleep(INTERVAL);
        }
        Err(self.failure("may still run: this node did not have quorum without it for long enough"))
    }

    fn promise(&self, state: &NodeFencing) -> Result<Duration, Failure> {
        state.guard_ms.map(|ms| Duration::from_millis(ms.into())).ok_or_else(|| {
            self.failure(
                "had no cman-guard running with the current settings, as far as this node knows",
            )
        })
    }

    fn fence(mut self) -> Result<(), Failure> {
        if self.daemon.status()?.flags.contains(&Flag::TwoNode) {
            let why =
                "two nodes alone cannot rely on a guard: each would consider the other one dead";
            return Err(Failure::of(why));
        }
        let lost = self.remove()?;
        if lost.standing == Standing::Fenced {
            return Ok(());
        }
        let promised = self.promise(&lost)?;
        let mut wait = ResetWait::default();
        // `fence_node` has the claim if it is the caller, and then reports the result itself.
        let mut has_claim = self.daemon.start_fencing(self.id, false).is_ok();
        loop {
            let (status, now) = self.observe()?;
            if now.period != lost.period {
                return Err(self.failure("has returned"));
            }
            self.promise(&now)?;
            wait.observe(clock::now(), Epoch(status.epoch), status.quorate);
            if wait.remaining(promised).is_zero() {
                break;
            }
            has_claim = has_claim && self.daemon.start_fencing(self.id, false).is_ok();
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

    /// Removes a living member from the cluster, so that its lease ends. Returns its state then.
    fn remove(&mut self) -> Result<NodeFencing, Failure> {
        let (_, mut state) = self.observe()?;
        if state.standing == Standing::Member {
            if std::env::var_os(ONLY_ABSENT_ENV).is_some() {
                return Err(self.failure("has returned"));
            }
            self.promise(&state)?;
            self.daemon.kill(self.id)?;
        }
        while state.standing == Standing::Member {
            sleep(INTERVAL);
            (_, state) = self.observe()?;
        }
        Ok(state)
    }
}
