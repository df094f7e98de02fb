//! Checks that no key is ever used twice with the same nonce, which would break the encryption
//!
//!
//! The simulated cipher records each encryption by any node in one [`Ledger`], which also covers
//! the nodes' earlier runs.

use std::sync::{Mutex, PoisonError};

use crate::{
    cipher::Ledger,
    violation::{Check, Violation},
};

/// Returns a violation if the ledger has seen a nonce twice.
pub fn check(ledger: &Mutex<Ledger>) -> Check {
    let ledger = ledger.lock().unwrap_or_else(PoisonError::into_inner);
    match ledger.broken() {
        None => Ok(()),
        Some(what) => Err(Violation::new("nonces are used once", &[], what.to_owned())),
    }
}
