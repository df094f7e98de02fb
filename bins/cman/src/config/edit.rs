//! `cman config edit`, `ccs_tool edit` and `ccs_tool update`: apply a configuration that an
//! operator wrote.

use crate::{
    config::{apply::confirm_dangers, change, check, files, options::Files, shell_commands},
    submit::{self, Cluster},
    ui::{Answer, json::Schema},
};
use cman_config::Code;
use cman_edit::{EditableFile, Edited};
use cman_io::replace_file;
use cman_tool_support::Failure;
use serde::Serialize;
use std::{
    env, fs,
    io::{IsTerminal, stdin},
    path::{Path, PathBuf},
    process::Command,
};

/// The editor, unless the environment names another one.
const EDITOR: &str = "vi";
/// A draft may contain passwords.
const DRAFT_MODE: u32 = 0o600;

/// Lets the operator change the configuration in an editor. The text has the next version already.
/// `confirm` and `try_out` are as for `config apply`.
///
/// # Errors
/// The editor fails, or the result cannot be used. Then the configuration is as before, and the
/// text of the operator is kept.
pub(crate) fn edit(
    cluster: &Cluster,
    files: &Files,
    confirm: impl Fn(&str) -> Result<(), Failure>,
    try_out: impl Fn(&[u8], &[u8]) -> Result<(), Failure>,
) -> Result<Answer, Failure> {
    let is_for_cluster = files.input.is_none() && files.output.is_none() && !files.quietly;
    if is_for_cluster {
        cluster.check_permission()?;
    }
    let old = change::read(cluster, files)?;
    // The operator may want to correct a file that is no XML.
    let raised = cman_edit::raise_version(&old).map(|edited| edited.bytes);
    let text = raised.unwrap_or_else(|_| old.bytes().to_vec());
    let draft = write_draft(cluster, &text)?;
    let result = run_editor(&draft).and_then(|()| {
        let new = files::editable(&draft)?;
        let bytes = if new.bytes() == text {
            old.bytes().to_vec()
        } else {
            // What is no XML is reported below.
            let completed = cman_edit::keep_removed_ids(&old, &new).ok().flatten();
            completed.unwrap_or_else(|| new.bytes().to_vec())
        };
        let edited = EditableFile::read(new.name(), &bytes)?;
        let (bytes, notes) = match cman_edit::keep_step_names(&old, &edited) {
            Ok((named, notes)) if !notes.is_empty() => (named.bytes().to_vec(), notes),
            _ => (bytes, Vec::new()),
        };
        let config_version = version_of(&bytes);
        // What cannot be used has another problem.
        if config_version > 0 && bytes != old.bytes() {
            check_version(&new, config_version, version_of(old.bytes()))?;
        }
        confirm_unknown_names(old.bytes(), &bytes, &confirm)?;
        try_out(old.bytes(), &bytes)?;
        // Scripts for release 0.3.0 do not pass `--yes`. They edit the present text, so a removal
        // is deliberate, unless a new warning suggests that the edit went wrong.
        if stdin().is_terminal() || has_new_warnings(old.bytes(), &bytes) {
            confirm_dangers(old.bytes(), &bytes, confirm)?;
        }
        let edited = Edited { bytes, config_version, nodes: Vec::new(), notes };
        change::finish(cluster, files, &old, &edited)
    });
    // Only a text that would be lost otherwise is kept.
    if result.is_ok() || fs::read(&draft).is_ok_and(|new| new == text) {
        let _gone = fs::remove_file(&draft);
        return result;
    }
    result.map_err(|failure| {
        let draft = draft.display();
        let is_newer = |present: &[u8]| version_of(present) > version_of(old.bytes());
        if is_for_cluster && cluster.configuration().is_ok_and(|it| is_newer(it.config.bytes())) {
            return Failure::of(format!(
                "{failure}\nYour text is in {draft}. It lacks a change that was made in the \
                 meantime, so edit the configuration again, and copy your part from there."
            ));
        }
        let advising = |command: &str| {
            let advice = format!(": correct it, run `{command} {draft}`, and delete it");
            let advice = if is_for_cluster { advice } else { String::new() };
            Failure::of(format!("{failure}\nYour text is in {draft}{advice}."))
        };
        advising("cman config apply").with_classic_advice(advising("ccs_tool update").advice)
    })
}

/// Creates the file for the editor. It remains after a failure, so it belongs next to the
/// configuration, where `cman reset` deletes it. The temporary directory is for operators who set
/// `TMPDIR`, or who cannot write there.
fn write_draft(cluster: &Cluster, text: &[u8]) -> Result<PathBuf, Failure> {
    let name = format!("cluster.conf.{}.draft", std::process::id());
    let beside = cluster.file().with_file_name(&name);
    if env::var_os("TMPDIR").is_none() && replace_file::write(&beside, text, DRAFT_MODE).is_ok() {
        return Ok(beside);
    }
    let draft = env::temp_dir().join(name);
    replace_file::write(&draft, text, DRAFT_MODE)
        .map_err(|error| files::cannot_write(&draft, &error))?;
    Ok(draft)
}

