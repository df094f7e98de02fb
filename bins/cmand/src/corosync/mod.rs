//! The files and the key map that programs written for corosync expect to find.
//!
//! The requests of these programs are handled in [`crate::handlers`], and their notifications come
//! from [`crate::events`].

pub(crate) mod corosync_file;
pub(crate) mod corosync_users;
pub(crate) mod key_map;
