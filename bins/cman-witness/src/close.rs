//! Ends the log of a witness that was removed (W-12).

use crate::{
    Result,
    store::{self, Store, repeat},
};
use cman_witness_log::{CLOSING_MARK, Problem, ProblemKind, Record};
use std::io::{Read, stdin};

/// The configuration in force has the keys no longer, so the one before comes on standard input.
pub(crate) fn run() -> Result<()> {
    let mut content = Vec::new();
    stdin().read_to_end(&mut content)?;
    let parsed = cman_config::parse("cluster.conf", &content).map_err(|it| it.to_string())?;
    let witness = parsed.config.witness.ok_or("the configuration has no witness")?;
    let store = store::open(&witness, witness.poll * 3)?;
    Ok(repeat(|| close(&*store))?)
}

fn close(store: &dyn Store) -> std::result::Result<(), Problem> {
    let (mut last, mut stride) = (0_u64, 1_u64);
    while let Some(number) = last.checked_add(stride).filter(|_| stride > 0) {
        match store.read(&Record::name(number))? {
            Some(content) if content == CLOSING_MARK => return Ok(()),
            Some(_) => (last, stride) = (number, stride.saturating_mul(2)),
            None => stride /= 2,
        }
    }
    if store.create(&Record::name(last.saturating_add(1)), CLOSING_MARK)? {
        return Ok(());
    }
    Err(ProblemKind::NoWrites.with("a node still writes records"))
}
