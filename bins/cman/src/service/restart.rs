//! `cman service restart`: stops a service, and starts it again on the same node (KP-18).
//!
//! The command sends the request to the *holder*, the node that has the service's lock and runs it.
//! The same request resumes a *paused* service, which is one whose systemd units were stopped
//! during an announced maintenance, so that cman has left them stopped.

use super::{
    Goal, Services, find, inquiry,
    listing::{Snapshot, empty_answer},
};
use crate::ui::Answer;
use cman_service::inquiry::Question;
use cman_tool_support::Failure;
use cman_types::NodeId;

impl Services<'_> {
    pub(crate) fn restart(&self, name: &str) -> Result<Answer, Failure> {
        let mut daemon = self.common.connect_admin()?;
        let config = self.configuration()?;
        let service = find(&config, name)?;
        let before = Snapshot::read(&mut daemon)?;

        // A paused service is not restarted. Otherwise a script that reloads a certificate would
        // start it in the middle of a maintenance.
        let should_be_running = service.enabled && before.paused_on(name).is_none();
        let holder = if should_be_running { before.status(name).node } else { None };
        let Some(holder) = holder else {
            let advice = "Only a running service can be restarted. Use `cman service start`.";
            return Err(Failure::new(before.row(name).sentence() + ".", advice));
        };

        self.request_restart(&before, name, holder)?;
        let after = self.wait(&mut daemon, &[name], Goal::RunsAfterRestart)?;
        if after.status(name).node != Some(holder) {
            let node = before.name(holder);
            let row = after.row(name);
            let sentence = format!("The restart on {node} has failed. {}.", row.sentence());
            return Err(Failure::new(sentence, row.obstacles.join("\n")));
        }
        Ok(after.report(empty_answer(), &[name]))
    }

    /// Starts a paused service again, without ending the maintenance (KP-24). Returns whether the
    /// service was paused.
    pub(super) fn end_pause(&self, name: &str) -> Result<bool, Failure> {
        let Some(mut daemon) = self.daemon()? else { return Ok(false) };
        let snapshot = Snapshot::read(&mut daemon)?;
        let Some((holder, _)) = snapshot.paused_on(name) else { return Ok(false) };
        self.request_restart(&snapshot, name, holder).map(|()| true)
    }

    fn request_restart(
        &self,
        snapshot: &Snapshot,
        name: &str,
        holder: NodeId,
    ) -> Result<(), Failure> {
        if inquiry::ask(self.common, &[holder], &Question::Restart(name.to_owned()))?.is_empty() {
            let node = snapshot.name(holder);
            return Err(Failure::new(
                format!("cman-services on {node} did not answer."),
                "See `systemctl status cman-services` there, and repeat the command.",
            ));
        }
        Ok(())
    }
}
