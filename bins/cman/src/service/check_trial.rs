//! Tries a new check of a service before it is stored, so that a typo does not cause a failover
//! (KP-36).
//!
//! A service can have two checks. The *health check*, a command or a port, runs on the *holder*,
//! which is the node that runs the service. The *readiness check* is a command that tells whether a
//! node may take the service. A new check is tested in up to three ways: its shell syntax must be
//! valid, the program of a health check must exist on the service's nodes, and the check must pass
//! on the holder.

use super::{
    Services, composition::Description, inquiry, listing::Snapshot, settings::change_restarts,
    trial::present_nodes,
};
use crate::config::shell_commands::refuse_bad_syntax;
use cman_config::{Config, ServiceConfig, Step};
use cman_reports::HolderState;
use cman_service::inquiry::{CheckTrial, Question};
use cman_tool_support::Failure;
use cman_types::{NodeId, secret::secrets_within};
use std::path::Path;

/// The directories that are assumed to be on each machine's own disk. Any other path may be on a
/// file system that only the holder has mounted.
const MACHINE_DIRECTORIES: [&str; 5] = ["/bin", "/etc", "/root", "/sbin", "/usr"];

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum CheckKind {
    Health,
    Readiness,
}

impl CheckKind {
    const fn name(self) -> &'static str {
        match self {
            Self::Health => "check",
            Self::Readiness => "readiness check",
        }
    }

    /// The request to run this check once, if the service has it.
    fn trial_of(self, service: &ServiceConfig) -> Option<CheckTrial> {
        let (command, port, timeout) = match self {
            Self::Health => {
                let check = service.check.as_ref()?;
                (check.command.clone(), check.port, check.timeout)
            }
            Self::Readiness => {
                let ready = service.ready.as_ref()?;
                (Some(ready.command.clone()), None, ready.timeout)
            }
        };
        Some(CheckTrial { service: service.name.clone(), command, port, timeout })
    }
}

impl Services<'_> {
    /// Fails if a check of `new` differs from that of `old`, and cannot work. `snapshot` is the
    /// present state of the nodes and the services.
    pub(super) fn try_check(
        &self,
        old: Option<&ServiceConfig>,
        new: &ServiceConfig,
        config: &Config,
        snapshot: &Snapshot,
    ) -> Result<(), Failure> {
        // A failure proves a check wrong only if the service is healthy and the change does not
        // restart it.
        let holder = snapshot.holder(&new.name).filter(|holder| {
            holder.state == HolderState::Running
                && old.is_some_and(|old| !change_restarts(old, new, config, snapshot))
        });

        for kind in [CheckKind::Health, CheckKind::Readiness] {
            let Some(trial) = kind.trial_of(new) else { continue };
            let former = old.and_then(|old| kind.trial_of(old));
            if former.is_some_and(|old| old.command == trial.command && old.port == trial.port) {
                continue;
            }

            if let Some(command) = &trial.command {
                refuse_bad_syntax(kind.name(), command)?;
                // A readiness check may well test for a program that only some nodes have.
                if kind == CheckKind::Health
                    && let Some(program) = first_program(command)
                    && !may_be_provided_by(new, &program)
                {
                    self.refuse_missing_program(
                        program,
                        &present_nodes(new, config, snapshot),
                        snapshot,
                    )?;
                }
            }

            if let Some(holder) = &holder {
                self.refuse_failing_check(kind, trial, holder.node, snapshot)?;
            }
        }
        Ok(())
    }

    fn refuse_missing_program(
        &self,
        program: String,
        nodes: &[NodeId],
        snapshot: &Snapshot,
    ) -> Result<(), Failure> {
        let answers = inquiry::ask(self.common, nodes, &Question::Program(program))?;
        let names = nodes.iter().map(|&node| (node, snapshot.name(node))).collect();
        let obstacles = Description::new(names, answers).obstacles();
        if obstacles.is_empty() {
            return Ok(());
        }
        Err(Failure::new(
            format!("The check is refused. {}", obstacles.join(" ")),
            "Nothing was changed. Correct the check, or install its program on those nodes.",
        ))
    }

    fn refuse_failing_check(
        &self,
        kind: CheckKind,
        mut trial: CheckTrial,
        holder: NodeId,
        snapshot: &Snapshot,
    ) -> Result<(), Failure> {
        let kind = kind.name();
        let name = trial.service.clone();
        // The question travels to the holder in a lock request, which reaches every node. So a
        // command with a password is left out of it. A port is still tried.
        let has_password =
            trial.command.as_ref().is_some_and(|command| secrets_within(command).next().is_some());
        if has_password {
            trial.command = None;
            self.tell([format!(
                "The {kind} contains a password, so its command is not tried first."
            )]);
        }

        let answers = inquiry::ask(self.common, &[holder], &Question::Check(trial))?;
        if answers.is_empty() {
            let node = snapshot.name(holder);
            return Err(Failure::new(
                format!("The new {kind} cannot be tried: cman-services on {node} did not answer."),
                format!("Nothing was changed. Read `journalctl -u cman-services` on {node}."),
            ));
        }
        let Some(problem) = inquiry::obstacle(&answers, holder) else { return Ok(()) };
        Err(Failure::new(
            format!(
                "The new {kind} fails on {}, where {name} runs ({problem}).",
                snapshot.name(holder)
            ),
            format!(
                "Nothing was changed, because that check would make {name} fail over. Correct \
                 it; or, to store it untried, run `cman service stop {name}` first."
            ),
        ))
    }
}

