//! `cman witness keys`: replaces the access keys of the bucket that holds the witness.
//!
//! The witness is a tie-breaker, which each node must be able to read in order to get its vote. So
//! expired keys can cost a node its quorum, and the configuration cannot be changed without quorum.
//! Therefore a node without quorum first uses the new keys locally, and stores them in the
//! configuration once quorum is back (W-13).

use super::{
    members::Members,
    prepare::{self, Access, Purpose},
    take::wait_for_quorum,
};
use crate::{
    config::{change, options::Files},
    submit::Cluster,
    ui::{Answer, Common, deadline::timed_out},
};
use clap::Args;
use cman_config::StoreKind;
use cman_tool_support::Failure;
use std::path::PathBuf;

#[derive(Args, Debug)]
pub(crate) struct Keys {
    /// The file with the new keys; by default the keys that this node already uses
    file: Option<PathBuf>,
    #[command(flatten)]
    access: Access,
}

pub(crate) fn run(common: &Common, cluster: &Cluster, args: &Keys) -> Result<Answer, Failure> {
    let mut members = Members::connect(common)?;
    let mut witness = members.voting_witness()?;
    if !witness.location.kind.is_bucket() {
        let kind = if witness.location.kind == StoreKind::Disk { "disk" } else { "directory" };
        return Err(Failure::new(format!("The witness is a {kind}, which has no keys."), ""));
    }

    let has_quorum = members.daemon.status()?.quorum.quorate;
    let purpose = if has_quorum { Purpose::PresentLog } else { Purpose::LocalUse };
    // This tests the keys against the bucket, and puts them into `witness`.
    prepare::run(common, args.file.as_deref(), &args.access, purpose, &mut witness).map_err(
        |failure| Failure {
            sentence: format!("The keys were not replaced: {}", failure.sentence),
            ..failure
        },
    )?;

    if !has_quorum {
        common.tell(
            "This node uses the new keys. Waiting for quorum to store them in the configuration.",
        );
        if !wait_for_quorum(common, &witness)? {
            return Err(timed_out(
                "This node has no quorum yet, so the configuration still has the old keys.",
                "Give the keys to the other members too, and see `cman status`. When there is \
                 quorum, run `cman witness keys` here.",
            ));
        }
    }

    let answer =
        change::run(cluster, &Files::default(), |file| cman_edit::set_witness(file, &witness))?;
    Ok(Answer { text: "The witness uses the new keys.\n".into(), ..answer })
}
