//! The events of process groups, and the encoding of messages to groups.
//!
//! The members of a group are processes on any nodes. They all receive its messages and its changes
//! of membership in the same order.
//!
//! Group messages are frequent, so they have a fixed layout instead of a serialized body: fixed
//! fields, the name of the group, and the payload, which is never copied.
//!
//! | bytes | body of a message to the daemon |
//! |---|---|
//! | 0 | bit 0: *safe*, which means to deliver it only when all nodes have it |
//! | 1 | length of the name |
//! | 2.. | the name, then the payload |
//!
//! | bytes | body of a message to a client |
//! |---|---|
//! | 0..4 | node of the sender |
//! | 4..8 | process of the sender |
//! | 8..16 | incarnation of the sender's node |
//! | 16..24 | number of the message |
//! | 24 | length of the name |
//! | 25.. | the name, then the payload |

use crate::{
    body::{Field, INVALID, fields, messages},
    error::ErrorReply,
    header::{HEADER_LEN, Header},
    kind,
};
use bytes::{Buf, BufMut, Bytes};
use cman_types::{
    GroupName, Incarnation, NodeId, Process,
    group::{GROUP_MESSAGE_MAX, Reason},
};

/// The longest body of a group message in bytes.
pub const GROUP_BODY_MAX: usize = MESSAGE_FIELDS + GroupName::SIZE_MAX + GROUP_MESSAGE_MAX;
/// The longest frame without its payload in bytes.
pub const HEAD_MAX: usize = HEADER_LEN + MESSAGE_FIELDS + GroupName::SIZE_MAX;
/// The length of the fields before the name in a message to a client, in bytes.
const MESSAGE_FIELDS: usize = 25;
/// The length of the fields before the name in a message to the daemon, in bytes.
const SEND_FIELDS: usize = 2;
/// Flag: deliver when all nodes have received the message.
const SAFE: u8 = 1;

messages! {
    /// An event of a group that this client is a member of.
    #[derive(Clone, PartialEq, Eq, Hash, Debug)]
    pub enum GroupEvent {
        /// Its members changed.
        Config(config: GroupConfig) = 0x4007 => EVENT_GROUP_CONFIG,
        /// A message of this client was refused.
        Refused(refused: GroupRefused) = 0x4009 => EVENT_GROUP_REFUSED,
    } elsewhere {
        /// A message.
        Message(GroupMessage) = 0x4008 => EVENT_GROUP_MESSAGE,
    } kinds in kinds
}

/// A membership change. All members receive it at the same position among the messages.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct GroupConfig {
    /// The group.
    pub group: GroupName,
    /// All members in ascending order.
    pub members: Vec<Process>,
    /// The processes that left, with the reason.
    pub left: Vec<(Process, Reason)>,
    /// The processes that joined, with the reason.
    pub joined: Vec<(Process, Reason)>,
}

/// A group that has members.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ListedGroup {
    /// The group.
    pub group: GroupName,
    /// Its members in ascending order; at least one.
    pub members: Vec<Process>,
}

/// A message to a group. All members receive the same messages in the same order.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct GroupMessage {
    /// The group.
    pub group: GroupName,
    /// The sender.
    pub sender: Process,
    /// The incarnation of the sender's node, which identifies one run of its daemon.
    pub incarnation: Incarnation,
    /// The number of the message, which is the same for all receivers.
    pub number: u64,
    /// The content.
    pub payload: Bytes,
}

/// A message of this client was refused. Only sent on connections where messages have no reply.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct GroupRefused {
    /// The group.
    pub group: GroupName,
    /// The reason.
    pub error: ErrorReply,
}

/// Appends a message to the daemon without its payload of `len` bytes.
pub fn put_send_head(group: &GroupName, len: usize, safe: bool, to: &mut impl BufMut) {
    let name = group.as_bytes();
    put_header(kind::GROUP_SEND, SEND_FIELDS + name.len() + len, to);
    to.put_u8(if safe { SAFE } else { 0 });
    put_name(name, to);
}

/// Appends a message to a client without its payload.
pub fn put_message_head(message: &GroupMessage, to: &mut impl BufMut) {
    let GroupMessage { group, sender, incarnation, number, payload } = message;
    let name = group.as_bytes();
    put_header(kind::EVENT_GROUP_MESSAGE, MESSAGE_FIELDS + name.len() + payload.len(), to);
    to.put_u32_le(sender.node.get());
    to.put_u32_le(sender.pid);
    to.put_u64_le(incarnation.0);
    to.put_u64_le(*number);
    put_name(name, to);
}

fn put_header(kind: u16, len: usize, to: &mut impl BufMut) {
    // The receiver refuses the frame of a message that is too long.
    let len = u32::try_from(len).unwrap_or(u32::MAX);
    to.put_slice(&Header::new(len, kind).to_bytes());
}

fn put_name(name: &[u8], to: &mut impl BufMut) {
    // The type limits the length of names.
    to.put_u8(u8::try_from(name.len()).unwrap_or(u8::MAX));
    to.put_slice(name);
}

/// The group name of the previous message. Consecutive messages usually have the same group, so the
/// name can be reused.
#[derive(Clone, Debug, Default)]
pub(crate) struct NameCache(Option<GroupName>);

/// Reads a message to the daemon: group, payload, and whether it is safe.
pub(crate) fn read_send(
    mut body: Bytes,
    names: &mut NameCache,
) -> Option<(GroupName, Bytes, bool)> {
    let flags = body.try_get_u8().ok()?;
    let group = read_name(&mut body, names)?;
    let has_unknown_flags = flags & !SAFE != 0;
    if has_unknown_flags {
        return None;
    }
    Some((group, body, flags & SAFE != 0))
}

/// Reads a message to a client.
pub(crate) fn read_message(mut body: Bytes, names: &mut NameCache) -> Option<GroupMessage> {
    let node = NodeId::new(body.try_get_u32_le().ok()?)?;
    let sender = Process { node, pid: body.try_get_u32_le().ok()? };
    let incarnation = Incarnation(body.try_get_u64_le().ok()?);
    let number = body.try_get_u64_le().ok()?;
    let group = read_name(&mut body, names)?;
    Some(GroupMessage { group, sender, incarnation, number, payload: body })
}

/// Takes a name from the front.
fn read_name(body: &mut Bytes, names: &mut NameCache) -> Option<GroupName> {
    let len = usize::from(body.try_get_u8().ok()?);
    let bytes = body.get(..len)?;
    let name = match &names.0 {
        Some(last) if last.as_bytes() == bytes => last.clone(),
        _ => names.0.insert(GroupName::new(bytes).ok()?).clone(),
    };
    body.advance(len);
    Some(name)
}

fields!(GroupConfig { group, members, left, joined });
fields!(GroupRefused { group, error });
fields!(ListedGroup { group, members });

impl Field for Reason {
    fn write(&self, to: Vec<u8>) -> postcard::Result<Vec<u8>> {
        let number: u8 = match self {
            Self::Join => 1,
            Self::Leave => 2,
            Self::NodeDown => 3,
            Self::NodeUp => 4,
            Self::ProcessDown => 5,
        };
        number.write(to)
    }

    fn read(body: &mut &[u8]) -> postcard::Result<Self> {
        Ok(match u8::read(body)? {
            1 => Self::Join,
            2 => Self::Leave,
            3 => Self::NodeDown,
            4 => Self::NodeUp,
            5 => Self::ProcessDown,
            _ => return Err(INVALID),
        })
    }
}