/// The program with which a command line begins. `None` if only running the line would show which
/// one that is, or whether the line needs it.
fn first_program(command: &str) -> Option<String> {
    // In `a || b`, the check can pass even if `a` does not exist.
    if command.contains("||") {
        return None;
    }
    let first_command = command.split([';', '&', '|', '\n']).next()?;
    for word in shlex::Shlex::new(first_command) {
        if word.starts_with("PATH=") || word.contains(['`', '(']) {
            return None;
        }
        // Skip a negation, and assignments to variables.
        if word != "!" && !word.contains('=') {
            let is_plain = word.chars().all(|c| c.is_alphanumeric() || "/._+-".contains(c));
            return is_plain.then_some(word);
        }
    }
    None
}

/// Whether a program may exist only while the service runs, because one of its *steps* (its mounts,
/// systemd units and so on) may provide it. Outside of the machine's own directories, any step
/// might. Inside of them, only a mount that covers the program can.
fn may_be_provided_by(service: &ServiceConfig, program: &str) -> bool {
    let is_below = |directory: &str| Path::new(program).starts_with(directory);
    let mounts_it = |step: &Step| matches!(step, Step::Mount(mount) if is_below(&mount.directory));
    let is_on_own_disk = !program.contains('/') || MACHINE_DIRECTORIES.into_iter().any(is_below);
    service.steps.iter().any(|step| !is_on_own_disk || mounts_it(step))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Otherwise a correct check could be refused for a program that it never runs (KP-36).
    #[test]
    fn a_program_is_looked_up_only_if_the_check_certainly_needs_it() {
        for (command, program) in [
            ("curll -fs 'http://$CMAN_ADDRESS/?a&b'", Some("curll")),
            ("PASS='a b' /usr/bin/psql|grep 1", Some("/usr/bin/psql")),
            ("! ip link", Some("ip")),
            ("PASS=a;echo b", None),
            ("PASS=$(cat file) psql", None),
            ("PATH=/opt/bin check", None),
            ("/opt/$CMAN_SERVICE/check", None),
            ("new-check || old-check", None),
        ] {
            assert_eq!(first_program(command).as_deref(), program, "{command}");
            assert!(refuse_bad_syntax("check", command).is_ok(), "{command}");
        }
        assert!(refuse_bad_syntax("check", "psql -c 'SELECT 1").is_err());
    }
}
