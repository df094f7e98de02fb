//! Shows the services of the configuration, which their keepers run under locks.
//!
//! | module | contents |
//! |---|---|
//! | [`changes`] | events for the log, the history and subscribers |
//! | [`interruptions`] | the events with which an outage or a move begins |

pub(crate) mod changes;
mod interruptions;