fn has_new_warnings(old: &[u8], new: &[u8]) -> bool {
    let [Ok(before), Ok(after)] = [old, new].map(|bytes| cman_config::parse("", bytes)) else {
        return false;
    };
    !submit::new_problems(&before.warnings, &after.warnings).is_empty()
}

/// A mistyped name removes its setting, and causes only a warning.
fn confirm_unknown_names(
    old: &[u8],
    new: &[u8],
    confirm: impl Fn(&str) -> Result<(), Failure>,
) -> Result<(), Failure> {
    let [Ok(before), Ok(after)] = [old, new].map(|it| cman_config::parse("", it)) else {
        return Ok(());
    };
    let warnings = submit::new_problems(&before.warnings, &after.warnings).into_iter();
    let unknown =
        warnings.filter(|it| matches!(it.code, Code::UnknownAttribute | Code::UnknownElement));
    let lines: Vec<_> = unknown.map(check::problem_text).collect();
    if lines.is_empty() { Ok(()) } else { confirm(&lines.join("\n")) }
}

/// The version of a file; 0 if it cannot be used.
fn version_of(bytes: &[u8]) -> u64 {
    cman_config::parse("", bytes).map_or(0, |parsed| parsed.config.config_version)
}

/// Runs the editor as other programs do: by the shell, because `EDITOR` may have options.
fn run_editor(draft: &Path) -> Result<(), Failure> {
    let mut named = ["VISUAL", "EDITOR"].iter().filter_map(env::var_os);
    let editor = named.find(|name| !name.is_empty()).unwrap_or_else(|| EDITOR.into());
    let mut script = editor.clone();
    script.push(" \"$1\"");
    let status = Command::new("/bin/sh").arg("-c").arg(script).arg("sh").arg(draft).status();
    let editor = editor.display();
    match status {
        Ok(status) if status.success() => Ok(()),
        Ok(status) => Err(Failure::of(format!(
            "the editor `{editor}` failed ({status}); name another one in EDITOR"
        ))),
        Err(error) => Err(Failure::of(format!("cannot run the editor `{editor}`: {error}"))),
    }
}

/// A changed file needs a higher version than the present one.
fn check_version(new: &EditableFile, version: u64, present: u64) -> Result<(), Failure> {
    if version > present {
        return Ok(());
    }
    let (name, next) = (new.name(), present.saturating_add(1));
    Err(Failure::of(format!(
        "{name} has version {version}, and the present configuration has version {present}.\nIt \
         may lack newer changes: see `cman config diff {name}`. Then write \
         config_version=\"{next}\"."
    )))
}

#[derive(Serialize)]
struct Updated {
    config_version: u64,
    file: String,
    in_force: bool,
    messages: Vec<String>,
    schema: Schema,
}

/// Makes a file the configuration of the cluster.
///
/// # Errors
/// It cannot be used or is not newer, or the cluster refuses it. Nothing has changed then.
pub(crate) fn update(cluster: &Cluster, file: &Path) -> Result<Answer, Failure> {
    let new = files::editable(file)?;
    let version = cman_config::parse(new.name(), new.bytes())?.config.config_version;
    let old = match cluster.configuration() {
        Err(_) if !cluster.file().exists() => None,
        found => Some(found?.config),
    };
    let (new, notes) = match &old {
        Some(old) => {
            let written_for = cman_edit::level_written_for(&new)?;
            let (new, later) = cman_edit::keep_later_settings(old, &new, written_for)?;
            let (new, names) = cman_edit::keep_step_names(old, &cman_edit::keep_level(old, &new)?)?;
            (new, [later, names].concat())
        }
        None => (new, Vec::new()),
    };
    // A higher level can bring settings into effect that the first check has ignored.
    let parsed = cman_config::parse(new.name(), new.bytes())?;
    shell_commands::refuse_new_mistakes(old.as_ref(), &parsed.config)?;
    let old = old.as_ref().map(EditableFile::bytes);
    let present = old.map_or(0, version_of);
    if old != Some(new.bytes()) {
        check_version(&new, version, present)?;
    }
    let mut submitted = cluster.submit(old, new.bytes())?;
    submitted.messages.extend(notes);
    let json = Updated {
        config_version: version,
        file: cluster.file().display().to_string(),
        in_force: submitted.in_force,
        messages: submitted.messages.clone(),
        schema: Schema,
    };
    Ok(Answer { messages: submitted.messages, ..Answer::new("", json) })
}
