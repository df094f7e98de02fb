//! Reads the configurations and the keys that a node has, and chooses those with which it starts
//! (CF-07).
//!
//! The *operator's file* is the `cluster.conf` that people edit. The state directory has the
//! *agreed* configuration, which the cluster last accepted, and some earlier versions.

use crate::{
    configuration::{
        ConfigFileError,
        cluster_keys::{ClusterKeys, ENCRYPTION_IS_OFF},
        config_file::read_config_file,
        parse_content,
        selection::{ReadFile, Selection, select},
        storage::ConfigStorage,
    },
    start::{args::Args, overrides::requests_no_configuration, own_node},
    start_error::StartError,
};
use cman_config::{Config, EditableFile, NodeConfig, Overrides};
use cman_types::NodeId;
use std::{io, path::PathBuf};

/// What the files and the command line determine.
pub(super) struct InitialConfig {
    /// The file with which the node starts, and where it comes from.
    pub(super) selection: Selection,
    /// What the node runs with: that file with the overrides of the command line.
    pub(super) config: Config,
    /// The operator's file, if it is newer than the agreed configuration. The cluster may have
    /// switched to it while this node was off.
    pub(super) newer: Option<Config>,
    /// Earlier versions, which absent nodes may still have, the newest first.
    pub(super) earlier: Vec<Config>,
    pub(super) own_node: NodeConfig,
    /// The id of this node in the configuration, which the command line may override.
    pub(super) configured_id: NodeId,
    pub(super) keys: ClusterKeys,
    /// The path of the agreed configuration, if that file exists but cannot be used.
    pub(super) unreadable: Option<PathBuf>,
}

/// Reads the files, without changing any.
pub(super) fn read(args: &Args) -> Result<InitialConfig, StartError> {
    if requests_no_configuration() {
        return Err(StartError::NoConfiguration);
    }

    let storage = ConfigStorage::new(&args.state_dir);
    let agreed = read_agreed(&storage)?;
    let unreadable = Some(storage.agreed_path()).filter(|path| agreed.is_none() && path.exists());
    let file = read_operators_file(args, &storage, agreed.as_ref())?;

    let own_node = find_own_node(args, &file, agreed.as_ref())?;
    let selection = select(file, agreed, |config| config.node(own_node.id).is_some());
    // The node may have been found in another version than the selected one, with other votes.
    let own_node = selection.config.config.node(own_node.id).cloned().unwrap_or(own_node);
    let configured_id = own_node.id;

    let overrides: Overrides = args.overrides.clone().into();
    if overrides != Overrides::default() {
        tracing::warn!(
            "options or the environment override {} on this node; the other nodes must use the \
             same values",
            args.config.display()
        );
    }
    let overridden = |config: &Config| config.clone().overridden(own_node.clone(), &overrides);
    let newer = selection.newer().and_then(|newer| Some(overridden(newer).ok()?.0));
    let (config, own_node) = overridden(&selection.config.config)?;

    // Only the earlier versions that are valid and belong to this cluster are of use.
    let earlier = storage.earlier().into_iter();
    let earlier = earlier.filter_map(|content| Some(cman_config::parse("", &content).ok()?.config));
    let earlier: Vec<_> = earlier.filter(|old| old.cluster_name == config.cluster_name).collect();

    if !config.encryption {
        tracing::warn!("{ENCRYPTION_IS_OFF}");
    }
    let keys = ClusterKeys::read(args.keyfile.clone(), &config, newer.as_ref(), &earlier)?;
    Ok(InitialConfig {
        selection,
        config,
        newer,
        earlier,
        own_node,
        configured_id,
        keys,
        unreadable,
    })
}

/// Reads the agreed configuration. If it is damaged, the node starts without it. But it is an error
/// if the file is intact and cannot be used. The cluster has agreed on it, and falling back on an
/// older file could count votes in an outdated way (CF-07).
fn read_agreed(storage: &ConfigStorage) -> Result<Option<ReadFile>, StartError> {
    let Some(content) = storage.agreed() else { return Ok(None) };
    let path = storage.agreed_path();
    match parse_content(&path, content.clone()) {
        Err(ConfigFileError::Invalid(problems)) if is_well_formed(&content) => {
            Err(StartError::AgreedInvalid { path, problems })
        }
        Err(ConfigFileError::Invalid(problems)) => {
            tracing::warn!("{problems}");
            Ok(None)
        }
        agreed => Ok(Some(agreed?)),
    }
}

fn is_well_formed(content: &[u8]) -> bool {
    EditableFile::read("", content).is_ok_and(|file| file.document().is_ok())
}

/// Reads the operator's file. If it is invalid, the agreed configuration is returned instead, and
/// will later overwrite the file. A missing file is an error, because the operator may have removed
/// it on purpose.
fn read_operators_file(
    args: &Args,
    storage: &ConfigStorage,
    agreed: Option<&ReadFile>,
) -> Result<ReadFile, StartError> {
    let (parsed, content) = match (read_config_file(&args.config), agreed) {
        (Err(ConfigFileError::Invalid(problems)), Some(agreed)) => {
            tracing::warn!(
                "this node uses what its cluster agreed on, because the configuration cannot be \
                 used:\n{}",
                problems.to_string().trim_end()
            );
            return Ok(agreed.clone());
        }
        (Err(ConfigFileError::Read { path, source }), Some(_))
            if source.kind() == io::ErrorKind::NotFound =>
        {
            return Err(StartError::ConfigRemoved { path, source, agreed: storage.agreed_path() });
        }
        (file, _) => file?,
    };
    if !parsed.warnings.is_empty() {
        tracing::warn!("{}", parsed.warnings.to_string().trim_end());
    }
    Ok((parsed, content))
}

/// Finds the entry of this node. The agreed configuration decides, unless the operator's file is
/// newer: an outdated file may give the node another id, or not list it at all.
fn find_own_node(
    args: &Args,
    (file, _): &ReadFile,
    agreed: Option<&ReadFile>,
) -> Result<NodeConfig, StartError> {
    let is_up_to_date = |(agreed, _): &&ReadFile| {
        agreed.config.cluster_name == file.config.cluster_name
            && agreed.config.config_version >= file.config.config_version
    };
    let agreed = agreed.filter(is_up_to_date);
    let found = agreed.and_then(|(agreed, _)| own_node::find(args, &agreed.config).ok());
    found.map_or_else(|| own_node::find(args, &file.config), Ok)
}
