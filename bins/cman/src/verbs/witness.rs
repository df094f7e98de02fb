//! The subcommands of `cman witness`.
//!
//! A *witness* is a tie-breaker that needs no server. It is a log on shared storage, whose last
//! record names the nodes that have its vote. With it, one of two nodes can keep quorum when the
//! other fails. This file defines the arguments and asks for confirmation; [`crate::witness`] does
//! the work.

use super::cli::Global;
use crate::{
    cluster::commands::wait,
    config::change,
    ui::{Answer, json::Schema},
    witness::{add, keys, members::Members, remove, status, take},
};
use clap::Subcommand;
use cman_config::Config;
use cman_tool_support::Failure;
use serde::Serialize;

#[derive(Subcommand, Debug)]
pub(super) enum WitnessVerb {
    /// Test a shared disk, a bucket or a shared directory, and use it as the tie-breaker
    #[command(after_help = "Examples:\n  \
        cman witness add disk:///dev/disk/by-partlabel/witness\n  \
        cman witness add disk:///dev/disk/by-partlabel/witness --ping 10.0.0.1\n  \
        cman witness add s3://bucket/alpha --credentials keys.txt\n  \
        cman witness add s3://bucket/alpha --credentials keys.txt --endpoint https://nas:9000\n  \
        cman witness add file:///mnt/nas/alpha")]
    Add(add::Add),
    /// Show whether the witness works for each member
    #[command(
        after_help = "Exit status: 0 if the witness works for all members; 1 if it does not, or \
                      there is none."
    )]
    Status,
    /// Replace the access keys or the trusted certificates of the bucket, even without quorum
    #[command(after_help = "Examples:\n  \
        cman witness keys new-keys.csv\n  \
        cman witness keys --ca nas.crt")]
    Keys(keys::Keys),
    /// Remove the witness
    Remove,
    /// Take the witness's vote from absent nodes; prefer `cman node confirm-off`
    Take,
}

impl WitnessVerb {
    pub(super) fn run(self, global: &Global) -> Result<(), Failure> {
        match self {
            Self::Add(args) => {
                let confirm = |danger: &str| global.confirm(danger);
                global.print(add::run(&global.common, &global.cluster(), &args, confirm)?)
            }
            Self::Status => global.print(status::run(&global.common)?),
            Self::Keys(args) => global.print(keys::run(&global.common, &global.cluster(), &args)?),
            Self::Remove => remove(global),
            Self::Take => take(global),
        }
    }
}

fn remove(global: &Global) -> Result<(), Failure> {
    let cluster = global.cluster();
    let file = cluster.configuration()?.config;
    let config = cman_config::parse(file.name(), file.bytes())?.config;
    let Some(witness) = &config.witness else {
        return global.print(change::unchanged_in(&cluster));
    };

    global.confirm(effect_of_removal(&config))?;
    global.print(remove::run(&global.common, &cluster, &file, witness)?)
}

fn effect_of_removal(config: &Config) -> &'static str {
    let votes: u32 = config.nodes.iter().map(|node| node.votes).sum();
    if votes % 2 == 1 {
        "This removes the witness. The nodes have an odd number of votes, so they do not need it \
         to break a tie."
    } else if matches!(&config.nodes[..], [first, second] if first.votes == second.votes) {
        "Without the witness there is no failover: if one of the two nodes fails, the other one \
         loses quorum and stops its services."
    } else {
        "Without the witness, the cluster stops if it loses half of its votes, or splits into two \
         equal halves."
    }
}

/// The result of `cman witness take --json`.
#[derive(Serialize)]
struct Taken {
    schema: Schema,
    changed: bool,
    declared_off: Vec<String>,
}

/// Gives the vote of the witness to this node if it lacks quorum. The absent nodes may have that
/// vote, so the operator must confirm that they are off.
fn take(global: &Global) -> Result<(), Failure> {
    let mut members = Members::connect(&global.common)?;
    let witness = members.voting_witness()?;
    let mut daemon = global.common.connect_admin()?;
    let status = daemon.status()?;
    if status.quorum.quorate {
        return global.print(Answer {
            messages: vec!["This node has quorum: nothing was changed.".to_owned()],
            ..change::unchanged()
        });
    }

    let absent = wait::missing(&mut daemon, status.node);
    global.confirm(&format!(
        "Continue only if these nodes are powered off: {}. Their latest changes may be missing \
         here. If one of them is still running, it will not be fenced. If it also cannot reach \
         the witness, it may keep its quorum, and both sides will run services.",
        absent.join(", ")
    ))?;

    take::run(&global.common, &witness)?;
    take::confirm_off(&global.common, &members.configuration()?, &absent)?;
    let json = Taken { schema: Schema, changed: true, declared_off: absent };
    global.print(Answer::new("This node now has the vote of the witness, and has quorum.\n", json))
}
