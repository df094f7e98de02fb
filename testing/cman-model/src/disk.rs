//! A model of the witness's log on a shared disk, with the real client on each node (DW-01 to
//! DW-06).
//!
//! The witness decides a tie between nodes. Its log is a series of numbered *records*. A disk has
//! no atomic "create", so the nodes agree on each record as in Disk Paxos: a node stores a
//! *ballot*, which is the number of its attempt, then a *proposal* for the content, and then the
//! decided record. Each node writes only its own *slot*, which holds two *copies* of its state, so
//! that a torn write destroys only one. Between its writes, a node reads all slots, which the
//! client calls a *look*.
//!
//! The model reads the slots and writes the copies one by one, in any order with the accesses of
//! other nodes. A request may end at any write, as after an error or a crash, and that write may be
//! torn. A real client that finds an unfinished proposal waits for a while before it completes that
//! proposal itself. The model has no time, so it sets the client's poll period to zero, which
//! removes that wait.
//!
//! The properties are what [`crate::witness`] assumes of a store (W-11).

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

/// The bounds within which all orders of events are explored.
#[derive(Clone, Copy, Debug)]
pub struct SharedDisk {
    /// The requests of each node, one letter each. `c` creates the record after the last one that
    /// the node knows, and `r` reads that record.
    pub scripts: &'static [&'static str],
    /// The number of a record that must be reached in some run.
    pub last: u64,
    /// How many ballots all nodes together may begin.
    pub ballots: u8,
    /// How many requests may end at a write. If this is not zero, a read may also overlap with a
    /// write, and find that copy torn.
    pub crashes: u8,
    /// How many writes may fail, and arrive after later writes of their node. The specification
    /// assumes that this never happens.
    pub late_writes: u8,
    /// The deliberate fault.
    pub mutant: Option<Mutant>,
}

/// What a node is doing on the disk.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
enum Access {
    /// It is in a look, and has read these slots of other nodes so far.
    Reading(Vec<Slot>),
    /// It still has to write this state to the copies with these indices.
    Writing(Vec<usize>, State),
}

#[derive(Clone, PartialEq, Eq, Hash, Debug)]
struct Node {
    client: Client,
    /// How many requests it has begun.
    requests_begun: usize,
    /// The number of the last record that its client has returned.
    last_record: u64,
    /// `None` between two requests.
    access: Option<Access>,
    /// Whether any node knew a later record when the current request began. If so, the answer must
    /// not be that the record is absent.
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
    /// The writes that are still on their way: node, index of the copy, and content.
    delayed_writes: Vec<(usize, usize, State)>,

    // What is left of the bounds in `SharedDisk`.
    ballots: u8,
    crashes: u8,
    late_writes: u8,

    // The violations that have happened so far.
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
    /// It reads the next slot, and finds the newer copy torn by a write.
    ReadTorn(usize),
    /// Its request ends before the next write.
    Crash(usize),
    /// Its request ends, and the next write is torn.
    Tear(usize),
    /// Its request ends, and the next write stays on its way.
    Delay(usize),
    /// The delayed write with this index arrives.
    Arrive(usize),
}

impl Describe for Cluster {
    fn describe(&self) -> Vec<String> {
        self.slots.iter().map(|slot| format!("{slot:?}")).collect()
    }
}

/// The content that a request wants to create. It is unique, and ends with the record's number.
fn record_text(node: usize, request: usize, number: u64) -> Vec<u8> {
    format!("{node} {request} {number}").into_bytes()
}

/// The methods that return an `Option<()>` return `None` if the event is impossible in this state.
impl Cluster {
    /// Writes one copy in the slot of `node`. A `state` of `None` is a torn write.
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

