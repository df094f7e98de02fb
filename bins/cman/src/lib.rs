//! The administrator's program. Its commands are the functions of this crate, and the name under
//! which it was started selects the command line that leads to them.
//!
//! | layer | module | content |
//! |---|---|---|
//! | command lines | [`verbs`] | `cman`, which leads to all commands |
//! | | [`classic`] | `cman_tool`, `ccs_tool`, `ccs_config_validate` and `fence_node` |
//! | daemons | [`daemons`] | the main loops of `cman fence automatic` and `cman notify` |
//! | commands | [`cluster`] | starts, shows and changes the running cluster |
//! | | [`alert`] | tells the operator about failures |
//! | | [`config`] | changes, checks and explains the configuration |
//! | | [`fencing`] | fences nodes |
//! | | [`locks`] | runs commands under locks, and lists locks |
//! | | [`maintenance`] | announces work on the network or on a service |
//! | | [`recovery`] | continues without machines that are off, and replaces them |
//! | | [`service`] | adds, moves and stops services |
//! | | [`witness`] | sets up and shows the deciding vote on storage |
//! | input and output | [`ui`] | results, messages, questions and times |
//! | | [`submit`] | reads the configuration of the running cluster, and submits a new one |
//! | | [`child_process`] | input and time limits for the operator's programs |
//! | | [`virtual_machine`] | whether this machine is virtual |
//!
//! The package has one executable, and symbolic links for the other names. Cargo makes no links, so
//! `src/bin` has a target for each name.
#![forbid(unsafe_code)]

mod alert;
mod child_process;
mod classic;
mod cluster;
mod config;
mod daemons;
mod fencing;
mod locks;
mod maintenance;
mod recovery;
mod service;
mod submit;
mod ui;
mod verbs;
mod virtual_machine;
mod witness;

use crate::ui::output;
use std::{
    env,
    ffi::OsStr,
    iter,
    path::{Path, PathBuf},
    process::ExitCode,
};

/// A name, and the function that reads its command line.
type Program = (&'static str, fn() -> ExitCode);

const PROGRAMS: &[Program] = &[
    (output::CMAN, verbs::main),
    ("cman_tool", classic::cman_tool::main),
    ("ccs_tool", classic::ccs_tool::main),
    ("ccs_config_validate", classic::ccs_tool::main),
    ("fence_node", classic::fence_node::main),
    (locks::supervisor::NAME, locks::supervisor::main),
];

/// The most symbolic links that lead from the name of a process to a known one.
const LINKS_MAX: usize = 8;

/// Runs the program that has the name of this process, or that of the first link behind it with a
/// known name. A copy with an unknown name runs the program `built_as`.
#[must_use]
pub fn main(built_as: &str) -> ExitCode {
    let path = env::args_os().next().map(PathBuf::from).unwrap_or_default();
    let named = |name: &OsStr| PROGRAMS.iter().find(|(known, _)| name == *known);
    let target = |link: &PathBuf| Some(link.parent()?.join(link.read_link().ok()?));
    let mut links = iter::successors(Some(path), |link| target(&located(link))).take(LINKS_MAX);
    let program = links.find_map(|link| named(link.file_name()?));
    let program = program.or_else(|| named(built_as.as_ref()));
    let Some((name, main)) = program else { return ExitCode::FAILURE };
    output::set_program(name);
    main()
}

/// The path of a command, which the shell has looked up in `PATH` if it has no directory.
fn located(command: &Path) -> PathBuf {
    let path = env::var_os("PATH").filter(|_| command.components().count() == 1);
    let mut found = path.iter().flat_map(env::split_paths).map(|directory| directory.join(command));
    found.find(|file| file.exists()).unwrap_or_else(|| command.to_owned())
}
