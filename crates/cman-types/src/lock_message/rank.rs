//! The ranks of all [messages in the lock table](super).
//!
//! The rank of an ordinary lock request is its priority. A message can never win its lock, so its
//! rank is free to tell which kind of message it is. Released versions use these numbers, so never
//! change one, and never give it a new meaning.
//!
//! Commands send *questions* to the *keepers*, the programs that run each node's services. A keeper
//! recognises a question by its rank alone. Every other kind of message therefore needs a rank that
//! no question has, even if its name already identifies it.

pub(super) const ALERT: u32 = 0;

// The questions of commands.
pub(super) const DESCRIBE: u32 = 1;
pub(super) const RETRY: u32 = 2;
pub(super) const RESTART: u32 = 3;
pub(super) const ADDRESS: u32 = 4;
pub(super) const PROGRAM: u32 = 5;
pub(super) const MOUNT_USE: u32 = 6;
pub(super) const ACCEPT_LOSS: u32 = 7;
pub(super) const VERSION: u32 = 9;

// The lines of a keeper's answer.
pub(super) const BEGUN: u32 = 100;
pub(super) const UNIT: u32 = 101;
pub(super) const ENABLED: u32 = 102;
pub(super) const REMARK: u32 = 103;
pub(super) const OBSTACLE: u32 = 104;
pub(super) const NEEDS_TIME: u32 = 105;
pub(super) const NEEDS_CHECK: u32 = 106;
pub(super) const USED_MOUNT: u32 = 107;
pub(super) const UNUSED_MOUNT: u32 = 108;
pub(super) const DONE: u32 = 199;

pub(super) const WARNING: u32 = 900;

// The details of a failure.
pub(super) const PAUSE_AFTER_RUN: u32 = 901;
pub(super) const PAUSE_AFTER_FAILED_START: u32 = 902;
pub(super) const UNNOTICED: u32 = 903;
pub(super) const REQUESTED: u32 = 904;
/// Each further line of the log has the next rank.
pub(super) const FIRST_LOG_LINE: u32 = 910;

/// The rank of a report about a node's copy of data that DRBD mirrors. The real locks that protect
/// these copies have the same rank. Their names look like those of messages, and with this rank a
/// keeper cannot mistake them for questions.
pub const DRBD: u32 = 920;

pub(super) const DEPARTURE: u32 = 930;

/// Release 0.6.0 also sends the ranks 940 and 942 under the same name. They are ignored now.
pub(super) const PAST_FENCING: u32 = 941;

/// The first piece of a question that is too long for one note. Each further piece has the next
/// rank.
pub(super) const FIRST_PIECE: u32 = 1000;
