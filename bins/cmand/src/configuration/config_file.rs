//! Reads the configuration file.

use crate::configuration::selection::ReadFile;
use cman_config::{Diagnostics, Severity};
use cman_io::regular_file;
use std::{
    io,
    path::{Path, PathBuf},
};

/// Why the file cannot be used.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ConfigFileError {
    #[error("cannot read the configuration {}: {source}; {}", .path.display(), advice(.source))]
    Read { path: PathBuf, source: io::Error },
    #[error("the configuration cannot be used:\n{0}")]
    Invalid(Diagnostics),
}

fn advice(error: &io::Error) -> &'static str {
    match error.kind() {
        io::ErrorKind::NotFound => {
            "write one (see cluster.conf(5)), or choose another with --config"
        }
        io::ErrorKind::PermissionDenied => "start as root, or choose another with --config",
        _ => "choose another with --config",
    }
}

impl ConfigFileError {
    /// The first problem with its position in one sentence, and the advice for it.
    pub(crate) fn first_problem(&self) -> (String, &str) {
        let Self::Invalid(problems) = self else { return (self.to_string(), "") };
        let first = problems.iter().find(|problem| problem.severity == Severity::Error);
        let Some(first) = first else { return (problems.to_string(), "") };
        let (file, message) = (problems.file_name(), &first.message);
        let text = match (first.line, first.column) {
            (0, _) => format!("{file}: {message}"),
            (line, column) => format!("{file}:{line}:{column}: {message}"),
        };
        (text, &first.help)
    }
}

/// Reads a configuration file.
///
/// # Errors
/// The file cannot be read or used.
pub(crate) fn read_config_file(path: &Path) -> Result<ReadFile, ConfigFileError> {
    let limit = u64::try_from(cman_config::FILE_SIZE_MAX).unwrap_or(u64::MAX).saturating_add(1);
    let bytes = regular_file::read(path, limit)
        .map_err(|source| ConfigFileError::Read { path: path.to_owned(), source })?;
    parse_content(path, bytes)
}

/// Reads the content of such a file.
///
/// # Errors
/// It cannot be used.
pub(crate) fn parse_content(path: &Path, content: Vec<u8>) -> Result<ReadFile, ConfigFileError> {
    let parsed = cman_config::parse(&path.to_string_lossy(), &content);
    Ok((parsed.map_err(ConfigFileError::Invalid)?, content))
}

#[cfg(test)]
mod tests {
    use super::*;
    use rustix::fs::{CWD, Mode, mkfifoat};

    #[test]
    fn special_file_is_refused_without_blocking() {
        let dir = tempfile::tempdir().unwrap();
        let pipe = dir.path().join("pipe");
        mkfifoat(CWD, &pipe, Mode::RUSR | Mode::WUSR).unwrap();
        let text = read_config_file(&pipe).unwrap_err().to_string();
        assert!(text.contains("it is a pipe, not a file; choose another with --config"), "{text}");
    }
}
