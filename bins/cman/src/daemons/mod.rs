//! The commands that systemd starts beside `cmand`, and that run until they are stopped.
//!
//! | module | content |
//! |---|---|
//! | [`fence_service`] | `cman fence automatic`: fences lost nodes, and checks the devices |
//! | [`notify`] | `cman notify`: runs the operator's programs at events, and sends alerts |

pub(crate) mod fence_service;
pub(crate) mod notify;
