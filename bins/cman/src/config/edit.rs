//! `cman config edit`, `ccs_tool edit` and `ccs_tool update`: replace the configuration with a text
//! that an operator has written.
//!
//! The editor works on a copy of the configuration, the *draft*. Its `config_version` has already
//! been raised, because the cluster accepts only newer versions.

use crate::{
    config::{
        apply::confirm_removals, change, files, options::Files, shell_commands, unknown_names,
    },
    submit::{self, Cluster},
    ui::{Answer, json::Schema},
};
use cman_config::{Config, Parsed};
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
/// Only its owner may read a draft, because it may contain passwords.
const DRAFT_MODE: u32 = 0o600;
/// Stands for the version of a file that is invalid or missing.
const NO_VERSION: u64 = 0;

/// Lets the operator change the configuration in an editor. If the result cannot be applied, the
/// draft is kept.
///
/// `confirm` asks the operator about a dangerous change. `try_out` gets the present and the next
/// configuration, and fails if the change would break a service.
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
    // Raising the version fails if the file is not XML. The draft then gets the text as it is, so
    // that the operator can repair it.
    let raised = cman_edit::raise_version(&old).map(|edited| edited.bytes);
    let initial_text = raised.unwrap_or_else(|_| old.bytes().to_vec());
    let draft = write_draft(cluster, &initial_text)?;

    let result = run_editor(&draft).and_then(|()| {
        let edited = read_draft(&draft, &initial_text, &old)?;
        // An invalid file can be edited too, but cannot be compared.
        let before = cman_config::parse("", old.bytes()).ok();
        let after = cman_config::parse("", &edited.bytes).ok();
        if let (Some(before), Some(after)) = (&before, &after) {
            unknown_names::confirm(before, after, &confirm)?;
        }
        try_out(old.bytes(), &edited.bytes)?;
        // A person has to confirm the removal of a node or a service. A script usually need not,
        // because they need not pass `--yes`. A script edits the present
        // text, so its removals are deliberate, unless a new warning suggests that the edit went
        // wrong.
        if let (Some(before), Some(after)) = (&before, &after)
            && (stdin().is_terminal() || has_new_warnings(before, after))
        {
            confirm_removals(before, after, confirm)?;
        }
        change::finish(cluster, files, &old, &edited)
    });

    // The draft is needed only if it has changes that were not applied.
    if result.is_ok() || fs::read(&draft).is_ok_and(|text| text == initial_text) {
        let _gone = fs::remove_file(&draft);
        return result;
    }
    result.map_err(|failure| {
        if is_for_cluster {
            with_recovery_advice(&failure, cluster, &old, &draft)
        } else {
            Failure::of(format!("{failure}\nYour text is in {}.", draft.display()))
        }
    })
}

/// Reads what the operator has saved, and completes it with the values that cman maintains itself.
fn read_draft(draft: &Path, initial_text: &[u8], old: &EditableFile) -> Result<Edited, Failure> {
    let new = files::editable(draft)?;
    let bytes = if new.bytes() == initial_text {
        // Nothing was edited, so the version must not rise either.
        old.bytes().to_vec()
    } else {
        // The id of a removed node is remembered, so that no later node gets it. An error means
        // that the text is not XML. It is ignored here and below, because `change::finish` reports
        // it.
        let completed = cman_edit::keep_removed_ids(old, &new).ok().flatten();
        completed.unwrap_or_else(|| new.bytes().to_vec())
    };
    // The mounts, units and other steps of each service keep the names that they have now.
    let completed = EditableFile::read(new.name(), &bytes)?;
    let (bytes, notes) = match cman_edit::keep_step_names(old, &completed) {
        Ok((named, notes)) if !notes.is_empty() => (named.bytes().to_vec(), notes),
        _ => (bytes, Vec::new()),
    };

    let config_version = version_of(&bytes);
    if config_version != NO_VERSION && bytes != old.bytes() {
        check_version(&new, config_version, version_of(old.bytes()))?;
    }
    Ok(Edited { bytes, config_version, nodes: Vec::new(), notes })
}