    /// Notes a violation if the record `number` had another content before. A new record must
    /// follow the last one, and have a content that was requested for its number.
    fn check_record(&mut self, number: u64, record: &[u8]) {
        match self.records.iter().zip(1..).find(|(_, existing)| *existing == number) {
            Some((first, _)) => self.has_two_records |= **first != *record,
            None => {
                let was_requested = record.ends_with(format!(" {number}").as_bytes());
                self.has_two_records |= !was_requested || number != self.records.len() as u64 + 1;
                self.records.push(record.into());
            }
        }
    }

    /// Begins the next request in the script of a node.
    fn begin(&mut self, index: usize, model: &SharedDisk) -> Option<()> {
        let newest_known = self.nodes.iter().map(|node| node.last_record).max()?;
        let node = &mut self.nodes[index];
        let next = node.last_record + 1;
        node.client.begin(match model.scripts[index].as_bytes().get(node.requests_begun)? {
            b'c' => Request::Create(next, record_text(index, node.requests_begun, next)),
            _ => Request::Read(next),
        });
        node.requests_begun += 1;
        node.was_behind = newest_known >= next;
        node.access = Some(Access::Reading(Vec::new()));

        if model.mutant == Some(Mutant::ForgetsOwnState) {
            self.slots[index] = Slot::of(State::decided(1, Arc::clone(&self.records[0])));
        }
        Some(())
    }

    /// Reads the next slot of another node. After the last one, the client decides what to do next.
    /// Nobody else writes a node's own slot, so reading that needs no event of its own.
    fn read(
        &mut self,
        index: usize,
        mut seen: Vec<Slot>,
        is_torn: bool,
        model: &SharedDisk,
    ) -> Option<()> {
        // `seen` lacks the own slot, so from there on the slots are one position further.
        let skips_own_slot = seen.len() >= index;
        let slot = &self.slots[seen.len() + usize::from(skips_own_slot)];
        let state = if is_torn {
            // A torn newer copy leaves the older one, which matters only if the two differ.
            let older = slot.0.iter().flatten().min()?;
            if Some(older) == slot.state() {
                return None;
            }
            Some(older)
        } else {
            slot.state()
        };
        // The client uses only the state of a slot, so one copy is enough.
        seen.push(Slot([state.cloned(), None]));
        if seen.len() + 1 < self.slots.len() {
            self.nodes[index].access = Some(Access::Reading(seen));
            return Some(());
        }

        self.apply_mutant_to_look(index, &mut seen, model);
        seen.insert(index, self.slots[index].clone());
        let own_ballot = seen[index].state().map_or_else(Ballot::default, |state| state.promised);
        self.nodes[index].access = match self.nodes[index].client.on_look(Instant::ZERO, &seen) {
            Step::Store(order, state) => {
                // The node begins a new ballot. If none is left, this run is not explored further.
                if state.promised > own_ballot {
                    self.ballots = self.ballots.checked_sub(1)?;
                }
                let is_fixed = model.mutant == Some(Mutant::FixedOrder);
                Some(Access::Writing(if is_fixed { vec![0, 1] } else { order.to_vec() }, state))
            }
            Step::Pause => Some(Access::Reading(Vec::new())),
            Step::Answer(answer) => {
                self.check_answer(index, answer);
                None
            }
        };
        Some(())
    }

    /// Falsifies what a node has read of the other slots, if the mutant calls for that.
    fn apply_mutant_to_look(&mut self, index: usize, others: &mut Vec<Slot>, model: &SharedDisk) {
        let has_proposed = self.slots[index].state().is_some_and(|state| state.accepted.is_some());
        let last_look = &mut self.nodes[index].last_look;
        match model.mutant {
            Some(Mutant::NoLastLook) if has_proposed => others.clone_from(last_look),
            Some(Mutant::NoLastLook) => last_look.clone_from(others),
            Some(Mutant::NoAdoption) => {
                let states = others.iter_mut().flat_map(|slot| slot.0.iter_mut().flatten());
                for state in states {
                    state.accepted = None;
                }
            }
            _ => {}
        }
    }

