//! The log on a shared disk, with the real client on each node (DW-01 to DW-06).
//!
//! A look reads the slots one by one, and a store writes the copies one by one, in any order with
//! the accesses of other nodes. A request may end at any write, as after an error or a crash, and
//! that write may be torn. The period is zero, so each read completes any proposal that it finds.
//!
//! The properties are those of a store that [`crate::witness`] assumes for the sole vote (W-11).

use crate::report::Describe;
use cman_types::Instant;
use cman_witness_log::{
    Answer, Request,
    disk::{Ballot, Client, Slot, State, Step},
};
use core::time::Duration;
use stateright::{Model, Property};
use std::sync::Arc;

/// A deliberate fault between the client and the disk, which the model must detect.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Mutant {
    /// A slot has only one copy.
    OneCopy,
    /// The first copy is always written first.
    FixedOrder,
    /// A node decides without reading the other slots after its proposal.
    NoLastLook,
    /// A node ignores the proposals of the others.
    NoAdoption,
    /// A new request begins with the initial state instead of that in the own slot.
    ForgetsOwnState,
}

/// All orders of events within these bounds.
#[derive(Clone, Copy, Debug)]
pub struct SharedDisk {
    /// The requests of each node for the record after its last one: `c` creates, `r` reads.
    pub scripts: &'static [&'static str],
    /// The highest record that must be reached.
    pub last: u64,
    /// How many ballots all nodes together may begin.
    pub ballots: u8,
    /// How many writes may end their request. A read may also meet a write, and find it torn.
    pub crashes: u8,
    /// How many writes may fail, and arrive after later ones of their node, against the assumption.
    pub late_writes: u8,
    /// The deliberate fault.
    pub mutant: Option<Mutant>,
}

#[derive(Clone, PartialEq, Eq, Hash, Debug)]
enum Access {
    /// It has read these slots.
    Looks(Vec<Slot>),
    /// It still has to write these copies.
    Stores(Vec<usize>, State),
}

#[derive(Clone, PartialEq, Eq, Hash, Debug)]
struct Node {
    client: Client,
    /// How many requests it has begun.
    begun: usize,
    /// The last record that it was told.
    known: u64,
    access: Option<Access>,
    /// Whether any node was told a later record before the present request began.
    was_behind: bool,
    /// What its last look has shown, for the mutant that reuses it.
    last_look: Vec<Slot>,
}

/// The nodes and the disk.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Cluster {
    nodes: Vec<Node>,
    slots: Vec<Slot>,
    /// The first content that each record had, from number 1 on.
    records: Vec<Arc<[u8]>>,
    /// The writes that are on their way, each with its node and copy.
    late: Vec<(usize, usize, State)>,
    ballots: u8,
    crashes: u8,
    late_writes: u8,
    has_two_records: bool,
    has_false_answer: bool,
}

/// What happens next, and to which node.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Event {
    /// It begins its next request.
    Begin(usize),
    /// It reads the next slot, or writes the next copy.
    Access(usize),
    /// It reads the next slot, and finds the greater copy torn by a write.
    ReadTorn(usize),
    /// Its request ends before the next write.
    Crash(usize),
    /// Its request ends, and the next write is torn.
    Tear(usize),
    /// Its request ends, and the next write stays on its way.
    Delay(usize),
    /// The write with this index arrives.
    Land(usize),
}

impl Describe for Cluster {
    fn describe(&self) -> Vec<String> {
        self.slots.iter().map(|slot| format!("{slot:?}")).collect()
    }
}

/// Each request has a text of its own, which ends with the number of its record.
fn text(node: usize, request: usize, number: u64) -> Vec<u8> {
    format!("{node} {request} {number}").into_bytes()
}

impl Cluster {
    fn write(&mut self, node: usize, copy: usize, state: Option<State>, model: &SharedDisk) {
        if let Some(State { number, record, .. }) = &state {
            self.check_record(*number, record);
        }
        if model.mutant == Some(Mutant::OneCopy) {
            self.slots[node] = Slot([state.clone(), state]);
        } else {
            self.slots[node].0[copy] = state;
        }
    }

    fn check_record(&mut self, number: u64, record: &[u8]) {
        match self.records.iter().zip(1..).find(|(_, known)| *known == number) {
            Some((first, _)) => self.has_two_records |= **first != *record,
            None => {
                let was_requested = record.ends_with(format!(" {number}").as_bytes());
                self.has_two_records |= !was_requested || number != self.records.len() as u64 + 1;
                self.records.push(record.into());
            }
        }
    }

