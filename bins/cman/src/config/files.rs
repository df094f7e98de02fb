//! Reads and writes the files that commands name. `-` is standard input or output.

use crate::{
    submit::{self, Cluster},
    ui::output,
};
use cman_config::Parsed;
use cman_edit::EditableFile;
use cman_io::replace_file;
use cman_tool_support::Failure;
use std::{
    io::{self, Read},
    path::Path,
};

/// Whether the path stands for standard input or output.
pub(crate) fn is_standard(path: &Path) -> bool {
    path == Path::new("-")
}

/// Returns the name by which messages refer to the file, and its content.
pub(crate) fn read(path: &Path) -> Result<(String, Vec<u8>), Failure> {
    if !is_standard(path) {
        return Ok((path.to_string_lossy().into_owned(), submit::read(path)?));
    }

    // One byte more than the limit lets the parser notice that the input is too long.
    let limit = u64::try_from(cman_config::FILE_SIZE_MAX).unwrap_or(u64::MAX).saturating_add(1);
    let mut bytes = Vec::new();
    let read = io::stdin().lock().take(limit).read_to_end(&mut bytes);
    read.map_err(|error| Failure::of(format!("cannot read standard input: {error}")))?;
    Ok(("standard input".to_owned(), bytes))
}

/// Reads a file that must be text, but need not be valid.
pub(crate) fn editable(path: &Path) -> Result<EditableFile, Failure> {
    let (name, bytes) = read(path)?;
    Ok(EditableFile::read(&name, &bytes)?)
}

/// The file that the operator named, or the configuration of the cluster.
pub(crate) fn named_or_present(
    cluster: &Cluster,
    file: Option<&Path>,
) -> Result<EditableFile, Failure> {
    let Some(file) = file else {
        let present = cluster.configuration()?;
        // For example, this node's file may differ from the configuration in force.
        if let Some(notice) = &present.notice {
            output::message(notice);
        }
        return Ok(present.config);
    };
    editable(file)
}

/// Reads and validates the configuration of the cluster.
pub(super) fn parse_present(cluster: &Cluster) -> Result<Parsed, Failure> {
    let file = named_or_present(cluster, None)?;
    Ok(cman_config::parse(file.name(), file.bytes())?)
}

/// Replaces a file. If `old` is given, this fails unless the file still has that content.
pub(crate) fn write(path: &Path, old: Option<&[u8]>, new: &[u8]) -> Result<(), Failure> {
    replace_file::replace_config(path, old, new, cman_config::has_secrets(new))
        .map_err(|error| cannot_write(path, &error))
}

pub(crate) fn cannot_write(path: &Path, error: &io::Error) -> Failure {
    Failure::of(format!("cannot write {}: {error}", path.display()))
}