    /// Checks the answer with which a request ends against the records that really exist.
    fn check_answer(&mut self, index: usize, answer: Answer) {
        let node = &mut self.nodes[index];
        let next = node.last_record + 1;
        let was_behind = core::mem::take(&mut node.was_behind);
        let (number, record) = match answer {
            Answer::Created => (next, record_text(index, node.requests_begun - 1, next)),
            Answer::Found(record) => (next, record),
            Answer::Later(number, record) => (number, record),
            Answer::Absent => {
                self.has_false_answer |= was_behind;
                return;
            }
            Answer::Gone | Answer::Failed => return,
        };

        // The answer is false if it names a record that nobody has written yet.
        node.last_record = number;
        self.has_false_answer |= number > self.records.len() as u64;
        self.check_record(number, &record);
    }

    fn apply(&mut self, event: Event, model: &SharedDisk) -> Option<()> {
        match event {
            Event::Begin(index) => self.begin(index, model)?,
            Event::Access(index) | Event::ReadTorn(index) => {
                match self.nodes[index].access.take()? {
                    Access::Reading(seen) => {
                        let is_torn = event == Event::ReadTorn(index);
                        self.read(index, seen, is_torn, model)?;
                    }
                    Access::Writing(copies, state) => self.write_next(index, copies, state, model),
                }
            }
            Event::Crash(index) => {
                self.crashes = self.crashes.checked_sub(1)?;
                self.abort_request(index)?;
            }
            Event::Tear(index) => {
                self.crashes = self.crashes.checked_sub(1)?;
                let (copy, _) = self.abort_request(index)?;
                self.write(index, copy, None, model);
            }
            Event::Delay(index) => {
                self.late_writes = self.late_writes.checked_sub(1)?;
                let (copy, state) = self.abort_request(index)?;
                self.delayed_writes.push((index, copy, state));
            }
            Event::Arrive(position) => {
                let (node, copy, state) = self.delayed_writes.remove(position);
                self.write(node, copy, Some(state), model);
            }
        }
        Some(())
    }

    /// Writes the first of `copies`. After the last one, the node begins a new look.
    fn write_next(
        &mut self,
        index: usize,
        mut copies: Vec<usize>,
        state: State,
        model: &SharedDisk,
    ) {
        self.write(index, copies.remove(0), Some(state.clone()), model);
        self.nodes[index].access = Some(if copies.is_empty() {
            Access::Reading(Vec::new())
        } else {
            Access::Writing(copies, state)
        });
    }

    /// Ends the request of a node that is writing. Returns the copy and the state that it was about
    /// to write.
    fn abort_request(&mut self, index: usize) -> Option<(usize, State)> {
        let node = &mut self.nodes[index];
        node.client = Client::new(index, Duration::ZERO);
        node.was_behind = false;
        let Access::Writing(copies, state) = node.access.take()? else { return None };
        Some((copies[0], state))
    }
}

impl Model for SharedDisk {
    type State = Cluster;
    type Action = Event;

    fn init_states(&self) -> Vec<Cluster> {
        let first = Arc::<[u8]>::from(*b"first");
        let node = |index| Node {
            client: Client::new(index, Duration::ZERO),
            requests_begun: 0,
            last_record: 1,
            access: None,
            was_behind: false,
            last_look: Vec::new(),
        };
        vec![Cluster {
            nodes: (0..self.scripts.len()).map(node).collect(),
            slots: vec![Slot::of(State::decided(1, Arc::clone(&first))); self.scripts.len()],
            records: vec![first],
            delayed_writes: Vec::new(),
            ballots: self.ballots,
            crashes: self.crashes,
            late_writes: self.late_writes,
            has_two_records: false,
            has_false_answer: false,
        }]
    }

