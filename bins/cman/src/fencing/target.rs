//! Reads the configuration, and finds the node that a request to fence, unfence or query is about.

use crate::fencing::{
    claim,
    request::{Action, Request},
};
use cman_config::{
    CONFIG_FILE, Config, FILE_SIZE_MAX, FenceDevice, FenceMethod, NodeConfig, OwnNode, Parsed,
    ServiceConfig, Uses,
};
use cman_io::regular_file;
use cman_tool_support::Failure;
use std::{io::ErrorKind, path::Path};

/// The advice for nodes without a method.
pub(crate) const NO_METHOD: &str =
    "Add a `fence` method with `cman fence add` or `cman fence watchdog`.";

/// A node of the configuration, and how it is fenced.
#[derive(Debug)]
pub(crate) struct Target {
    pub(crate) node: NodeConfig,
    /// Whether the cluster has `two_node`, whose nodes fence without quorum.
    pub(crate) is_two_node: bool,
    /// The services with fencing that may run on the node.
    pub(super) fenced_services: Vec<ServiceConfig>,
    methods: Vec<FenceMethod>,
    /// The devices that give the node its access back, or the reason why they cannot be used.
    unfence: Uses,
}

/// A node can be given by its name or by its id, and a name may be a number too. This says which
/// meaning wins if both match a node.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Prefer {
    Name,
    Id,
}

impl Target {
    /// Finds the node in the configuration.
    pub(crate) fn find(request: &Request, prefer: Prefer) -> Result<Self, Failure> {
        let parsed = read(request)?;
        let node = match &request.node {
            Some(name) => node(&parsed.config, name, prefer)?,
            None if request.action == Action::Unfence => own_node(&parsed.config)?,
            None => {
                return Err(Failure::new(
                    "No node is named.",
                    "Write `fence_node NODE`; `fence_node --help` shows all options.",
                ));
            }
        };
        Ok(Self::of(&parsed, node))
    }

    /// The node of this machine, if its daemon is running.
    pub(crate) fn own(request: &Request) -> Option<Self> {
        let id = claim::status(&request.run_dir)?.node;
        let parsed = read(request).ok()?;
        Some(Self::of(&parsed, parsed.config.node(id)?))
    }

    /// A node of this configuration.
    pub(crate) fn of(parsed: &Parsed, node: &NodeConfig) -> Self {
        let fencing = parsed.fencing.of(node.id);
        let methods = fencing.map_or_else(Vec::new, |fencing| fencing.methods.clone());
        let unfence = fencing.map_or_else(|| Ok(Vec::new()), |fencing| fencing.unfence.clone());
        let services = parsed.config.services.iter();
        let fenced = services.filter(|service| service.fencing && service.is_meant_for(node));
        Self {
            node: node.clone(),
            is_two_node: parsed.config.two_node,
            fenced_services: fenced.cloned().collect(),
            methods,
            unfence,
        }
    }

    /// Keeps only the methods that have a device which `is_meant` accepts.
    pub(crate) fn keep_methods_with(&mut self, is_meant: impl Fn(&FenceDevice) -> bool) {
        self.methods.retain(|method| method.devices.iter().flatten().any(&is_meant));
    }

    /// The methods that fence the node, in the order in which they are tried. Fails if there is
    /// none.
    pub(crate) fn methods(&self) -> Result<&[FenceMethod], Failure> {
        if self.methods.is_empty() {
            let name = &self.node.name;
            return Err(Failure::new(
                format!("{name} cannot be fenced: the configuration has no method for it."),
                NO_METHOD,
            ));
        }
        Ok(&self.methods)
    }

    /// The devices that give the node access again; may be none.
    pub(crate) fn unfence_devices(&self) -> Result<&[FenceDevice], Failure> {
        self.unfence.as_deref().map_err(|reason| {
            let sentence = format!("{} cannot be unfenced: {reason}.", self.node.name);
            Failure::new(sentence, "Correct its `unfence` element; `cman config check` shows it.")
        })
    }
}

