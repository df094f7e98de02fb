//! The part that directories and buckets have in common as stores of the witness.
//!
//! The witness is a log of numbered records that breaks ties between two halves of a cluster. These
//! two kinds of store keep each record as an object of its own (W-01). They implement [`Objects`],
//! and [`ObjectLog`] builds the log on top of that. *Samples*, which only test the store, are
//! objects too.

use super::Store;
use cman_witness_log::{Answer, Problem, Record, Request};

/// The objects of one witness.
pub(super) trait Objects: Send + Sync {
    /// Prepares the store for a new log, for example by creating directories.
    fn begin(&self) -> Result<(), Problem>;

    /// The content of an object, as the server has it now.
    fn read(&self, name: &str) -> Result<Option<Vec<u8>>, Problem>;

    /// Creates an object with its whole content, unless it exists. Returns whether this call did.
    /// After an error the object may exist, or appear later.
    fn create(&self, name: &str, content: &[u8]) -> Result<bool, Problem>;

    /// Deletes an object if that is permitted, and returns whether it was.
    fn discard(&self, name: &str) -> bool;

    /// What will go wrong later although requests succeed now, such as access keys that expire.
    fn warning(&self) -> Option<Problem>;
}

pub(super) struct ObjectLog<O>(pub(super) O);

impl<O: Objects> Store for ObjectLog<O> {
    /// Only disks have properties to check in advance.
    fn examine(&self) -> Result<(), Problem> {
        Ok(())
    }

    fn begin(&self, _cluster: &str, _first_record: &[u8]) -> Result<(), Problem> {
        self.0.begin()
    }

    fn ask(&self, request: &Request) -> Result<Answer, Problem> {
        Ok(match request {
            Request::Read(number) => {
                self.0.read(&Record::name(*number))?.map_or(Answer::Absent, Answer::Found)
            }
            Request::Create(number, content) => {
                let is_created = self.0.create(&Record::name(*number), content)?;
                if is_created { Answer::Created } else { Answer::Failed }
            }
        })
    }

    fn has_sample(&self, name: &str, content: &[u8]) -> Result<bool, Problem> {
        Ok(self.0.read(name)?.as_deref() == Some(content))
    }

    fn create_sample(&self, name: &str, content: &[u8]) -> Result<bool, Problem> {
        self.0.create(name, content)
    }

    fn discard(&self, name: &str) -> bool {
        self.0.discard(name)
    }

    fn warning(&self) -> Option<Problem> {
        self.0.warning()
    }
}
