//! Ends the log of a witness that was removed (W-12).

use crate::{
    Result,
    daemon::Daemon,
    store::{self, Store, repeat},
};
use cman_witness_log::{Answer, CLOSING_MARK, Problem, ProblemKind, Request};
use std::{
    io::{Read, stdin},
    path::Path,
};

/// The configuration in force has the keys no longer, so the one before comes on standard input.
pub(crate) fn run(run_dir: &Path) -> Result<()> {
    let mut content = Vec::new();
    stdin().read_to_end(&mut content)?;
    let parsed = cman_config::parse("cluster.conf", &content).map_err(|it| it.to_string())?;
    let witness = parsed.config.witness.ok_or("the configuration has no witness")?;
    let store = store::open(&witness, Daemon::connect(run_dir)?.node, witness.poll * 3)?;
    Ok(repeat(|| close(&*store))?)
}

fn close(store: &dyn Store) -> std::result::Result<(), Problem> {
    let (mut last, mut stride) = (0_u64, 1_u64);
    while let Some(number) = last.checked_add(stride).filter(|_| stride > 0) {
        match store.ask(&Request::Read(number))? {
            Answer::Found(content) | Answer::Later(_, content) if content == CLOSING_MARK => {
                return Ok(());
            }
            Answer::Found(_) => (last, stride) = (number, stride.saturating_mul(2)),
            Answer::Later(later, _) => (last, stride) = (later, 1),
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
