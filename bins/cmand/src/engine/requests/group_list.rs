//! Builds the list of all process groups (named sets of processes that exchange messages) for a
//! client, split into chunks so that it does not delay other messages. Also derives from the groups
//! which *lockspaces* are in use on a node. A lockspace is a set of locks in the kernel's lock
//! manager (DLM), for example those of one file system.

use crate::clients::queue::chunks;
use cman_ipc::{
    Reply,
    group::ListedGroup,
    reply::{CHUNK_MAX, GroupListChunk},
};
use cman_types::{GroupName, NodeId, Process};

/// For each lockspace in use, the daemon of the kernel's lock manager joins a group with this
/// prefix.
const LOCKSPACE_PREFIX: &[u8] = b"dlm:ls:";

/// Approximate encoded size of a process, and of a group without its name.
const PROCESS_BYTES: usize = 8;

/// The reply that contains all groups in one chunk. [`split_reply`] splits it later.
pub(crate) fn list_reply<'a>(
    groups: impl Iterator<Item = (&'a GroupName, &'a [Process])>,
) -> Reply {
    let listed = |(group, members): (&GroupName, &[Process])| ListedGroup {
        group: group.clone(),
        members: members.to_vec(),
    };
    Reply::GroupList(GroupListChunk { groups: groups.map(listed).collect(), last: true })
}

/// The lockspaces that are in use on a node.
pub(crate) fn lockspaces<'a>(
    groups: impl Iterator<Item = (&'a GroupName, &'a [Process])>,
    node: NodeId,
) -> Vec<String> {
    let name = |(group, members): (&GroupName, &[Process])| {
        let name = group.as_bytes().strip_prefix(LOCKSPACE_PREFIX)?;
        // The name of the group includes the terminating zero of a C string.
        let name = String::from_utf8_lossy(name).trim_end_matches('\0').to_owned();
        members.iter().any(|member| member.node == node).then_some(name)
    };
    groups.filter_map(name).collect()
}

/// Splits a long list of groups into several replies. Other replies are returned unchanged.
pub(crate) fn split_reply(reply: Reply) -> Vec<Reply> {
    let Reply::GroupList(list) = reply else { return vec![reply] };
    let chunks = chunks::split(list.groups, encoded_bytes, CHUNK_MAX).into_iter();
    chunks.map(|(groups, last)| Reply::GroupList(GroupListChunk { groups, last })).collect()
}

fn encoded_bytes(listed: &ListedGroup) -> usize {
    // The 1 is for the group itself.
    listed.group.as_bytes().len() + PROCESS_BYTES * (1 + listed.members.len())
}

#[cfg(test)]
mod tests {
    use super::*;
    use cman_types::NodeId;

    fn chunks(groups: Vec<ListedGroup>) -> Vec<GroupListChunk> {
        let list = Reply::GroupList(GroupListChunk { groups, last: true });
        let chunk = |part| match part {
            Reply::GroupList(chunk) => chunk,
            other => panic!("{other:?}"),
        };
        split_reply(list).into_iter().map(chunk).collect()
    }

    fn group(number: u32, members: u32) -> ListedGroup {
        let node = NodeId::new(1).unwrap();
        ListedGroup {
            group: GroupName::new(format!("group {number}").as_bytes()).unwrap(),
            members: (0..members).map(|pid| Process { node, pid }).collect(),
        }
    }

    #[test]
    fn long_list_is_split_into_bounded_chunks() {
        let groups: Vec<_> = (0..10_000).map(|number| group(number, 3)).collect();
        let parts = chunks(groups.clone());

        let bytes = |chunk: &GroupListChunk| chunk.groups.iter().map(encoded_bytes).sum::<usize>();
        // No chunk is too large, and all but the last are well filled. Only the last is marked as
        // such.
        assert!(parts.iter().all(|chunk| bytes(chunk) <= CHUNK_MAX));
        assert!(parts.iter().rev().skip(1).all(|chunk| bytes(chunk) > CHUNK_MAX / 2));
        assert_eq!(parts.iter().map(|chunk| chunk.last).filter(|last| *last).count(), 1);
        assert!(parts.last().unwrap().last);
        let all: Vec<_> = parts.into_iter().flat_map(|chunk| chunk.groups).collect();
        assert_eq!(all, groups);
    }

    #[test]
    fn empty_list_is_one_chunk_and_a_large_group_is_not_split() {
        assert_eq!(chunks(Vec::new()), [GroupListChunk { groups: Vec::new(), last: true }]);
        let large = group(1, 20_000);
        let parts = chunks(vec![group(0, 1), large.clone(), group(2, 1)]);
        assert_eq!(parts.len(), 3);
        assert_eq!(parts[1].groups, [large]);
    }

    #[test]
    fn lockspaces_are_in_use_where_their_group_has_members() {
        let process = |node| Process { node: NodeId::new(node).unwrap(), pid: 7 };
        let groups = [
            ("dlm:controld\0", [process(1), process(2)]),
            ("dlm:ls:data\0", [process(1), process(3)]),
            ("dlm:ls:other\0", [process(2), process(3)]),
        ];
        let groups =
            groups.map(|(name, members)| (GroupName::new(name.as_bytes()).unwrap(), members));
        let in_use_on = |node| {
            let groups = groups.iter().map(|(name, members)| (name, members.as_slice()));
            lockspaces(groups, NodeId::new(node).unwrap())
        };

        assert_eq!(in_use_on(1), ["data"]);
        assert_eq!(in_use_on(2), ["other"]);
        assert!(in_use_on(4).is_empty());
    }

    #[test]
    fn other_replies_are_unchanged() {
        assert_eq!(split_reply(Reply::Done), [Reply::Done]);
    }
}