    fn begin(&mut self, index: usize, model: &SharedDisk) -> Option<()> {
        let reported = self.nodes.iter().map(|node| node.known).max()?;
        let node = &mut self.nodes[index];
        let next = node.known + 1;
        node.client.begin(match model.scripts[index].as_bytes().get(node.begun)? {
            b'c' => Request::Create(next, text(index, node.begun, next)),
            _ => Request::Read(next),
        });
        (node.begun, node.was_behind) = (node.begun + 1, reported >= next);
        node.access = Some(Access::Looks(Vec::new()));
        if model.mutant == Some(Mutant::ForgetsOwnState) {
            self.slots[index] = Slot::of(State::decided(1, Arc::clone(&self.records[0])));
        }
        Some(())
    }

    /// Nobody else writes the own slot, so reading it is no event of its own.
    fn read(
        &mut self,
        index: usize,
        mut seen: Vec<Slot>,
        is_torn: bool,
        model: &SharedDisk,
    ) -> Option<()> {
        let slot = &self.slots[seen.len() + usize::from(seen.len() >= index)];
        let lesser = slot.0.iter().flatten().min().filter(|it| Some(*it) != slot.state());
        let state = if is_torn { Some(lesser?) } else { slot.state() };
        seen.push(Slot([state.cloned(), None]));
        if seen.len() + 1 < self.slots.len() {
            self.nodes[index].access = Some(Access::Looks(seen));
            return Some(());
        }
        self.distort(index, &mut seen, model);
        seen.insert(index, self.slots[index].clone());
        let own = seen[index].state().map_or_else(Ballot::default, |state| state.promised);
        self.nodes[index].access = match self.nodes[index].client.on_look(Instant::ZERO, &seen) {
            Step::Store(order, state) => {
                self.ballots = self.ballots.checked_sub((state.promised > own).into())?;
                let is_fixed = model.mutant == Some(Mutant::FixedOrder);
                Some(Access::Stores(if is_fixed { vec![0, 1] } else { order.to_vec() }, state))
            }
            Step::Pause => Some(Access::Looks(Vec::new())),
            Step::Answer(answer) => {
                self.check_answer(index, answer);
                None
            }
        };
        Some(())
    }

    fn distort(&mut self, index: usize, others: &mut Vec<Slot>, model: &SharedDisk) {
        let has_proposed = self.slots[index].state().is_some_and(|it| it.accepted.is_some());
        let last_look = &mut self.nodes[index].last_look;
        match model.mutant {
            Some(Mutant::NoLastLook) if has_proposed => others.clone_from(last_look),
            Some(Mutant::NoLastLook) => last_look.clone_from(others),
            Some(Mutant::NoAdoption) => {
                let states = others.iter_mut().flat_map(|slot| slot.0.iter_mut().flatten());
                states.for_each(|state| state.accepted = None);
            }
            _ => {}
        }
    }

    fn check_answer(&mut self, index: usize, answer: Answer) {
        let node = &mut self.nodes[index];
        let (next, was_behind) = (node.known + 1, core::mem::take(&mut node.was_behind));
        let (number, record) = match answer {
            Answer::Created => (next, text(index, node.begun - 1, next)),
            Answer::Found(record) => (next, record),
            Answer::Later(number, record) => (number, record),
            Answer::Absent => return self.has_false_answer |= was_behind,
            Answer::Gone | Answer::Failed => return,
        };
        node.known = number;
        self.has_false_answer |= number > self.records.len() as u64;
        self.check_record(number, &record);
    }

    fn take(&mut self, event: Event, model: &SharedDisk) -> Option<()> {
        let index = match event {
            Event::Begin(index) => return self.begin(index, model),
            Event::Land(at) => {
                let (node, copy, state) = self.late.remove(at);
                self.write(node, copy, Some(state), model);
                return Some(());
            }
            Event::Access(index) | Event::ReadTorn(index) => index,
            Event::Crash(index) | Event::Tear(index) | Event::Delay(index) => {
                let node = &mut self.nodes[index];
                (node.client, node.was_behind) = (Client::new(index, Duration::ZERO), false);
                let is_late = event == Event::Delay(index);
                let budget = if is_late { &mut self.late_writes } else { &mut self.crashes };
                *budget = budget.checked_sub(1)?;
                index
            }
        };
        match (self.nodes[index].access.take()?, event) {
            (Access::Looks(seen), _) => {
                self.read(index, seen, event == Event::ReadTorn(index), model)?;
            }
            (Access::Stores(mut copies, state), Event::Access(_)) => {
                self.write(index, copies.remove(0), Some(state.clone()), model);
                let is_done = copies.is_empty();
                let next = Access::Stores(copies, state);
                self.nodes[index].access =
                    Some(if is_done { Access::Looks(Vec::new()) } else { next });
            }
            (Access::Stores(copies, _), Event::Tear(_)) => {
                self.write(index, copies[0], None, model)
            }
            (Access::Stores(copies, state), Event::Delay(_)) => {
                self.late.push((index, copies[0], state));
            }
            (Access::Stores(..), _) => {}
        }
        Some(())
    }
}

impl Model for SharedDisk {
    type State = Cluster;
    type Action = Event;

