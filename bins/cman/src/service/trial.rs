//! Asks the keepers whether a service could run with new settings, before it stops for them.

use super::{Services, inquiry, listing::Snapshot};
use cman_cli::Failure;
use cman_config::{Config, ServiceConfig};
use cman_keeper_core::inquiry::Question;

impl Services<'_> {
    /// Fails if each of its nodes that answers has an obstacle.
    pub(super) fn try_out(
        &self,
        service: &ServiceConfig,
        config: &Config,
        now: &Snapshot,
    ) -> Result<(), Failure> {
        let meant = config.nodes.iter().filter(|it| service.rank(it).is_some() && !it.drained);
        let mut ready: Vec<_> = meant.map(|it| it.id).filter(|id| now.is_member(*id)).collect();
        let mut obstacles = Vec::new();
        if ready.is_empty() {
            obstacles.push("all its nodes are absent or drained".to_owned());
        }
        let addresses =
            service.addresses.iter().map(|it| Question::Address(it.ip, it.interface.clone()));
        for question in addresses.chain(service.unit().map(Question::Describe)) {
            let answers = inquiry::ask(self.common, &ready, &question)?;
            ready.clear();
            for &node in answers.keys() {
                match inquiry::obstacle(&answers, node) {
                    Some(text) => obstacles.push(format!("{}: {text}", now.name(node))),
                    None => ready.push(node),
                }
            }
        }
        if !ready.is_empty() || obstacles.is_empty() {
            return Ok(());
        }
        let (name, obstacles) = (&service.name, obstacles.join("; "));
        Err(Failure::new(
            format!("No node could run {name} with these settings ({obstacles})."),
            format!(
                "Nothing was changed. If they are right, run `cman service stop {name}` first."
            ),
        ))
    }
}
