//! The two parties that share the daemon's limits: root, and all other users.

/// The party against which a client's use of a shared limit is counted. All [`Party::Users`]
/// together get half of each limit, so that they cannot shut out root's programs.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) enum Party {
    /// Root, and whoever can open the admin socket.
    #[default]
    Root,
    /// All other users.
    Users,
}
