//! Chooses what ends the processes of a job if its supervisor cannot.

use super::job_group::JobGroup;
use crate::ui::output;
use clap::Args;
use cman_io::process_tree;
use cman_tool_support::Failure;

#[derive(Debug)]
pub(super) enum Containment {
    Group(JobGroup),
    /// The next child of this process is the first one of a PID namespace.
    Namespace,
    SupervisorOnly,
}

#[derive(Args, Debug)]
pub(super) struct ContainmentOptions {
    /// Use a PID namespace instead of a control group; the command sees only its own processes
    #[arg(long, conflicts_with = "no_namespace")]
    namespace: bool,
    /// Use no PID namespace, even if no control group is available
    #[arg(long)]
    no_namespace: bool,
}

impl ContainmentOptions {
    /// Prepares the best containment that the options and the machine permit.
    pub(super) fn prepare(&self, is_verbose: bool) -> Result<Containment, Failure> {
        process_tree::keep_exit_statuses();
        let namespace = || process_tree::enclose_next_child().map(|()| Containment::Namespace);
        if self.namespace {
            return namespace().map_err(|error| {
                let sentence = format!("Cannot create a PID namespace: {error}.");
                Failure::new(sentence, "Run this as root, or without --namespace.")
            });
        }
        let no_group = match JobGroup::create() {
            Ok(group) => return Ok(Containment::Group(group)),
            Err(_) if self.no_namespace => return Ok(Containment::SupervisorOnly),
            Err(error) => error,
        };
        let fallback = namespace();
        match &fallback {
            Ok(_) if is_verbose => output::remark(&format!(
                "No control group: {no_group}. The command runs in a PID namespace, and sees only \
                 its own processes. If it needs to see other processes, add --no-namespace."
            )),
            Ok(_) => {}
            Err(error) => output::remark(&format!(
                "Warning: no PID namespace: {error}. No control group: {no_group}. Children of the \
                 command can outlive the lock. Run this as root, or accept that with \
                 --no-namespace."
            )),
        }
        Ok(fallback.unwrap_or(Containment::SupervisorOnly))
    }
}
