//! Follows the configuration of each daemon that runs.

use crate::{
    Result,
    daemon::Daemon,
    health::Names,
    log,
    session::Session,
    trial::{self, Abandoned},
};
use cman_client::{Error, ipc::ErrorCode};
use cman_config::{Parsed, WitnessConfig};
use cman_types::{ConfigId, FeatureLevel, witness::Question};
use cman_witness_log::{ProblemKind, Report};
use std::{path::Path, thread, time::Duration};

/// The pause before the next attempt to reach the daemon.
const CONNECT_PAUSE: Duration = Duration::from_millis(250);
/// How often a program without work looks for a new configuration.
const IDLE_INTERVAL: Duration = Duration::from_millis(500);

/// The witness in the configuration in force.
#[derive(Default)]
pub(crate) struct InForce {
    id: Option<ConfigId>,
    pub(crate) witness: Option<WitnessConfig>,
    pub(crate) names: Names,
    pub(crate) level: Option<FeatureLevel>,
    pub(crate) token: Duration,
    pub(crate) parsed: Option<Parsed>,
}

impl InForce {
    /// The question of the node. With one, `witness` is that of its configuration.
    pub(crate) fn ask(&mut self, daemon: &Daemon) -> Result<Option<Question>> {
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
                level: Some(config.feature_level),
                token: config.token,
                parsed: Some(parsed),
            };
        }
        Ok(Some(question))
    }

    /// Returns when the witness has other settings.
    fn wait_for_change(&mut self, daemon: &Daemon) -> Result<()> {
        let before = self.witness.clone();
        while self.ask(daemon).map(|_| self.witness == before)? {
            thread::sleep(IDLE_INTERVAL);
        }
        Ok(())
    }
}

/// Runs until a signal ends the process.
pub(crate) fn run(run_dir: &Path) -> ! {
    let mut logged = String::new();
    loop {
        if let Err(error) = serve(run_dir) {
            let text = error.to_string();
            // A daemon ends or is of an earlier release, which is no fault of the witness.
            let is_usual = error.downcast_ref::<Error>().is_some_and(|error| {
                error.is_not_running()
                    || matches!(error, Error::Closed | Error::NotListening { .. })
                    || error.code() == Some(ErrorCode::Unsupported)
            });
            if !is_usual && text != logged {
                log(&text);
            }
            logged = text;
        }
        thread::sleep(CONNECT_PAUSE);
    }
}

/// Serves one witness. The end of the connection unregisters it.
fn serve(run_dir: &Path) -> Result<()> {
    let (daemon, mut in_force) = (Daemon::connect(run_dir)?, InForce::default());
    in_force.wait_for_change(&daemon)?;
    let Some(witness) = in_force.witness.clone() else { return Ok(()) };
    daemon.requests.register_witness()?;
    let Some(nodes) = &witness.trial else {
        // W-11: only a sole vote is there before this program has reported one.
        let is_sole = daemon.requests.device_of(daemon.node)?.has_vote;
        return Session::new(&daemon, witness, is_sole).run(&mut in_force);
    };
    let tried = nodes.contains(daemon.node).then(|| trial::together(&daemon, &witness, nodes));
    if let Some(error) = tried.and_then(Result::err).filter(|it| !it.is::<Abandoned>()) {
        let problem = ProblemKind::Unusable.with(error.to_string());
        log(&problem.text);
        daemon.report(&Report { id: witness.id, problem: Some(problem), ..Report::default() })?;
    }
    in_force.wait_for_change(&daemon)
}
