//! `cman service restart` (KP-18).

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
        let (mut daemon, config) = (self.common.connect_admin()?, self.configuration()?);
        let (service, before) = (find(&config, name)?, Snapshot::read(&mut daemon)?);
        // A script that reloads a certificate must not end a maintenance.
        let is_wanted = service.enabled && before.paused_on(name).is_none();
        let Some(holder) = before.status(name).node.filter(|_| is_wanted) else {
            let advice = "Only a running service can be restarted. Use `cman service start`.";
            return Err(Failure::new(before.row(name).sentence() + ".", advice));
        };
        self.request_restart(&before, name, holder)?;
        let after = self.wait(&mut daemon, &[name], Goal::RunsAfterRestart)?;
        if after.status(name).node != Some(holder) {
            let (node, row) = (before.name(holder), after.row(name));
            let sentence = format!("The restart on {node} has failed. {}.", row.sentence());
            return Err(Failure::new(sentence, row.obstacles.join("\n")));
        }
        Ok(after.report(empty_answer(), &[name]))
    }

    /// KP-24: starts a service whose units were stopped in a maintenance, which goes on.
    /// Returns whether it was stopped in that way.
    pub(super) fn end_pause(&self, name: &str) -> Result<bool, Failure> {
        let Some(mut daemon) = self.daemon()? else { return Ok(false) };
        let now = Snapshot::read(&mut daemon)?;
        let Some((holder, _)) = now.paused_on(name) else { return Ok(false) };
        self.request_restart(&now, name, holder).map(|()| true)
    }

    fn request_restart(&self, now: &Snapshot, name: &str, holder: NodeId) -> Result<(), Failure> {
        if inquiry::ask(self.common, &[holder], &Question::Restart(name.to_owned()))?.is_empty() {
            let node = now.name(holder);
            return Err(Failure::new(
                format!(
                    "cman-services on {node} did not answer. Release 0.3.0 does not support \
                     restarts."
                ),
                format!("Run `cman service stop {name}` and `cman service start {name}`."),
            ));
        }
        Ok(())
    }
}
