//! `cman witness`.

use super::cli::Global;
use crate::{
    cluster::commands::wait,
    config::change,
    ui::{Answer, json::Schema},
    witness::{add, keys, members::Members, remove, status, take},
};
use clap::Subcommand;
use cman_cli::Failure;
use serde::Serialize;

#[derive(Subcommand, Debug)]
pub(super) enum WitnessVerb {
    /// Test a shared disk, a bucket or a shared directory, and let it decide between two halves
    #[command(after_help = "Examples:\n  \
        cman witness add disk:///dev/disk/by-partlabel/witness\n  \
        cman witness add disk:///dev/disk/by-partlabel/witness --ping 10.0.0.1\n  \
        cman witness add s3://bucket/alpha --credentials keys.txt\n  \
        cman witness add s3://bucket/alpha --credentials keys.txt --endpoint https://nas:9000\n  \
        cman witness add file:///mnt/nas/alpha")]
    Add(add::Add),
    /// Show what each member knows of the witness
    #[command(after_help = "Exit: 0 it votes for all members; 1 it does not, or there is none.")]
    Status,
    /// Replace the keys or the trusted certificates of the bucket, also without quorum
    #[command(after_help = "Examples:\n  \
        cman witness keys new-keys.csv\n  \
        cman witness keys --ca nas.crt")]
    Keys(keys::Keys),
    /// Remove the witness
    Remove,
    /// Declare that the absent nodes are off, so that the witness votes for the members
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
    let witness = cman_config::parse(file.name(), file.bytes())?.config.witness;
    let Some(witness) = witness else { return global.print(change::unchanged()) };
    global.confirm(
        "Without the witness, half of the nodes has no quorum: the failure of one of two nodes \
         stops the other one.",
    )?;
    global.print(remove::run(&global.common, &cluster, &file, &witness)?)
}

#[derive(Serialize)]
struct Taken {
    schema: Schema,
    changed: bool,
    declared_off: Vec<String>,
}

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
        "You declare that these nodes are off: {}. What they did last may be missing here. If one \
         of them runs, nothing fences it; and if it runs alone without the store, it keeps its \
         quorum, so both sides act.",
        absent.join(", ")
    ))?;
    take::run(&global.common, &witness)?;
    take::confirm_off(&global.common, &members.configuration()?, &absent)?;
    let json = Taken { schema: Schema, changed: true, declared_off: absent };
    global.print(Answer::new("The witness votes for this node, which has quorum.\n", json))
}
