//! The reasons for which a node refuses a new configuration. The operator sees their texts.

use cman_node::VoteChangeError;
use core::net::IpAddr;

/// A reason against a configuration. Its text is a clause that ends with the remedy.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum Refusal {
    #[error(
        "it names the cluster {found}, expected {expected}: the name of a running cluster cannot \
         change"
    )]
    OtherCluster { found: String, expected: String },
    /// The change of the witness, which breaks ties, is not safe in one step. The text says why.
    #[error("{0}")]
    OtherDecidingVote(&'static str),
    /// A maintenance would lengthen the timeouts of a cluster that has a quorum device.
    #[error("{}", VoteChangeError::LongTokenWithDevice)]
    LongTokenWithDevice,
    #[error(
        "{address} is the address of {node}; give the service {service} a free one. If Pacemaker, \
         keepalived or another program has put it there, take it out of that program first, as \
         cman-from-pacemaker(7) describes"
    )]
    AddressOfNode { service: String, address: IpAddr, node: String },
    #[error(
        "an address or a step cannot pass from the service {from} to {to} at once; first run \
         `cman service remove {from}`, which waits until it has stopped"
    )]
    WorkPasses { from: String, to: String },
    #[error(
        "the service {from} still stops on {node}, and may have what {to} needs; try again when \
         `cman lock list` shows it no more"
    )]
    WorkStops { from: String, to: String, node: String },
    #[error(
        "{node} is absent and not fenced, so it may still run what the service {service} needs; \
         try again when it is fenced or has returned, or run `cman node confirm-off {node}` if it \
         is certainly off"
    )]
    Unfenced { service: String, node: String },
    #[error(
        "the machine that was node {id} may still run what the service {service} needs; run \
         `cman node confirm-off --former {id}` if it is certainly off"
    )]
    FormerMachine { service: String, id: u32 },
    #[error("the service {service} has not stopped on {node}; first run `cman node drain {node}`")]
    HolderDropped { service: String, node: String },
    #[error("the unit {0} is part of the cluster itself; choose one that must run on one node")]
    OwnUnit(String),
    #[error(
        "the agent IPsrcaddr of the service {service} can leave a node without routes; use \
         `--address-source` instead"
    )]
    SourceAgent { service: String },
    #[error(
        "the copy of the service {service} on {node} was given up, and has not been resynchronized \
         since; keep `discarded_copy` until it has"
    )]
    DiscardedCopy { service: String, node: String },
    #[error(
        "the service {service} cannot get or lose an instance of PostgreSQL; remove the service, \
         and add it again"
    )]
    OtherDatabase { service: String },
    #[error(
        "the service {service} has no `generation` and `replication_password`, so no copy of its \
         database would count; add it with `cman service add --postgresql`"
    )]
    UnknownDatabase { service: String },
    #[error(
        "it lowers the `generation` of the service {service}, which would bring back a copy that \
         was given up"
    )]
    LowerGeneration { service: String },
    #[error(
        "the service {service} can get a new node only while it is running on the node that stays; \
         move or start it there first"
    )]
    PrimaryDropped { service: String },
    #[error("a node has just joined, and has not reported its services yet; try again")]
    Syncing,
    /// The change would shorten the time that the next node waits for the service's unit to stop,
    /// while that unit may still be running.
    #[error("it would shorten the wait of {seconds} s for the service {service}, which {obstacle}")]
    ShorterWait { service: String, seconds: u64, obstacle: Obstacle },
}

/// Why the unit of a service may still be running. Its text completes that of
/// [`Refusal::ShorterWait`], after "which".
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum Obstacle {
    #[error("is not stopped; run `cman service stop {service}` first")]
    Enabled { service: String },
    #[error("has not stopped on {node}; move it, or wait until it has")]
    Held { node: String },
    #[error("may still run on {node}; try again in {seconds} s")]
    Absent { node: String, seconds: u64 },
}
