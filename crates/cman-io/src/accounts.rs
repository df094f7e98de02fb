//! Looks up the ids of users and groups in the name service of the system.

use nix::unistd::{Group, User};

/// The id of the user with this name, if the system finds one. This may wait for the network.
#[must_use]
pub fn user_id(name: &str) -> Option<u32> {
    User::from_name(name).ok()?.map(|user| user.uid.as_raw())
}

/// The id of the group with this name, if the system finds one. This may wait for the network.
#[must_use]
pub fn group_id(name: &str) -> Option<u32> {
    Group::from_name(name).ok()?.map(|group| group.gid.as_raw())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_existing_names_have_ids() {
        assert_eq!((user_id("root"), group_id("root")), (Some(0), Some(0)));
        for name in ["no such name", "", "root\0"] {
            assert_eq!((user_id(name), group_id(name)), (None, None), "{name:?}");
        }
    }
}
