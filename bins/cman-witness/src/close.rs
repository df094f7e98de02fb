//! Closes the log of a witness that has been removed from the configuration.
//!
//! A witness breaks ties between two halves of a cluster. It is a log of numbered records on shared
//! storage, and the last record names the nodes that have its vote. A node that is restored from an
//! old backup could still get that vote after the witness was removed. So the log gets a closing
//! mark in place of its next record, after which no node votes or writes (W-12).

use crate::{
    Result,
    daemon::Daemon,
    store::{self, Store, retry},
};
use cman_witness_log::{Answer, CLOSING_MARK, Problem, ProblemKind, Request};
use std::{
    io::{Read, stdin},
    path::Path,
};

/// Closes the log of the witness in the configuration on standard input. The daemon cannot supply
/// that configuration, because its own no longer has the witness and its keys.
pub(crate) fn run(run_dir: &Path) -> Result<()> {
    let mut content = Vec::new();
    stdin().read_to_end(&mut content)?;
    let parsed =
        cman_config::parse("cluster.conf", &content).map_err(|problems| problems.to_string())?;
    let witness = parsed.config.witness.ok_or("the configuration has no witness")?;

    let store = store::open(&witness, Daemon::connect(run_dir)?.node, store::timeout(&witness))?;
    Ok(retry(|| close(&*store))?)
}

/// Finds the end of the log, and appends the closing mark unless it is already there. Fails if a
/// node appends a record first, in which case the caller tries again.
fn close(store: &dyn Store) -> std::result::Result<(), Problem> {
    // This is a galloping search. `last` is the highest record known to exist. The stride doubles
    // after each record that exists, and halves after each one that does not. It reaches zero when
    // record `last + 1` is absent.
    let mut last = 0_u64;
    let mut stride = 1_u64;
    while stride > 0
        && let Some(number) = last.checked_add(stride)
    {
        match store.ask(&Request::Read(number))? {
            Answer::Found(content) | Answer::Later(_, content) if content == CLOSING_MARK => {
                return Ok(());
            }
            Answer::Found(_) => {
                last = number;
                stride = stride.saturating_mul(2);
            }
            // A disk keeps only its last record, and answers with that one.
            Answer::Later(later, _) => {
                last = later;
                stride = 1;
            }
            // The store is a disk that does not hold the log of this witness.
            Answer::Gone => return Err(ProblemKind::Lost.with("the disk does not have it")),
            _ => stride /= 2,
        }
    }

    let mark = Request::Create(last.saturating_add(1), CLOSING_MARK.to_vec());
    if store.ask(&mark)? == Answer::Created {
        return Ok(());
    }
    Err(ProblemKind::NoWrites.with("a node still writes records"))
}
