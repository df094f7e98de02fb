//! Deliberate faults for the model of a view change. Each one corrupts frames in transit, and a
//! test checks that the model then reports a violation. A model that cannot fail would prove
//! nothing.
//!
//! In a view change, each member reports its *holdings*, which are the message fragments (*units*)
//! that it has. The proposer answers with a *plan* of the units that all must still deliver.

use cman_wire::Frame;

use crate::packet::NodeIndex;

/// How frames are corrupted. "The last node" is the one with the highest index.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
pub enum Fault {
    /// Frames are left as they are.
    #[default]
    None,
    /// The plan lists the units of each old view (*lineage*) from which members come. The last
    /// node's copy lacks the last entry of each list, so that node delivers less than the others
    ///
    PlansDiffer,
    /// The replies of the last node omit its holdings, so units that only it holds are lost.
    HoldingsOmitted,
    /// The last node receives a proposal whose members do not include the proposer, which would be
    /// the view's coordinator.
    MembersDiffer,
}

impl Fault {
    /// Changes a frame from one node to another according to the fault.
    pub fn alter(self, from: NodeIndex, to: NodeIndex, frame: &mut Frame) {
        let last = crate::world::NODES - 1;
        match (self, frame) {
            (Self::PlansDiffer, Frame::RecoveryPlan(recover)) if to == last => {
                for lineage in &mut recover.plan.lineages {
                    lineage.sequence.pop();
                }
            }
            (Self::HoldingsOmitted, Frame::FlushReply(flush)) if from == last => {
                flush.holdings.units.clear();
                flush.holdings.records.clear();
            }
            (Self::MembersDiffer, Frame::Propose(propose)) if to == last => {
                let coordinator = propose.ballot.coordinator;
                if let Some(index) =
                    propose.members.iter().position(|member| member.id == coordinator)
                {
                    propose.members.remove(index);
                }
            }
            _ => {}
        }
    }
}
