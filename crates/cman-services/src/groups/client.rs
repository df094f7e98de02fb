//! Handles requests of this node's clients.

use super::{
    GroupError, GroupRequest, Groups,
    group::LocalMember,
    operation::{MEMBERSHIPS_MAX, Operation},
};
use crate::{
    message::Message,
    output::{Output, Session},
};
use bytes::Bytes;
use cman_types::{GroupName, group::GROUP_MESSAGE_MAX};
use cman_wire::field::{Name, Rest, Varint};
use std::collections::VecDeque;

impl Groups {
    /// Sends the operation of an accepted request.
    pub(crate) fn on_client(
        &mut self,
        session: Session,
        request: GroupRequest,
        out: &mut VecDeque<Output>,
    ) -> Result<(), GroupError> {
        let (payload, safe) = match request {
            GroupRequest::Join { group, pid } => (self.request_join(session, group, pid)?, false),
            GroupRequest::Leave { group } => (self.request_leave(session, group)?, false),
            GroupRequest::Send { group, payload, safe } => {
                (self.request_send(session, group, &payload)?, safe)
            }
        };
        out.push_back(Output::Multicast { payload, safe, urgent: false });
        Ok(())
    }

    /// G-13, G-17.
    fn request_join(
        &mut self,
        session: Session,
        name: GroupName,
        pid: u32,
    ) -> Result<Bytes, GroupError> {
        if self.own >= MEMBERSHIPS_MAX {
            return Err(GroupError::TooManyMemberships { max: MEMBERSHIPS_MAX });
        }
        let group = self.groups.entry(name.clone()).or_default();
        let in_the_way = |local: &&LocalMember| local.session == Some(session) || local.pid == pid;
        let mut same = group.local_members.iter().filter(in_the_way);
        if let Some(stays) = same.clone().find(|local| !local.leaving) {
            return Err(GroupError::AlreadyJoined { pid: stays.pid, group: name });
        }
        if let Some(leaves) = same.next() {
            return Err(GroupError::StillLeaving { pid: leaves.pid, group: name });
        }
        let session = Some(session);
        self.own += 1;
        group.local_members.push(LocalMember {
            session,
            pid,
            joined: false,
            leaving: false,
            sent: 0,
        });
        let group = Name(name.as_bytes());
        Ok(Message::Group(Operation::Join { group, pid }).to_bytes())
    }

    /// Leaves a group (G-14). This is possible before the join was delivered, since the leave
    /// follows it.
    fn request_leave(&mut self, session: Session, group: GroupName) -> Result<Bytes, GroupError> {
        let Some(local) = self.staying(session, &group) else {
            return Err(GroupError::NotJoined { group });
        };
        local.leaving = true;
        let (group, pid) = (Name(group.as_bytes()), local.pid);
        Ok(Message::Group(Operation::Leave { group, pid }).to_bytes())
    }

    /// G-15.
    fn request_send(
        &mut self,
        session: Session,
        group: GroupName,
        payload: &[u8],
    ) -> Result<Bytes, GroupError> {
        let Some(local) = self.staying(session, &group) else {
            return Err(GroupError::NotJoined { group });
        };
        if payload.len() > GROUP_MESSAGE_MAX {
            return Err(GroupError::TooLong { size: payload.len() });
        }
        local.sent += 1;
        let message = Operation::Message {
            group: Name(group.as_bytes()),
            pid: local.pid,
            number: Varint(local.sent),
            payload: Rest(payload),
        };
        Ok(Message::Group(message).to_bytes())
    }

    /// The membership of a client that has joined or is joining, and is not leaving.
    fn staying(&mut self, session: Session, group: &GroupName) -> Option<&mut LocalMember> {
        self.groups.get_mut(group)?.local_of(session).filter(|local| !local.leaving)
    }

    /// Reports a dead process for each membership that was not ending (G-18).
    pub(crate) fn close_session(&mut self, session: Session, out: &mut VecDeque<Output>) {
        for (name, group) in &mut self.groups {
            let Some(local) = group.local_of(session) else { continue };
            local.session = None;
            let (pid, left) = (local.pid, core::mem::replace(&mut local.leaving, true));
            group.update_listeners();
            if !left {
                let group = Name(name.as_bytes());
                out.push_back(Message::Group(Operation::Died { group, pid }).into());
            }
        }
    }
}