/// Reads the file that the request names. Without one, this reads the daemon's configuration, or
/// else the default file.
pub(crate) fn read(request: &Request) -> Result<Parsed, Failure> {
    let path = request.config.as_deref().unwrap_or(Path::new(CONFIG_FILE));
    let name = path.to_string_lossy();
    let in_force = if request.config.is_none() { in_force(&request.run_dir) } else { None };
    let bytes = in_force.map_or_else(|| read_file(path), Ok)?;
    cman_config::parse(&name, &bytes).map_err(|problems| {
        let sentence =
            format!("The configuration has errors, and no node can be fenced:\n{problems}");
        Failure::new(sentence.trim_end(), "")
    })
}

/// The configuration of the running daemon. The file may be older, if it cannot be written, or it
/// may contain changes that the cluster has not accepted.
fn in_force(run_dir: &Path) -> Option<Vec<u8>> {
    claim::connect(run_dir).ok()?.configuration().ok()
}

fn read_file(path: &Path) -> Result<Vec<u8>, Failure> {
    // One byte more than the limit lets the parser notice that the file is too long.
    let limit = u64::try_from(FILE_SIZE_MAX).unwrap_or(u64::MAX).saturating_add(1);
    regular_file::read(path, limit).map_err(|error| {
        let sentence = format!("Cannot read {}: {error}.", path.to_string_lossy().escape_debug());
        let advice = match error.kind() {
            ErrorKind::PermissionDenied => "Run this command as root.",
            _ => "Name the configuration with --config or CMAN_CONFIG.",
        };
        Failure::new(sentence, advice)
    })
}

/// Finds a node by its id or its name. The name may lack the domain, as long as only one node
/// matches.
pub(crate) fn node<'c>(
    config: &'c Config,
    name: &str,
    prefer: Prefer,
) -> Result<&'c NodeConfig, Failure> {
    let by_id = || config.nodes.iter().find(|node| node.id.get().to_string() == name);
    if prefer == Prefer::Id
        && let Some(node) = by_id()
    {
        return Ok(node);
    }

    // Despite its name, `OwnNode` is the result of any search by host name.
    let candidates = match config.node_of_host(name) {
        OwnNode::Is(node) => return Ok(node),
        OwnNode::OneOf(nodes) => nodes,
        OwnNode::Unknown => match by_id() {
            Some(node) => return Ok(node),
            None => config.nodes.iter().collect(),
        },
    };
    let names: Vec<&str> = candidates.iter().map(|node| node.name.as_str()).collect();
    Err(Failure::new(
        format!("It is not clear which node {} is.", name.escape_debug()),
        format!("Name one of {}.", names.join(", ")),
    ))
}

fn own_node(config: &Config) -> Result<&NodeConfig, Failure> {
    let system = rustix::system::uname();
    let host = system.nodename().to_string_lossy();
    node(config, &host, Prefer::Name).map_err(|failure| {
        Failure::new(
            format!("No node is named, and the configuration has none for host {host}."),
            failure.advice,
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_are_names_or_ids() {
        // The node with the id 1 has the name "2".
        let text = cman_config::template("a", &[(1, "2"), (2, "n2.lab"), (3, "n3")], None);
        let config = cman_config::parse("cluster.conf", text.as_bytes()).unwrap().config;
        let id = |name, prefer| node(&config, name, prefer).map(|node| node.id.get());

        assert_eq!(id("2", Prefer::Name), Ok(1));
        assert_eq!(id("2", Prefer::Id), Ok(2));

        // The preference does not matter if only one meaning matches.
        assert_eq!(id("3", Prefer::Name), Ok(3));
        assert_eq!(id("n2", Prefer::Id), Ok(2));

        let failure = id("n4", Prefer::Name).unwrap_err();
        assert!(failure.sentence.contains("n4") && failure.advice.contains("2, n2.lab, n3"));
    }
}
