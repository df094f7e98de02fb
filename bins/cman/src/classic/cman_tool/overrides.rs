//! The options of `cman_tool join` that override the configuration on this node. They are passed on
//! to the daemon. Two options of the original tool, `-C` and `-X`, are obsolete, and are parsed
//! only in order to explain what replaces them.

use clap::Args;
use cman_tool_support::Failure;
use std::ffi::OsString;

/// Options of `join` that override the configuration of this node. They have the original letters;
/// the daemon checks the values.
#[derive(Args, Debug, Default)]
#[command(next_help_heading = "Override the configuration on this node")]
pub(super) struct Overrides {
    /// The multicast address
    #[arg(short = 'm', long, value_name = "ADDRESS")]
    multicast: Option<String>,
    /// Two-node mode: one of two nodes can have quorum alone
    #[arg(short = '2', long)]
    two_node: bool,
    /// The port; data uses the port below it
    #[arg(short = 'p', long, value_name = "PORT")]
    port: Option<String>,
    /// The name of this node, which also determines its address
    #[arg(short = 'o', long, value_name = "NODENAME")]
    override_name: Option<String>,
    /// The id of this node
    #[arg(short = 'N', long, value_name = "ID")]
    node_id: Option<String>,
    /// The name of the cluster
    #[arg(short = 'c', long, value_name = "NAME")]
    cluster: Option<String>,
    /// Do not use real-time priority
    #[arg(short = 'P', long)]
    no_realtime: bool,
    /// Change the votes of this node after it has joined
    #[arg(short = 'v', long, value_name = "VOTES")]
    votes: Option<String>,
    /// Change the expected votes after this node has joined
    #[arg(short = 'e', long, value_name = "VOTES")]
    expected_votes: Option<String>,
    /// Enable debug messages from the start, as `debug` does; all of them without a number
    #[arg(short = 'd', long, value_name = "MASK", num_args = 0..=1, default_missing_value = "255")]
    debug: Option<String>,
    #[arg(short = 'C', hide = true, value_name = "MODULES")]
    config_modules: Option<String>,
    #[arg(short = 'X', hide = true)]
    no_config: bool,
}

/// The original tool's `-C` selected a module that loads the configuration. The module with this
/// name read `cluster.conf`, as the daemon now always does, so it is the only one that is accepted.
const XML_MODULE: &str = "xmlconfig";

impl Overrides {
    /// Refuses obsolete options and names their replacement.
    pub(super) fn check(&self) -> Result<(), Failure> {
        if self.no_config {
            return Err(Failure::new(
                "`cman_tool join` has no option -X any more.",
                "Write at least the names of the cluster and of its nodes into cluster.conf, which \
                 --config FILE can name.",
            ));
        }
        if let Some(modules) = self.config_modules.as_ref().filter(|name| *name != XML_MODULE) {
            return Err(Failure::new(
                format!("There is no configuration module {}.", modules.escape_debug()),
                "The configuration is cluster.conf, which --config FILE can name; leave -C out.",
            ));
        }
        Ok(())
    }

    /// The options for the daemon.
    pub(super) fn daemon_options(&self) -> Vec<OsString> {
        let values = [
            ("--multicast", &self.multicast),
            ("--port", &self.port),
            ("--override-name", &self.override_name),
            ("--node-id", &self.node_id),
            ("--cluster", &self.cluster),
            ("--votes", &self.votes),
            ("--expected-votes", &self.expected_votes),
            ("--debug", &self.debug),
        ];
        let values = values.into_iter().filter_map(|(option, value)| {
            // The option and its value form one argument, because the value may begin with a dash.
            value.as_ref().map(|value| format!("{option}={value}").into())
        });

        let switches = [("--two-node", self.two_node), ("--no-realtime", self.no_realtime)];
        let switches = switches.into_iter().filter(|(_, on)| *on).map(|(option, _)| option.into());
        values.chain(switches).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::classic::cman_tool::{
        cli::{Cli, Join, Verb},
        syntax::translate,
    };
    use clap::Parser;

    fn parse_join(options: &str) -> Box<Join> {
        let line = format!("cman_tool join {options}");
        let args = translate(line.split(' ').map(OsString::from));
        let Verb::Join(join) = Cli::try_parse_from(args).unwrap().verb else {
            panic!("not a join");
        };
        join
    }

    fn refusal(options: &str) -> String {
        parse_join(options).overrides.check().unwrap_err().to_string()
    }

    #[test]
    fn obsolete_options_name_their_replacement() {
        assert_eq!(
            refusal("-X"),
            "`cman_tool join` has no option -X any more.\nWrite at least the names of the cluster \
             and of its nodes into cluster.conf, which --config FILE can name."
        );
        assert!(refusal("-C ldapconfig").contains("no configuration module ldapconfig"));
    }

    #[test]
    fn overrides_are_passed_to_the_daemon() {
        // `-A` is an original option that is ignored. `-C xmlconfig` is accepted, but not passed
        // on.
        let join = parse_join(
            "-m 239.1.2.3 -2 -p 6809 -o n1-heart -N 7 -c beta -P -A -C xmlconfig -v 2 -e 3",
        );
        join.overrides.check().unwrap();
        assert_eq!(
            join.overrides.daemon_options(),
            [
                "--multicast=239.1.2.3",
                "--port=6809",
                "--override-name=n1-heart",
                "--node-id=7",
                "--cluster=beta",
                "--votes=2",
                "--expected-votes=3",
                "--two-node",
                "--no-realtime",
            ]
        );
        assert!(parse_join("-w").overrides.daemon_options().is_empty());
    }
}
