//! `cman node drain` and `cman node resume`.

use super::{Goal, Services, listing::Snapshot};
use crate::config::{answer::Answer, explain};
use cman_cli::Failure;

impl Services<'_> {
    /// `cman node drain`.
    pub(crate) fn drain(&self, node: &str) -> Result<Answer, Failure> {
        let config = self.configuration()?;
        let id = explain::node(&config, node)?;
        let before = Snapshot::read(&mut self.common.connect_admin()?)?;
        let answer = self.change(|file| cman_edit::drain_node(file, node, true))?;
        let enabled = config.services.iter().filter(|it| it.enabled).map(|it| it.name.as_str());
        let moving: Vec<_> = enabled.filter(|name| before.status(name).node == Some(id)).collect();
        let mut answer = self.conclude(answer, &moving, Goal::RunsAnew(&before))?;
        let drained = format!("{node} runs no service until `cman node resume {node}`.\n");
        answer.text.extend(drained.bytes());
        Ok(answer)
    }

    /// `cman node resume`.
    pub(crate) fn resume(&self, node: &str) -> Result<Answer, Failure> {
        let answer = self.change(|file| cman_edit::drain_node(file, node, false))?;
        Ok(Answer { text: format!("{node} may run services.\n").into_bytes(), ..answer })
    }
}
