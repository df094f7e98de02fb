//! Messages between nodes that travel as lock requests.
//!
//! A lock request that is not a candidate can never win its lock (LK-01), but it is still entered
//! in the lock table, of which every member has a copy. cman uses such requests as messages. For
//! example, the *keeper* of n1, which is the program that runs its services, warns about the
//! service `db` by requesting `service/?/warning/db`, with the warning as the request's note.
//!
//! This needs no new kind of frame, so even members with an older release pass a message on. All
//! members list the messages in the same order, and a message disappears with its sender.
//!
//! The name and the rank of a request tell which message it is, and the note holds the content.
//! [`LockMessage`] converts in both directions. Released versions depend on this encoding, so it
//! must never change. `docs/spec/locks.md` has a table of it, under "Messages in the lock table".

mod alert;
mod failure;
mod inquiry;
pub mod rank;
#[cfg(test)]
mod tests;

pub use alert::AlertNotice;
pub use failure::FailureDetail;
pub use inquiry::{AnswerLine, InquiryPart, QuestionKind};

use crate::lock::{BadLockName, INTERNAL_PREFIX, LockName, LockTerms};

/// The names of the messages about alerts begin like this. Only root may send or list them.
pub const ALERT_PREFIX: &str = "service/?alert/";

// Each of these prefixes is followed by the name of a service.
const WARNING_PREFIX: &str = "service/?/warning/";
const FAILURE_PREFIX: &str = "service/?/failure/";
const PAST_FENCING_PREFIX: &str = "service/?/tried/";
const DRBD_REPORT_PREFIX: &str = "service/?/drbd/report/";

/// Everything that travels as a lock request that can never win.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum LockMessage<'a> {
    /// A part of a question from a command to the keepers, or of a keeper's answer (KP-16).
    Inquiry {
        /// The name that the question and its answers share. The command chooses it.
        name: &'a LockName,
        /// The content.
        part: InquiryPart<'a>,
    },
    /// A service has a problem on the sender's node, but can still run there (KP-29).
    Warning {
        /// The name of the service.
        service: &'a str,
        /// The problem, as a clause for operators.
        text: &'a str,
    },
    /// A service has failed or was interrupted on the sender's node.
    Failure {
        /// The name of the service.
        service: &'a str,
        /// One of the facts that the keeper publishes about it.
        detail: FailureDetail<'a>,
    },
    /// A node has asked to be fenced because it could not stop this service. No further node should
    /// be fenced for the same reason (KP-44).
    PastFencing {
        /// The name of the service.
        service: &'a str,
    },
    /// The state of the sender's copy of the data that a service mirrors with DRBD.
    DrbdReport {
        /// The name of the service.
        service: &'a str,
        /// The report, whose fields the crate `cman-service` defines.
        json: &'a str,
    },
    /// A daemon coordinates its departure from the cluster with the others (LK-16, LK-17).
    Departure(DepartureNotice),
    /// The programs that send alerts coordinate with each other (AL-02).
    Alert(AlertNotice),
}

impl<'a> LockMessage<'a> {
    /// The lock request that carries this message.
    ///
    /// # Errors
    /// The name of the lock includes the name of a service, or the id of a test of the alerts. This
    /// fails if that is too long, or contains a control character.
    pub fn encode(&self) -> Result<LockTerms, BadLockName> {
        let (name, rank, note) = match self {
            Self::Inquiry { name, part } => return Ok(part.encode(name)),
            Self::Warning { service, text } => {
                (format!("{WARNING_PREFIX}{service}"), rank::WARNING, (*text).to_owned())
            }
            Self::Failure { service, detail } => {
                let (rank, note) = detail.rank_and_note();
                (format!("{FAILURE_PREFIX}{service}"), rank, note)
            }
            Self::PastFencing { service } => {
                (format!("{PAST_FENCING_PREFIX}{service}"), rank::PAST_FENCING, String::new())
            }
            Self::DrbdReport { service, json } => {
                (format!("{DRBD_REPORT_PREFIX}{service}"), rank::DRBD, (*json).to_owned())
            }
            Self::Departure(notice) => (notice.name().to_owned(), rank::DEPARTURE, String::new()),
            Self::Alert(notice) => {
                let (suffix, note) = notice.suffix_and_note();
                (format!("{ALERT_PREFIX}{suffix}"), rank::ALERT, note)
            }
        };
        Ok(request(LockName::new(name)?, rank, note))
    }

    /// The message that a lock request carries. Returns `None` for the request of an ordinary lock,
    /// and for a message that is damaged or that only another release knows.
    #[must_use]
    pub fn decode(terms: &'a LockTerms) -> Option<Self> {
        let name = terms.name.as_str();
        let note = terms.note.as_str();

        if let Some(service) = name.strip_prefix(WARNING_PREFIX) {
            Some(Self::Warning { service, text: note })
        } else if let Some(service) = name.strip_prefix(FAILURE_PREFIX) {
            Some(Self::Failure { service, detail: FailureDetail::decode(terms.rank, note)? })
        } else if let Some(service) = name.strip_prefix(PAST_FENCING_PREFIX)
            && terms.rank == rank::PAST_FENCING
        {
            Some(Self::PastFencing { service })
        } else if let Some(service) = name.strip_prefix(DRBD_REPORT_PREFIX) {
            Some(Self::DrbdReport { service, json: note })
        } else if let Some(notice) = DepartureNotice::with_name(name) {
            Some(Self::Departure(notice))
        } else if let Some(suffix) = name.strip_prefix(ALERT_PREFIX) {
            Some(Self::Alert(AlertNotice::decode(suffix, note)?))
        } else if name.starts_with(INTERNAL_PREFIX) {
            Some(Self::Inquiry { name: &terms.name, part: InquiryPart::decode(terms)? })
        } else {
            None
        }
    }
}

fn request(name: LockName, rank: u32, note: String) -> LockTerms {
    LockTerms { rank, is_candidate: false, note, ..LockTerms::new(name) }
}

/// What a node tells the others, so that they can leave the cluster without harming each other.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum DepartureNotice {
    /// The node would like to leave, and is waiting for its turn.
    WantsToLeave,
    /// The node is handing its work over in order to leave.
    HasBegun,
    /// The others will lose quorum when the node has left, so they should stop their services.
    EndsQuorum,
    /// The node runs programs other than services that must not lose quorum, such as GFS2.
    HasProtectedWork,
}

impl DepartureNotice {
    /// The name of the lock that the notice requests.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::WantsToLeave => "service/?/departure/wanted",
            Self::HasBegun => "service/?/departure/begun",
            Self::EndsQuorum => "service/?/departure/last",
            Self::HasProtectedWork => "service/?/departure/protected",
        }
    }

    fn with_name(name: &str) -> Option<Self> {
        let all = [Self::WantsToLeave, Self::HasBegun, Self::EndsQuorum, Self::HasProtectedWork];
        all.into_iter().find(|notice| notice.name() == name)
    }
}