    fn actions(&self, cluster: &Cluster, events: &mut Vec<Event>) {
        events.extend((0..cluster.delayed_writes.len()).map(Event::Arrive));
        for (index, node) in cluster.nodes.iter().enumerate() {
            match node.access {
                None if node.requests_begun < self.scripts[index].len() => {
                    events.push(Event::Begin(index))
                }
                None => {}
                Some(Access::Reading(_)) => {
                    events.push(Event::Access(index));
                    if self.crashes > 0 {
                        events.push(Event::ReadTorn(index));
                    }
                }
                Some(Access::Writing(..)) => {
                    events.push(Event::Access(index));
                    if cluster.crashes > 0 {
                        events.extend([Event::Crash(index), Event::Tear(index)]);
                    }
                    if cluster.late_writes > 0 {
                        events.push(Event::Delay(index));
                    }
                }
            }
        }
    }

    fn next_state(&self, cluster: &Cluster, event: Event) -> Option<Cluster> {
        let mut next = cluster.clone();
        next.apply(event, self)?;
        Some(next)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::always(ONE_RECORD, |_, cluster: &Cluster| !cluster.has_two_records),
            Property::always(TRUE_ANSWERS, |_, cluster: &Cluster| !cluster.has_false_answer),
            Property::always(VALID_COPY, |_, cluster: &Cluster| {
                cluster.slots.iter().all(|slot| slot.state().is_some())
            }),
            Property::sometimes("the last record is created", |model: &Self, cluster: &Cluster| {
                cluster.nodes.iter().any(|node| node.last_record == model.last)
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

    fn assert_safe(disk: SharedDisk) {
        let report = explore(disk, None);
        println!("{report}");
        assert!(report.complete && report.broken.is_empty(), "{report}");
    }

    fn broken_properties(disk: SharedDisk) -> Vec<&'static str> {
        explore(disk, None).broken.iter().map(|broken| broken.property).collect()
    }

    /// Only one content may be decided for each record (DW-04).
    #[test]
    fn three_nodes_compete_for_one_record() {
        assert_safe(SharedDisk { scripts: &["c", "c", "c"], ..PAIR });
    }

    /// Nodes that fall behind, or find an unfinished proposal, must learn the same records (DW-04,
    /// DW-05, DW-06).
    #[test]
    fn three_nodes_agree_on_three_records() {
        assert_safe(SharedDisk { scripts: &["ccc", "c", "r"], last: 4, ballots: 4, ..PAIR });
    }

    /// The second copy protects a slot, and other nodes complete an abandoned proposal (DW-03,
    /// DW-06).
    #[test]
    fn crashes_and_torn_writes_lose_nothing() {
        assert_safe(SharedDisk { crashes: 2, ballots: 4, ..PAIR });
    }

    /// The specification assumes that a node's writes arrive in order (DW-01). Thanks to the second
    /// copy, one late write does no harm by itself, but it does together with a crash.
    #[test]
    fn the_order_of_writes_is_needed() {
        assert_safe(SharedDisk { late_writes: 1, ..PAIR });
        assert!(!broken_properties(SharedDisk { late_writes: 1, crashes: 1, ..PAIR }).is_empty());
    }

    #[test]
    fn each_mutant_breaks_a_property() {
        let with = |mutant| SharedDisk { mutant: Some(mutant), ..PAIR };

        // Each mutant comes with the bounds that it needs to do harm, and the property that it
        // breaks.
        for (disk, property) in [
            (SharedDisk { crashes: 1, ..with(Mutant::OneCopy) }, VALID_COPY),
            (SharedDisk { crashes: 2, ..with(Mutant::FixedOrder) }, VALID_COPY),
            (with(Mutant::NoLastLook), ONE_RECORD),
            (with(Mutant::NoAdoption), ONE_RECORD),
            (SharedDisk { scripts: &["cc", "c"], ..with(Mutant::ForgetsOwnState) }, ONE_RECORD),
        ] {
            assert!(broken_properties(disk).contains(&property), "{:?}", disk.mutant);
        }
    }
}
