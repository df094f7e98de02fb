//! The main loop of `cman-witness`: connects to the local cluster daemon, and follows its
//! configuration.
//!
//! The witness is a log on shared storage that breaks ties between two halves of a cluster. The
//! program is idle while the configuration has no witness. A newly added witness is first on
//! *trial*: the nodes test its storage together, and it has no vote yet. The trial ends with
//! another change of the configuration. After that, a [`Session`] does the voting. The loop starts
//! over whenever the daemon restarts or the witness is replaced.

use crate::{
    Result,
    daemon::{Daemon, PROGRAM},
    health::Names,
    log,
    session::Session,
    trial::{self, Abandoned},
};
use cman_client::{Connection, Error, Socket};
use cman_config::{Parsed, WitnessConfig};
use cman_types::{ConfigId, witness::Question};
use cman_witness_log::{ProblemKind, Report};
use std::{path::Path, thread, time::Duration};

/// The pause before the next attempt to reach the daemon.
const CONNECT_PAUSE: Duration = Duration::from_millis(250);
/// A program without work sleeps until the daemon reports an event. The question may change only
/// after that, so it then looks again after a pause that doubles within these limits.
const IDLE_PAUSE_MIN: Duration = Duration::from_millis(50);
const IDLE_PAUSE_MAX: Duration = Duration::from_secs(10);

/// A cache of the configuration that the daemon is using. It is empty until
/// [`Self::fetch_question`] fills it.
#[derive(Default)]
pub(crate) struct InForce {
    id: Option<ConfigId>,
    pub(crate) witness: Option<WitnessConfig>,
    pub(crate) names: Names,
    /// How long a member may be silent before it counts as dead.
    pub(crate) token: Duration,
    pub(crate) parsed: Option<Parsed>,
}

impl InForce {
    /// Fetches the daemon's *question*, which says for which members it wants the witness's vote,
    /// and updates the cache to the configuration of that question. Returns `None` if the daemon
    /// has no question, or if its configuration changed between the two requests.
    pub(crate) fn fetch_question(&mut self, daemon: &Daemon) -> Result<Option<Question>> {
        let Some(question) = daemon.requests.witness_question()? else { return Ok(None) };
        if self.id != Some(question.config) {
            let parsed = daemon.configuration()?;
            let config = &parsed.config;
            if config.config_version != question.config.version {
                return Ok(None);
            }
            let names = config.nodes.iter().map(|node| (node.id, node.name.clone())).collect();
            *self = Self {
                id: Some(question.config),
                witness: config.witness.clone(),
                names,
                token: config.token,
                parsed: Some(parsed),
            };
        }
        Ok(Some(question))
    }

    /// Blocks until the settings of the witness differ from the cached ones.
    fn wait_for_change(&mut self, daemon: &Daemon) -> Result<()> {
        let before = self.witness.clone();
        let mut events = Connection::open(&daemon.run_dir, Socket::Admin, PROGRAM)?.subscribe()?;
        let mut pause = IDLE_PAUSE_MIN;
        loop {
            self.fetch_question(daemon)?;
            if self.witness != before {
                return Ok(());
            }
            pause = match events.next_within(Some(pause)) {
                Ok(Some(_)) => IDLE_PAUSE_MIN,
                Ok(None) => return Err(Error::Closed.into()),
                Err(Error::TimedOut { .. }) => (pause * 2).min(IDLE_PAUSE_MAX),
                Err(error) => return Err(error.into()),
            };
        }
    }
}

/// Runs until a signal ends the process.
pub(crate) fn run(run_dir: &Path) -> ! {
    let mut last_error = String::new();
    loop {
        if let Err(error) = serve(run_dir) {
            let text = error.to_string();
            // It is not worth logging that the daemon has stopped.
            let is_expected = error.downcast_ref::<Error>().is_some_and(|error| {
                error.is_not_running()
                    || matches!(error, Error::Closed | Error::NotListening { .. })
            });
            if !is_expected && text != last_error {
                log(&text);
            }
            last_error = text;
        }
        thread::sleep(CONNECT_PAUSE);
    }
}

/// Waits until a witness is configured, and serves it until it changes. Returning closes the
/// connection to the daemon, which unregisters the witness.
fn serve(run_dir: &Path) -> Result<()> {
    let daemon = Daemon::connect(run_dir)?;
    let mut in_force = InForce::default();
    // The cache begins without a witness, so the first change is that there is one.
    in_force.wait_for_change(&daemon)?;
    let Some(witness) = in_force.witness.clone() else { return Ok(()) };
    daemon.requests.register_witness()?;

    let Some(trial_nodes) = &witness.trial else {
        // If the daemon has a vote already, an earlier run of this program has left it. Only a
        // *sole* vote, for a record that names this node alone, outlives its program (W-11).
        let is_sole = daemon.requests.device_of(daemon.node)?.has_vote;
        return Session::new(&daemon, witness, is_sole).run(&mut in_force);
    };

    // The witness is on trial. If another node has abandoned the trial, the reason is for that node
    // to report.
    if trial_nodes.contains(daemon.node)
        && let Err(error) = trial::together(&daemon, &witness, trial_nodes)
        && !error.is::<Abandoned>()
    {
        let problem = ProblemKind::Unusable.with(error.to_string());
        log(&problem.text);
        daemon.report(&Report { id: witness.id, problem: Some(problem), ..Report::default() })?;
    }
    in_force.wait_for_change(&daemon)
}
