//! How long a keeper takes to act, and how long the daemon and the commands therefore wait for it.
//!
//! The *keeper* is the program that runs the services of a node. It requests the lock of each
//! service, and answers the questions of commands. The waits are derived from its delays, so that
//! they stay long enough if a delay grows.

mod wall_deadline;

pub use wall_deadline::WallDeadline;

use core::time::Duration;

// The delays of a keeper.

/// For a new service, each node requests the lock this much later than the one before it (KP-01).
const HEAD_START: Duration = Duration::from_millis(500);
/// Only this many nodes get a head start, so that a long list of absent nodes causes little delay.
const HEAD_STARTS_MAX: u32 = 3;

/// How long a node lets the preferred nodes go first. `rank` is its place in the order of
/// preference, counted from 0.
pub(crate) fn head_start_over(rank: u32) -> Duration {
    HEAD_START * rank.min(HEAD_STARTS_MAX)
}

/// If a new service has a systemd unit, all nodes wait this much longer with their requests. The
/// unit may already be running on some node, as a *stray* that cman has not started. That node uses
/// the time to report the stray, which keeps all nodes from getting the lock until it has stopped
/// (KP-10).
pub(crate) const STRAY_REPORT_TIME: Duration = Duration::from_secs(1);

/// The longest time by which a keeper delays its first request for a service on purpose.
const REQUEST_DELAY_MAX: Duration =
    STRAY_REPORT_TIME.saturating_add(HEAD_START.saturating_mul(HEAD_STARTS_MAX));

/// How long a request waits for the first result of the readiness check (KP-21). This time runs
/// concurrently with the delays above.
pub(crate) const FIRST_READY_RESULT_WAIT: Duration = Duration::from_secs(2);
const _: () = assert!(FIRST_READY_RESULT_WAIT.as_millis() <= REQUEST_DELAY_MAX.as_millis());

/// A node that fails its readiness check first requests the lock only to report that, so
/// [`REQUEST_DELAY_MAX`] holds for it too. After this further delay, it may offer to run the
/// service as a last resort. By then even the last of the ready nodes has made its request (KP-22).
pub(crate) const LAST_RESORT_DELAY: Duration = HEAD_START.saturating_mul(HEAD_STARTS_MAX + 1);

/// A keeper that has begun an answer completes it within this time. To try out a changed service,
/// it runs several actions of each OCF agent, which take seconds each on a busy machine.
pub const ANSWER_TIME_MAX: Duration = Duration::from_secs(60);

// How long others wait for a keeper.

/// The daemon reports that a keeper is not running when its request has been missing for this long.
/// The margin is for reading the configuration and delivering the request.
pub const REQUEST_TIME_MAX: Duration = REQUEST_DELAY_MAX.saturating_add(Duration::from_millis(500));

/// How long a command that has succeeded waits for the requests of the standby nodes.
pub const STANDBY_WAIT_MAX: Duration = REQUEST_TIME_MAX.saturating_add(Duration::from_secs(1));

/// How long a command waits for a request on which its result depends. This allows for a machine
/// that is very busy.
pub const REQUEST_TIMEOUT: Duration = REQUEST_DELAY_MAX.saturating_mul(4);

/// If an answer has not begun after this time, the node counts as having no keeper.
pub const ANSWER_BEGIN_TIMEOUT: Duration = Duration::from_secs(2);

/// The same limit for the question whether a node could run a changed service or check. It is
/// longer, because a busy node that is missed would get steps that nobody has examined.
pub const TRIAL_BEGIN_TIMEOUT: Duration = Duration::from_secs(5);