    fn init_states(&self) -> Vec<Cluster> {
        let first = Arc::<[u8]>::from(*b"first");
        let node = |index| Node {
            client: Client::new(index, Duration::ZERO),
            begun: 0,
            known: 1,
            access: None,
            was_behind: false,
            last_look: Vec::new(),
        };
        vec![Cluster {
            nodes: (0..self.scripts.len()).map(node).collect(),
            slots: vec![Slot::of(State::decided(1, Arc::clone(&first))); self.scripts.len()],
            records: vec![first],
            late: Vec::new(),
            ballots: self.ballots,
            crashes: self.crashes,
            late_writes: self.late_writes,
            has_two_records: false,
            has_false_answer: false,
        }]
    }

    fn actions(&self, cluster: &Cluster, events: &mut Vec<Event>) {
        events.extend((0..cluster.late.len()).map(Event::Land));
        for (index, node) in cluster.nodes.iter().enumerate() {
            match node.access {
                None if node.begun < self.scripts[index].len() => events.push(Event::Begin(index)),
                None => {}
                Some(Access::Looks(_)) => {
                    events.push(Event::Access(index));
                    events.extend((self.crashes > 0).then_some(Event::ReadTorn(index)));
                }
                Some(Access::Stores(..)) => {
                    events.push(Event::Access(index));
                    let crashes = [Event::Crash(index), Event::Tear(index)];
                    events.extend(crashes.into_iter().filter(|_| cluster.crashes > 0));
                    events.extend((cluster.late_writes > 0).then_some(Event::Delay(index)));
                }
            }
        }
    }

    fn next_state(&self, cluster: &Cluster, event: Event) -> Option<Cluster> {
        let mut next = cluster.clone();
        next.take(event, self).map(|()| next)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::always(ONE_RECORD, |_, it: &Cluster| !it.has_two_records),
            Property::always(TRUE_ANSWERS, |_, it: &Cluster| !it.has_false_answer),
            Property::always(VALID_COPY, |_, it: &Cluster| {
                it.slots.iter().all(|slot| slot.state().is_some())
            }),
            Property::sometimes("the last record is created", |model: &Self, it: &Cluster| {
                it.nodes.iter().any(|node| node.known == model.last)
            }),
        ]
    }
}

const ONE_RECORD: &str = "each number has one record, which a node has requested for it";
const TRUE_ANSWERS: &str = "a record is absent only if no node was told of it before the request";
const VALID_COPY: &str = "each slot keeps a valid copy";

#[cfg(test)]
mod tests {
    use super::*;
    use crate::report::explore;

    const PAIR: SharedDisk = SharedDisk {
        scripts: &["cc", "cr"],
        last: 2,
        ballots: 3,
        crashes: 0,
        late_writes: 0,
        mutant: None,
    };

    fn check(disk: SharedDisk) {
        let report = explore(disk, None);
        println!("{report}");
        assert!(report.complete && report.broken.is_empty(), "{report}");
    }

    fn breaks(disk: SharedDisk) -> Vec<&'static str> {
        explore(disk, None).broken.iter().map(|it| it.property).collect()
    }

    /// DW-04
    #[test]
    fn three_nodes_compete_for_one_record() {
        check(SharedDisk { scripts: &["c", "c", "c"], ..PAIR });
    }

    /// DW-04, DW-05, DW-06
    #[test]
    fn three_nodes_agree_on_three_records() {
        check(SharedDisk { scripts: &["ccc", "c", "r"], last: 4, ballots: 4, ..PAIR });
    }

    /// DW-03, DW-06
    #[test]
    fn crashes_and_torn_writes_lose_nothing() {
        check(SharedDisk { crashes: 2, ballots: 4, ..PAIR });
    }

    /// DW-01: the second copy bears one write that breaks the assumption, but not together with a
    /// crash.
    #[test]
    fn the_order_of_writes_is_needed() {
        check(SharedDisk { late_writes: 1, ..PAIR });
        assert!(!breaks(SharedDisk { late_writes: 1, crashes: 1, ..PAIR }).is_empty());
    }

    #[test]
    fn each_mutant_breaks_a_property() {
        let with = |mutant| SharedDisk { mutant: Some(mutant), ..PAIR };
        for (disk, property) in [
            (SharedDisk { crashes: 1, ..with(Mutant::OneCopy) }, VALID_COPY),
            (SharedDisk { crashes: 2, ..with(Mutant::FixedOrder) }, VALID_COPY),
            (with(Mutant::NoLastLook), ONE_RECORD),
            (with(Mutant::NoAdoption), ONE_RECORD),
            (SharedDisk { scripts: &["cc", "c"], ..with(Mutant::ForgetsOwnState) }, ONE_RECORD),
        ] {
            assert!(breaks(disk).contains(&property), "{:?}", disk.mutant);
        }
    }
}
