//! Chooses how the processes of a job are killed if their supervisor cannot do it.
//!
//! A *job* is the command of `cman run` with all its descendants. None of them may outlive the
//! lock. Normally their parent, the *supervisor*, kills them, but it may itself be killed. So the
//! job is put into a control group if possible, and otherwise into a PID namespace. The namespace
//! is the second choice, because it hides the machine's other processes from the command.

use super::job_group::JobGroup;
use crate::ui::output;
use clap::Args;
use cman_io::process_tree;
use cman_tool_support::Failure;

#[derive(Debug)]
pub(super) enum Containment {
    /// A control group, which is killed as a whole when `cman run` ends.
    Group(JobGroup),
    /// The next child of this process becomes process 1 of a new PID namespace. When it ends, the
    /// kernel kills all processes in there.
    Namespace,
    /// Neither of them, so processes can survive if the supervisor is killed.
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
        // The caller may have left `SIGCHLD` ignored. The kernel would then discard the exit
        // statuses of this process's children.
        process_tree::keep_exit_statuses();
        let create_namespace =
            || process_tree::enclose_next_child().map(|()| Containment::Namespace);
        if self.namespace {
            return create_namespace().map_err(|error| {
                let sentence = format!("Cannot create a PID namespace: {error}.");
                Failure::new(sentence, "Run this as root, or without --namespace.")
            });
        }

        let group_error = match JobGroup::create() {
            Ok(group) => return Ok(Containment::Group(group)),
            Err(_) if self.no_namespace => return Ok(Containment::SupervisorOnly),
            Err(error) => error,
        };

        let fallback = create_namespace();
        match &fallback {
            Ok(_) if is_verbose => output::remark(&format!(
                "No control group: {group_error}. The command runs in a PID namespace, and sees \
                 only its own processes. If it needs to see other processes, add --no-namespace."
            )),
            Ok(_) => {}
            Err(error) => output::remark(&format!(
                "Warning: no PID namespace: {error}. No control group: {group_error}. Children of \
                 the command can outlive the lock. Run this as root, or accept that with \
                 --no-namespace."
            )),
        }
        Ok(fallback.unwrap_or(Containment::SupervisorOnly))
    }
}
