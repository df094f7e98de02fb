//! Options and environment variables that override the configuration of this node. `cman_tool` of
//! 2009 sets the same variables. Changes of votes are requested from the cluster after this node
//! has joined, because all members must use the same votes.

use clap::{Args, builder::BoolishValueParser, value_parser};
use cman_config::Overrides;
use cman_types::{NodeId, VoteChange};
use std::net::IpAddr;

/// Options that replace values of the configuration on this node only.
#[derive(Args, Clone, Debug, Default)]
#[command(next_help_heading = "Override the configuration on this node")]
pub(crate) struct ConfigOverrides {
    /// The name of the cluster.
    #[arg(long, value_name = "NAME", env = "CMAN_CLUSTER_NAME")]
    cluster: Option<String>,

    /// The control port. Data uses the port below it.
    #[arg(long, value_name = "PORT", env = "CMAN_IP_PORT")]
    #[arg(value_parser = value_parser!(u16).range(2..))]
    port: Option<u16>,

    /// The multicast address.
    #[arg(long, value_name = "ADDRESS", env = "CMAN_MCAST_ADDR")]
    multicast: Option<IpAddr>,

    /// Allow one of two nodes to continue alone.
    #[arg(long, env = "CMAN_2NODE", value_parser = BoolishValueParser::new())]
    two_node: bool,

    /// The id of this node.
    #[arg(long, value_name = "ID", env = "CMAN_NODEID", value_parser = node_id)]
    node_id: Option<NodeId>,

    /// The name of this node, which is also resolved to its address.
    #[arg(long, value_name = "NODENAME")]
    override_name: Option<String>,
}

/// Changes that this node requests from the cluster after it has joined.
#[derive(Args, Clone, Debug, Default)]
#[command(next_help_heading = "Request from the cluster after this node has joined")]
pub(crate) struct RequestedVotes {
    /// The votes of this node.
    #[arg(long, value_name = "VOTES", env = "CMAN_VOTES")]
    #[arg(value_parser = value_parser!(u32).range(1..))]
    votes: Option<u32>,

    /// The total number of expected votes.
    #[arg(long, value_name = "VOTES", env = "CMAN_EXPECTEDVOTES")]
    #[arg(value_parser = value_parser!(u32).range(1..))]
    expected_votes: Option<u32>,
}

impl RequestedVotes {
    /// Converts the options into changes of votes. The expected votes come last, because a change
    /// of a node's votes also changes them.
    pub(crate) fn vote_changes(&self, own_node: NodeId) -> Vec<VoteChange> {
        let own = self.votes.map(|votes| VoteChange::Votes { node: own_node, votes });
        let expected = self.expected_votes.map(|votes| VoteChange::Expected { votes });
        own.into_iter().chain(expected).collect()
    }
}

fn node_id(text: &str) -> Result<NodeId, String> {
    let id = text.parse().ok().and_then(NodeId::new);
    id.ok_or_else(|| "expected a number from 1 to 4294967295".to_owned())
}

/// The variable with which `cman_tool` of 2009 requests a cluster without a configuration.
const NO_CONFIGURATION: &str = "CMAN_NOCONFIG";

/// Whether the environment requests a cluster without a configuration, which is no longer
/// supported.
pub(crate) fn requests_no_configuration() -> bool {
    std::env::var_os(NO_CONFIGURATION).is_some_and(|value| !value.is_empty() && value != "0")
}

impl From<ConfigOverrides> for Overrides {
    fn from(overrides: ConfigOverrides) -> Self {
        let ConfigOverrides { cluster, port, multicast, two_node, node_id, override_name } =
            overrides;
        Self { cluster_name: cluster, port, multicast, two_node, node_id, node_name: override_name }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::start::args::Args as CommandLine;
    use clap::Parser;

    fn parsed(options: &[&str]) -> Result<Overrides, clap::Error> {
        let args = CommandLine::try_parse_from(["cmand"].iter().chain(options))?;
        Ok(args.overrides.into())
    }

    #[test]
    fn without_options_nothing_is_overridden() {
        assert_eq!(parsed(&[]).unwrap(), Overrides::default());
    }

    #[test]
    fn each_option_overrides_its_value() {
        let overrides = parsed(&[
            "--cluster=beta",
            "--port=6809",
            "--multicast=239.1.2.3",
            "--two-node",
            "--node-id=7",
            "--override-name=n1-heart",
        ]);
        let expected = Overrides {
            cluster_name: Some("beta".into()),
            port: Some(6809),
            multicast: Some("239.1.2.3".parse().unwrap()),
            two_node: true,
            node_id: NodeId::new(7),
            node_name: Some("n1-heart".into()),
        };
        assert_eq!(overrides.unwrap(), expected);
    }

    #[test]
    fn votes_are_requested_as_changes() {
        let args =
            CommandLine::try_parse_from(["cmand", "--votes=3", "--expected-votes=5"]).unwrap();
        let own_node = NodeId::new(7).unwrap();
        let own = VoteChange::Votes { node: own_node, votes: 3 };
        let expected = VoteChange::Expected { votes: 5 };
        assert_eq!(args.requested_votes.vote_changes(own_node), [own, expected]);
        let args = CommandLine::try_parse_from(["cmand"]).unwrap();
        assert!(args.requested_votes.vote_changes(own_node).is_empty());
    }

    #[test]
    fn invalid_values_are_refused() {
        for wrong in [
            "--votes=0",
            "--expected-votes=x",
            "--port=1",
            "--port=65536",
            "--multicast=n1",
            "--node-id=0",
        ] {
            assert!(parsed(&[wrong]).is_err(), "{wrong}");
        }
    }
}
