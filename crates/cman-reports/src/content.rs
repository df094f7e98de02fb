//! Converts between typed values and the payloads of lock requests.
//!
//! A payload is one byte for its [`Topic`], followed by the value in `postcard` format.

use cman_ipc::locks::ListedLock;
use cman_types::{
    NodeId,
    lock::{LockName, LockTerms, NOTE_BYTES_MAX, Payload},
    text::one_line,
};
use serde::{Deserialize, Serialize, Serializer, de::DeserializeOwned};

/// Which type a payload has.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Topic {
    /// A node's request for the lock of a service: [`ServiceReport`](crate::ServiceReport).
    Service = 1,
    /// What else a node tells about a service, such as its warnings.
    ServiceDetails = 2,
    /// The state of one of the two copies of a service's data.
    CopyReport = 4,
    /// A question from a command to the programs that run the services.
    Question = 5,
    /// One node's answer.
    Answer = 6,
    /// A node is leaving the cluster: [`DepartureNotice`](crate::DepartureNotice).
    Departure = 7,
    /// The nodes agree on who sends the alerts.
    Alert = 8,
    /// The lock belongs to a job of `cman run`.
    Job = 9,
    /// The fence methods that a node has found to be unreliable.
    FenceDoubts = 10,
    /// How far the data on a disk of a service has come.
    Generation = 11,
}

/// A type that travels as the payload of a lock request.
pub trait Content: Serialize + DeserializeOwned {
    const TOPIC: Topic;

    fn to_payload(&self) -> Payload {
        // Writing to a vector fails only for types that `postcard` does not support. The tests of
        // each type rule that out.
        let bytes = postcard::to_extend(self, vec![Self::TOPIC as u8]);
        debug_assert!(bytes.is_ok(), "{:?} cannot be encoded", Self::TOPIC);
        bytes.unwrap_or_default().into()
    }

    /// A request that only carries this value, and can never win its lock.
    fn to_message(&self, name: LockName) -> LockTerms {
        LockTerms { is_candidate: false, payload: self.to_payload(), ..LockTerms::new(name) }
    }

    /// The content of a request; `None` if it has none, or another type of content.
    fn of(terms: &LockTerms) -> Option<Self> {
        // Only root may request a reserved lock. Any other request may come from any user, who
        // must not be able to give orders to root's programs, or to speak for them.
        let is_trusted = terms.name.is_reserved() || Self::TOPIC == Topic::Job;
        if is_trusted { Self::from_payload(&terms.payload) } else { None }
    }

    /// Like [`Self::of`], but does not ask who may have sent the payload.
    fn from_payload(payload: &Payload) -> Option<Self> {
        match payload.as_bytes().split_first()? {
            (&topic, value) if topic == Self::TOPIC as u8 => postcard::from_bytes(value).ok(),
            _ => None,
        }
    }

    /// All contents of this type in a list of requests, each with its node, in the list's order.
    fn all(locks: &[ListedLock]) -> impl Iterator<Item = (NodeId, Self)> {
        locks.iter().filter_map(|request| Some((request.node, Self::of(&request.terms)?)))
    }
}

/// Serializes a text for operators as one printable line of limited length. Such a text may quote
/// the output of any program, and ends up on terminals and in the history.
pub fn clause<S: Serializer>(text: &str, to: S) -> Result<S::Ok, S::Error> {
    let mut line = one_line(text);
    while line.len() > NOTE_BYTES_MAX {
        line.pop();
    }
    to.serialize_str(&line)
}

/// A text that is serialized with [`clause`], for use in lists.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Clause(#[serde(serialize_with = "clause")] pub String);

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{DepartureNotice, Reason, ServiceReport};

    fn internal() -> LockName {
        LockName::internal("test").unwrap()
    }

    /// LK-19
    #[test]
    fn a_payload_is_read_only_as_its_own_type() {
        let message = DepartureNotice::HasBegun.to_message(internal());

        assert!(!message.is_candidate);
        assert_eq!(DepartureNotice::of(&message), Some(DepartureNotice::HasBegun));
        assert_eq!(ServiceReport::of(&message), None);
        assert_eq!(DepartureNotice::of(&LockTerms::new(internal())), None);
    }

    /// LK-19
    #[test]
    fn a_payload_that_any_user_could_have_sent_is_ignored() {
        let forged = DepartureNotice::EndsQuorum.to_message(LockName::new("backup").unwrap());

        assert_eq!(DepartureNotice::of(&forged), None);
    }

    #[test]
    fn a_text_arrives_as_one_short_line() {
        let text = format!("first\nsecond {}", "ä".repeat(NOTE_BYTES_MAX));
        let message = ServiceReport::Obstacle(text.into()).to_message(internal());

        let Some(ServiceReport::Obstacle(Reason::Other(read))) = ServiceReport::of(&message) else {
            panic!("the report was not read back");
        };
        assert!(read.starts_with("first") && read.ends_with('ä') && !read.contains('\n'), "{read}");
        assert!(read.len() <= NOTE_BYTES_MAX);
    }
}
