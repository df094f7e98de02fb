//! Shows the services of the configuration, which their keepers run under locks.
//!
//! | module | contents |
//! |---|---|
//! | [`changes`] | events for the log, the history and subscribers |
//! | [`outages`] | stores the records of outages, and exchanges them with the other nodes |

pub(crate) mod changes;
pub(crate) mod outages;
