//! Shows the services of the configuration, which their keepers run under locks.
//!
//! | module | contents |
//! |---|---|
//! | [`status`] | where each one runs, or why nowhere |
//! | [`changes`] | events for the log, the history and subscribers |

pub(crate) mod changes;
pub(crate) mod status;
