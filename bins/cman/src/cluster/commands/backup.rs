//! `cman backup`, which writes a backup file, and the reading of such a file for `cman restore`.
//!
//! A backup contains only the configuration and the cluster key, which is what a new machine
//! receives when it joins. It never contains the stored state of a node. With an old state, a
//! restored node would rely on outdated votes and outdated records of fencing (R-144, FR-19).

use super::invite;
use crate::{
    cluster::{
        backup_file::{Backup, CONFIG, DIRECTORY, KEY},
        invitation::ClusterFiles,
        report::archive,
    },
    config::files::is_standard,
    submit::Cluster,
    ui::{Answer, json::Schema, terminal},
};
use cman_config::Config;
use cman_io::{clock, regular_file, replace_file};
use cman_tool_support::Failure;
use serde::Serialize;
use std::{
    fs::File,
    io::{self, IsTerminal, Read, Write},
    path::Path,
};

/// The backup contains the cluster key, so only its owner may read it.
const MODE: u32 = 0o600;

/// The JSON of `backup` and `restore`.
#[derive(Serialize)]
struct Content<'a> {
    schema: Schema,
    cluster: &'a str,
    config_version: u64,
}

const ADVICE: &str = "The backup contains the cluster key and may contain passwords. Keep it in a \
                      safe place, on another machine.";

/// Writes a backup to `path`, or to standard output. An existing file is replaced only if it is a
/// backup too.
pub(crate) fn run(
    cluster: &Cluster,
    keyfile: Option<&Path>,
    path: &Path,
) -> Result<Answer, Failure> {
    let shown = path.display();
    let is_piped = is_standard(path) || path == Path::new("/dev/stdout");
    if is_piped && io::stdout().is_terminal() {
        let advice = "Name a file, or pipe the backup on, as in `cman backup - | gpg -c >FILE`.";
        return Err(Failure::new("Standard output is a terminal.", advice));
    }
    if !is_piped && path.symlink_metadata().is_ok() && read(path).is_err() {
        return Err(Failure::new(
            format!("{shown} already exists and is not a backup."),
            "Choose another file name.",
        ));
    }

    let files = invite::read_files(cluster, keyfile)?;
    let config = cman_config::parse(CONFIG, &files.config)?.config;
    let entries = [(CONFIG, files.config.to_vec()), (KEY, files.key.to_vec())];
    let cannot_write = |error| Failure::new(format!("Cannot write {shown}: {error}."), "");
    let packed =
        archive::pack(DIRECTORY, clock::wall().as_secs(), &entries).map_err(cannot_write)?;
    if is_piped {
        // An answer would ignore a closed pipe, and so report a backup that nobody has received.
        let mut output = io::stdout().lock();
        output.write_all(&packed).and_then(|()| output.flush()).map_err(cannot_write)?;
        return Ok(Answer { messages: vec![ADVICE.to_owned()], ..Answer::text("") });
    }
    replace_file::write(path, &packed, MODE).map_err(cannot_write)?;
    Ok(answer(&format!("{shown} has"), &config, ADVICE))
}

/// The result of `backup` or `restore`. Its text is `beginning`, followed by "version N of the
/// configuration of CLUSTER".
pub(super) fn answer(beginning: &str, config: &Config, advice: &str) -> Answer {
    let cluster = &*config.cluster_name;
    let config_version = config.config_version;
    let text = format!("{beginning} version {config_version} of the configuration of {cluster}.\n");
    let json = Content { schema: Schema, cluster, config_version };
    Answer { messages: vec![advice.to_owned()], ..Answer::new(text, json) }
}

/// Reads a backup from a file, or from a pipe, so that a decrypted copy need not touch a disk.
pub(super) fn read_file_or_pipe(path: &Path) -> Result<ClusterFiles, Failure> {
    // The name `-` stands for standard input.
    if is_standard(path) || path == Path::new("/dev/stdin") {
        if io::stdin().is_terminal() {
            let advice = "Pipe the backup in, as in `gpg -d backup.gpg | cman restore -`.";
            return Err(Failure::new("Standard input is a terminal.", advice));
        }
        let files = explain_error(path, unpack(io::stdin().lock()))?;
        // The pipe is used up, but the command still has to ask for confirmation. So standard input
        // is switched back to the terminal.
        terminal::reattach();
        Ok(files)
    } else if path.starts_with("/dev/fd") {
        // The shell passes `<(command)` like this.
        explain_error(path, File::open(path).and_then(unpack))
    } else {
        read(path)
    }
}

fn read(path: &Path) -> Result<ClusterFiles, Failure> {
    explain_error(path, regular_file::open(path).and_then(unpack))
}

fn explain_error(path: &Path, result: io::Result<ClusterFiles>) -> Result<ClusterFiles, Failure> {
    result.map_err(|error| {
        Failure::new(
            format!("Cannot read the backup {}: {error}.", path.display()),
            "Use a file that was written by `cman backup`.",
        )
    })
}

fn unpack(packed: impl Read) -> io::Result<ClusterFiles> {
    let Backup { config, key } = Backup::unpack(packed)?;
    Ok(ClusterFiles { config, key })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_backup_of_release_0_4_0_is_read() {
        let files = read(Path::new("../../testing/releases/0.4.0/backup")).unwrap();
        let config = cman_config::parse(CONFIG, &files.config).unwrap().config;
        assert_eq!((&*config.cluster_name, config.nodes.len()), ("alpha", 2));
        assert!(files.key.starts_with(b"cman-key-1 000102"));
    }
}
