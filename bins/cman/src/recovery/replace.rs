//! `cman node replace`, which gives the place of a dead machine to a new one. The new machine gets
//! a new node id, so that the old one can never join again.

use super::{
    confirm_off::{Declaration, Purpose},
    situation,
};
use crate::{
    cluster::{commands::invite, options::Invite},
    config::{change, node_addresses, options::Files},
    submit::Cluster,
    ui::Common,
};
use cman_tool_support::Failure;

/// Declares the node `old` off, replaces it in the configuration, and invites the new machine.
/// `confirm` asks the operator before the first change. If the members are not a majority, the
/// command waits until the witness, a tie-breaker on shared storage, votes for them. `force` skips
/// that wait.
pub(crate) fn run(
    common: &Common,
    cluster: &Cluster,
    old: &str,
    new: &Invite,
    force: bool,
    confirm: impl FnOnce(&str) -> Result<(), Failure>,
) -> Result<(), Failure> {
    let present = cluster.configuration()?.config;
    let config = cman_config::parse(present.name(), present.bytes())?.config;
    let address = node_addresses::of_replacement(&config, old, &new.node);
    let replace = |file: &_| cman_edit::replace_node(file, old, &new.node, address);

    // Try the edit first, so that an invalid result is reported before anything changes.
    cman_config::parse(present.name(), &replace(&present)?.bytes)?;
    refuse_without_majority(common, old)?;

    let named = [old.to_owned()];
    let declaration = Declaration::prepare(common, &named, Purpose::Retire)?;
    confirm(&format!("The old machine can never join again. {}", declaration.danger()))?;
    declaration.retire(force)?;

    let changed = change::run(cluster, &Files::default(), replace)?;
    for message in &changed.messages {
        common.tell(message);
    }
    common.tell(&format!(
        "The new machine inherits the services and the fence methods of {old}. If it has a \
         different BMC or power outlet, update that with `cman fence add`."
    ));

    invite::run(common, new).map_err(|failure| {
        failure
            .then(&format!("The node has been replaced. Continue with `cman invite {}`.", new.node))
    })
}

/// Fails if the members are not a majority and several nodes are absent. The new configuration
/// would expect the votes of the other absent nodes again, so the members would lose quorum
/// (CF-04).
fn refuse_without_majority(common: &Common, name: &str) -> Result<(), Failure> {
    let situation = situation::read(common)?;
    if situation.has_majority() || situation.absent.len() <= 1 {
        return Ok(());
    }
    Err(Failure::new(
        format!("Too many nodes are absent to give {name} a new id."),
        format!(
            "Start more nodes. Or run `cman invite {name}`, which keeps the id: then the old disk \
             must never boot again."
        ),
    ))
}
