//! The administrator's program. Its commands are the functions of this crate, and the name under
//! which it was started selects the command line that leads to them.
//!
//! | module | content | classic name |
//! |---|---|---|
//! | [`verbs`] | the command line of `cman`, which leads to all commands | |
//! | [`cluster`] | starts, shows and changes the running cluster | `cman_tool` |
//! | [`config`] | changes, checks and explains the configuration | `ccs_tool`, `ccs_config_validate` |
//! | [`fencing`] | fences nodes | `fence_node` |
//! | [`terminal`] | questions, secrets and keys from a person | |
//!
//! The package has one executable, and symbolic links for the other names. Cargo makes no links, so
//! `src/bin` has a target for each name.
#![forbid(unsafe_code)]

mod cluster;
mod config;
mod fencing;
mod terminal;
mod verbs;

use cman_cli::spelling;
use std::{env, ffi::OsStr, path::PathBuf, process::ExitCode};

/// A name, and the function that reads its command line.
type Program = (&'static str, fn() -> ExitCode);

const PROGRAMS: &[Program] = &[
    (spelling::CMAN, verbs::main),
    ("cman_tool", cluster::cman_tool::main),
    ("ccs_tool", config::ccs_tool::main),
    ("ccs_config_validate", config::ccs_tool::main),
    ("fence_node", fencing::fence_node::main),
];

/// Runs the program that has the name of this process. A copy with an unknown name runs the program
/// `built_as`.
#[must_use]
pub fn main(built_as: &str) -> ExitCode {
    let path = env::args_os().next().map(PathBuf::from).unwrap_or_default();
    let named = |name: &OsStr| PROGRAMS.iter().find(|(known, _)| name == *known);
    let program = path.file_name().and_then(named).or_else(|| named(built_as.as_ref()));
    let Some((name, main)) = program else { return ExitCode::FAILURE };
    spelling::set_program(name);
    main()
}
