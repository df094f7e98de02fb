//! `cman quorum`, which changes the votes of a node, or the *expected votes*: the total of which a
//! quorum needs a majority.

use super::kill::find;
use crate::ui::{Common, deadline::Deadline, output};
use cman_client::{Connection, connection::REPLY_TIMEOUT};
use cman_tool_support::Failure;
use cman_types::limits::VOTE_CHANGE_TOKENS;
use std::time::Duration;

/// After a change of the votes, quorum follows within this many seconds.
const QUORUM_FOLLOWS_WITHIN: u64 = 1;
/// The interval between two requests for the status.
const INTERVAL: Duration = Duration::from_millis(50);

/// Changes the votes of the node `name`, by default of this node. Returns once the change is in
/// effect.
pub(crate) fn votes(common: &Common, name: Option<&str>, votes: u32) -> Result<(), Failure> {
    let mut daemon = connect(common)?;
    let node = match name {
        Some(name) => Some(find(&daemon.nodes()?, name)?),
        None => None,
    };
    daemon.set_votes(node, votes)?;
    let whose = name.unwrap_or("This node");
    common.done(&format!("{whose} has {votes} votes."))
}

/// Changes the expected votes, and returns once the change is in effect. Operators do this to
/// regain quorum, so if the node still has none, the command says why.
pub(crate) fn expected(common: &Common, votes: u32) -> Result<(), Failure> {
    let mut daemon = connect(common)?;
    daemon.set_expected_votes(votes)?;
    if let Some(why) = why_inquorate(&mut daemon) {
        output::remark(&format!("This node still has no quorum: {why}."));
    }
    common.done(&format!("The cluster expects {votes} votes."))
}

/// Connects to the daemon with a reply timeout that is long enough for a change of votes. Such a
/// change can take several *token timeouts*, the time after which a silent member counts as dead.
pub(crate) fn connect(common: &Common) -> Result<Connection, Failure> {
    let mut daemon = common.connect_admin()?;
    let token = Duration::from_millis(daemon.status()?.promise.token_ms);
    let change = token.saturating_mul(VOTE_CHANGE_TOKENS);
    daemon.set_reply_timeout(REPLY_TIMEOUT.saturating_add(change));
    Ok(daemon)
}

/// The reason why this node has no quorum; `None` if it has, or gets it soon.
fn why_inquorate(daemon: &mut Connection) -> Option<String> {
    let deadline = Deadline::in_seconds(QUORUM_FOLLOWS_WITHIN);
    let read = || {
        daemon.set_reply_timeout(deadline.patience());
        daemon.status()
    };
    let quorum = deadline.poll(INTERVAL, read, |status| status.quorum.quorate).ok()?.quorum;
    // The daemon may give no reason.
    if quorum.quorate || quorum.why.is_empty() { None } else { Some(quorum.why) }
}
