//! Runs `cman_tool` with a fake daemon. Scripts for the original `cman_tool` parse its output, so
//! the tests compare it byte by byte.
//!
//! The expected texts are in `tests/texts`. `REWRITE=1 cargo test -p cman` writes them again;
//! check the difference.

#[cfg(test)]
mod acting;
#[cfg(test)]
mod inviting;
#[cfg(test)]
mod joining;
#[cfg(test)]
mod reading;
#[cfg(test)]
mod replies;
#[cfg(test)]
mod report;
#[cfg(test)]
mod support;
#[cfg(test)]
mod usage;