/// Tells the operator how to get the changes in the draft into the cluster after all.
fn with_recovery_advice(
    failure: &Failure,
    cluster: &Cluster,
    old: &EditableFile,
    draft: &Path,
) -> Failure {
    let draft = draft.display();
    let is_outdated = cluster
        .configuration()
        .is_ok_and(|present| version_of(present.config.bytes()) > version_of(old.bytes()));
    if is_outdated {
        return Failure::of(format!(
            "{failure}\nYour text is in {draft}. It lacks a change that was made in the meantime, \
             so edit the configuration again, and copy your part from there."
        ));
    }

    let advising = |command: &str| {
        Failure::of(format!(
            "{failure}\nYour text is in {draft}: correct it, run `{command} {draft}`, and delete \
             it."
        ))
    };
    advising("cman config apply").with_classic_advice(advising("ccs_tool update").advice)
}

/// Creates the draft. It may be left behind after a failure, so it belongs next to the
/// configuration, where `cman reset` deletes it. The temporary directory is used only if `TMPDIR`
/// is set, or if the operator cannot write next to the configuration.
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

fn has_new_warnings(before: &Parsed, after: &Parsed) -> bool {
    !submit::new_problems(&before.warnings, &after.warnings).is_empty()
}

fn version_of(bytes: &[u8]) -> u64 {
    cman_config::parse("", bytes).map_or(NO_VERSION, |parsed| parsed.config.config_version)
}

/// Runs the editor through the shell, because `VISUAL` or `EDITOR` may include options.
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
    let name = new.name();
    let next = present.saturating_add(1);
    Err(Failure::of(format!(
        "{name} has version {version}, and the present configuration has version {present}.\nIt \
         may lack newer changes: see `cman config diff {name}`. Then write \
         config_version=\"{next}\"."
    )))
}

/// A file for the classic tools has none of these settings, which commands of `cman` add to the
/// cluster. `ccs_tool` cannot ask whether they are meant to be removed.
fn refuse_omissions(before: &Config, after: &Config, file: &str) -> Result<(), Failure> {
    let settings = |config: &Config| {
        [
            ("the services", !config.services.is_empty()),
            ("the witness", config.witness.is_some()),
            ("the alert command", config.alert.is_some()),
            ("the tolerance", config.tolerance.is_some()),
        ]
    };
    let mut omitted = Vec::new();
    for ((name, was_set), (_, is_set)) in settings(before).into_iter().zip(settings(after)) {
        if was_set && !is_set {
            omitted.push(name);
        }
    }
    if omitted.is_empty() {
        return Ok(());
    }
    Err(Failure::new(
        format!("{file} would remove {}.", omitted.join(", ")),
        format!(
            "Copy what is missing from `cman config show`. To remove it, run `cman config apply \
             {file}`."
        ),
    ))
}

#[derive(Serialize)]
struct Updated {
    config_version: u64,
    file: String,
    in_force: bool,
    messages: Vec<String>,
    schema: Schema,
}

/// `ccs_tool update`: makes a file the configuration of the cluster, if it has a higher version.
/// After a failure, nothing has changed.
pub(crate) fn update(cluster: &Cluster, file: &Path) -> Result<Answer, Failure> {
    let new = files::editable(file)?;
    let parsed = cman_config::parse(new.name(), new.bytes())?;
    let version = parsed.config.config_version;
    let old = match cluster.configuration() {
        Err(_) if !cluster.file().exists() => None,
        found => Some(found?.config),
    };

    let (new, notes) = match &old {
        Some(old) => cman_edit::keep_step_names(old, &cman_edit::keep_derived_values(old, &new)?)?,
        None => (new, Vec::new()),
    };

    shell_commands::refuse_new_mistakes(old.as_ref(), &parsed.config)?;
    let old = old.as_ref().map(EditableFile::bytes);
    let before = old.and_then(|old| cman_config::parse("", old).ok());
    let after = cman_config::parse("", new.bytes())?;
    unknown_names::refuse_in_services(before.as_ref(), &after, new.bytes())?;
    let present = before.as_ref().map_or(NO_VERSION, |before| before.config.config_version);
    if old != Some(new.bytes()) {
        check_version(&new, version, present)?;
    }

    if let Some(before) = &before {
        refuse_omissions(&before.config, &parsed.config, new.name())?;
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
