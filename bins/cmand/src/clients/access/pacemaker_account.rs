//! The account under which most daemons of Pacemaker run.

use crate::blocking::in_thread;
use cman_io::accounts;
use tokio::sync::Mutex;

const NAME: &str = "hacluster";

/// The account is looked up each time, because Pacemaker may be installed while the daemon runs.
#[derive(Debug, Default)]
pub(crate) struct PacemakerAccount {
    /// Held during a lookup, so that users cannot occupy more than one thread with them.
    lookup: Mutex<()>,
}

impl PacemakerAccount {
    pub(crate) async fn has_id(&self, user: u32) -> bool {
        let _one_at_a_time = self.lookup.lock().await;
        in_thread(|| accounts::user_id(NAME)).await == Some(user)
    }
}
