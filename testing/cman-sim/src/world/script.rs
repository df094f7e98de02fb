//! The part of the world that text scenarios control.
//!
//! A text scenario is a script of commands with their expected output. It can drop or hold back the
//! datagrams that carry a certain kind of frame, and it can *trace* kinds of frames, which adds a
//! line to the output whenever such a frame is sent.

use cman_node::{Destination, Transmit};
use cman_types::{NodeId, ViewId};
use cman_wire::{Frame, WIRE_VERSION, codec};
use std::{
    collections::{BTreeMap, BTreeSet},
    rc::Rc,
};

use super::{ScheduledEvent, World};
use crate::{frame_inspector::open, host::Datagram, text::words};

/// A rule that says which datagrams do not arrive.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Loss {
    /// The sending host; any if `None`.
    pub from: Option<usize>,
    /// The receiving host; any if `None`.
    pub to: Option<usize>,
    /// The kind of frame that a datagram must carry to be lost. With `None`, all datagrams are
    /// lost.
    pub kind: Option<String>,
    /// Whether the datagrams are only held back, until [`World::release`] delivers them.
    pub held: bool,
}

/// The rules that a text scenario has set up, and its output.
#[derive(Debug, Default)]
pub struct Script {
    /// The names of the kinds of frames that are traced.
    pub traced: BTreeSet<String>,
    /// The rules by which datagrams are lost.
    pub losses: Vec<Loss>,
    /// Datagrams that are held back, with their receivers.
    pub held: Vec<(usize, Rc<Datagram>)>,
    /// The members of each proposed view. Frames name a member by its index in this list.
    ballots: BTreeMap<ViewId, Vec<NodeId>>,
    /// The output that the scenario has not read yet.
    pub lines: Vec<String>,
}

impl Script {
    /// The node with this index in a view. The script knows only views that were proposed since it
    /// began.
    fn member(&self, view: ViewId, index: u16) -> Option<NodeId> {
        self.ballots.get(&view)?.get(usize::from(index)).copied()
    }
}

/// Decrypts and decodes a datagram.
fn frames(bytes: &[u8]) -> Vec<Frame> {
    let Some((_, plain)) = open(bytes) else { return Vec::new() };
    codec::decode(WIRE_VERSION, plain).map(|decoded| decoded.frames).unwrap_or_default()
}

impl World {
    /// Adds a line to the output for each traced frame in a datagram that a host sends.
    pub(super) fn script_datagram(&mut self, index: usize, transmit: &Transmit) {
        let Some(script) = &mut self.script else { return };
        let to = match transmit.to {
            Destination::Multicast => "all".to_owned(),
            Destination::Unicast(address) | Destination::DataPort(address) => {
                let host = self.hosts.iter().find(|host| host.address == address);
                host.map_or(address.to_string(), |host| format!("{:?}", host.node))
            }
        };
        let from = self.hosts[index].node;

        let frames = frames(&transmit.bytes);
        for frame in &frames {
            if let Frame::Propose(propose) = frame {
                let nodes = propose.members.iter().map(|member| member.id.node);
                script.ballots.insert(propose.ballot, nodes.collect());
            }
        }

        let node_at = |view, index| script.member(view, index);
        let lines: Vec<_> = frames
            .iter()
            .filter(|frame| script.traced.contains(words::name(frame)))
            .map(|frame| format!("{from:?} -> {to}: {}", words::describe(frame, &node_at)))
            .collect();
        script.lines.extend(lines);
    }

    /// Adds a line of the world's log to the output, in a shortened form.
    pub(super) fn script_line(&mut self, line: &str) {
        if let Some(script) = &mut self.script {
            script.lines.extend(words::shorten(line));
        }
    }

    /// Applies the script's rules to a datagram. Returns `true` if it is lost or held back.
    pub(super) fn is_withheld(&mut self, from: usize, to: usize, datagram: &Rc<Datagram>) -> bool {
        let Some(script) = &mut self.script else { return false };
        // A host's own multicasts do not cross the network.
        if from == to {
            return false;
        }

        let is_on_path = |loss: &&Loss| {
            loss.from.is_none_or(|host| host == from) && loss.to.is_none_or(|host| host == to)
        };
        let mut losses = script.losses.iter().filter(is_on_path).peekable();
        if losses.peek().is_none() {
            return false;
        }

        let frames = frames(&datagram.bytes);
        let carries = |kind: &String| frames.iter().any(|frame| words::is(frame, kind));
        let Some(loss) = losses.find(|loss| loss.kind.as_ref().is_none_or(carries)) else {
            return false;
        };
        if loss.held {
            script.held.push((to, Rc::clone(datagram)));
        }
        true
    }

    /// Delivers everything that was held back, and ends all losses.
    pub fn release(&mut self) {
        let Some(script) = &mut self.script else { return };
        script.losses.clear();
        for (host, datagram) in core::mem::take(&mut script.held) {
            self.queue.push(self.now, ScheduledEvent::Arrive { host, datagram });
        }
    }
}
