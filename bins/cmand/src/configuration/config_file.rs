//! Reads the configuration file.

use super::selection::ReadFile;
use cman_config::{Code, Diagnostics, Severity};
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
    /// The file is in a format that this program does not know. The cluster may have agreed on that
    /// file, so the node must not fall back on an older one (CF-07).
    #[error("{}: {problem}; {LEVEL_ADVICE}", .path.display())]
    LevelUnknown { path: PathBuf, problem: String },
}

const LEVEL_ADVICE: &str = concat!(
    "this node runs release ",
    env!("CARGO_PKG_VERSION"),
    ": upgrade cman on it to a release with that level"
);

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
    /// Returns the first error with its position, as one sentence, and the advice for that error.
    pub(crate) fn first_problem(&self) -> (String, &str) {
        let Self::Invalid(problems) = self else { return (self.to_string(), "") };
        let first = problems.iter().find(|problem| problem.severity == Severity::Error);
        let Some(first) = first else { return (problems.to_string(), "") };
        let (file, message) = (problems.file_name(), &first.message);
        let text = match (first.line, first.column) {
            // Line 0 means that the problem has no position.
            (0, _) => format!("{file}: {message}"),
            (line, column) => format!("{file}:{line}:{column}: {message}"),
        };
        (text, &first.help)
    }

    /// Why this node refuses a configuration that it has received, as a clause.
    pub(crate) fn refusal(&self) -> String {
        match self {
            Self::LevelUnknown { problem, .. } => format!("{problem}; {LEVEL_ADVICE}"),
            _ => self.first_problem().0,
        }
    }

    fn of_problems(path: &Path, problems: Diagnostics) -> Self {
        match problems.iter().find(|problem| problem.code == Code::LevelUnknown) {
            Some(problem) => {
                Self::LevelUnknown { path: path.to_owned(), problem: problem.message.clone() }
            }
            None => Self::Invalid(problems),
        }
    }
}

/// Reads a configuration file.
pub(crate) fn read_config_file(path: &Path) -> Result<ReadFile, ConfigFileError> {
    // One byte more than is allowed lets the parser notice that the file is too large.
    let limit = u64::try_from(cman_config::FILE_SIZE_MAX).unwrap_or(u64::MAX).saturating_add(1);
    let bytes = regular_file::read(path, limit)
        .map_err(|source| ConfigFileError::Read { path: path.to_owned(), source })?;
    parse_content(path, bytes)
}

/// Parses the content of a configuration file. `path` is used only in messages.
pub(crate) fn parse_content(path: &Path, content: Vec<u8>) -> Result<ReadFile, ConfigFileError> {
    let parsed = cman_config::parse(&path.to_string_lossy(), &content);
    Ok((parsed.map_err(|problems| ConfigFileError::of_problems(path, problems))?, content))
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

    /// An operator whose upgrade is incomplete must learn what to do (CF-07).
    #[test]
    fn the_refusal_of_an_unknown_level_names_the_level_the_release_and_the_remedy() {
        let text = b"<cluster name=\"a\" config_version=\"2\" feature_level=\"999\"/>";
        let refusal = parse_content(Path::new("file"), text.into()).unwrap_err().refusal();
        for words in ["feature level 999", env!("CARGO_PKG_VERSION"), "upgrade cman"] {
            assert!(refusal.contains(words), "{refusal}");
        }
    }
}
