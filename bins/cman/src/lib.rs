//! The administration tool. This one executable provides several programs, such as `cman` and
//! `cman_tool`. The name under which it was started selects the parser of the command line. All
//! programs share the functions that implement the commands.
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
//!
//! The package has one executable, and symbolic links for the other names. Cargo makes no links, so
//! `src/bin` has a target for each name.
#![forbid(unsafe_code)]

mod alert;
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
mod witness;

// The fuzzer calls these parsers.
pub use cluster::backup_file;
pub use fencing::{options_syntax, reservation_output};

use crate::ui::output;
use std::{
    env,
    ffi::OsStr,
    iter,
    path::{Path, PathBuf},
    process::ExitCode,
};

/// The name of a program, and its entry point.
type Program = (&'static str, fn() -> ExitCode);

const PROGRAMS: &[Program] = &[
    (output::CMAN, verbs::main),
    ("cman_tool", classic::cman_tool::main),
    ("ccs_tool", classic::ccs_tool::main),
    ("ccs_config_validate", classic::ccs_tool::main),
    ("fence_node", classic::fence_node::main),
    (locks::supervisor::NAME, locks::supervisor::main),
];

/// How many paths of a chain of symbolic links are examined in search of a known name.
const LINKS_MAX: usize = 8;

/// Runs the program under whose name this process was started. If that name is unknown, follows
/// symbolic links until one has a known name. If none has, as with a renamed copy of the
/// executable, runs the program `built_as`.
#[must_use]
pub fn main(built_as: &str) -> ExitCode {
    let started_as = env::args_os().next().map(PathBuf::from).unwrap_or_default();
    let program = iter::successors(Some(started_as), |path| link_target(&search_path(path)))
        .take(LINKS_MAX)
        .find_map(|path| program_named(path.file_name()?))
        .or_else(|| program_named(built_as.as_ref()));
    let Some((name, main)) = program else { return ExitCode::FAILURE };

    output::set_program(name);
    main()
}

fn program_named(name: &OsStr) -> Option<&'static Program> {
    PROGRAMS.iter().find(|(known, _)| name == *known)
}

/// Returns `None` if `link` is not a symbolic link.
fn link_target(link: &Path) -> Option<PathBuf> {
    Some(link.parent()?.join(link.read_link().ok()?))
}

/// Finds the file of a command as the shell does: a name without a directory is looked up in
/// `PATH`.
fn search_path(command: &Path) -> PathBuf {
    if command.components().count() != 1 {
        return command.to_owned();
    }
    let path = env::var_os("PATH");
    let directories = path.iter().flat_map(env::split_paths);
    let mut candidates = directories.map(|directory| directory.join(command));
    candidates.find(|file| file.exists()).unwrap_or_else(|| command.to_owned())
}
