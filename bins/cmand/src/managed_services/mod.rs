//! Shows the services of the configuration, which their keepers run under locks.
//!
//! | module | contents |
//! |---|---|
//! | [`status`] | where each one runs, or why nowhere |
//! | [`missing_requests`] | the members whose keeper does not request a service |
//! | [`changes`] | events for the log, the history and subscribers |

pub(crate) mod changes;
pub(crate) mod missing_requests;
pub(crate) mod status;
