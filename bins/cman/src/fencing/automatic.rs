//! The work of the fence service, whose main loop is [`crate::daemons::fence_service`].
//!
//! | module | content |
//! |---|---|
//! | [`jobs`] | fences a node, asks its devices, or unfences this node |
//! | [`readiness`] | when devices are checked, and what the members are told |

pub(crate) mod jobs;
pub(crate) mod readiness;
