//! Tracks whether a node has the votes of its quorum device.
//!
//! A *quorum device* is a voter that is not a node, such as a shared disk or an arbitration server.
//! When the cluster splits, the device votes for one side. The daemon does not talk to the device
//! itself. A separate program on each node registers the device, and then *polls* at regular
//! intervals, which here means that it tells the daemon whether this node has the device's votes.
//!
//! If that program hangs, the node would never learn that the device has moved to the other side.
//! So the votes expire two poll periods after the last poll that reported them.

use cman_types::Instant;
use core::{fmt, time::Duration};

/// The longest name of a device, in bytes.
pub const NAME_MAX: usize = 255;

/// For how many poll periods the votes last. One would be too few, because a program does not poll
/// while it is asking its server about a change of the members.
const VOTE_PERIODS: u32 = 2;

/// The registration and the polls of a node's quorum device. A node has at most one device.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct DeviceWatch {
    /// The program must poll at least once in this time.
    period: Duration,
    device: Option<Device>,
    /// The time of the newest poll. It is kept when the device is unregistered, so that registering
    /// again cannot bring back a vote that was withdrawn.
    polled_at: Instant,
}

/// A registered quorum device.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Device {
    /// The name under which its program has registered it.
    pub name: Vec<u8>,
    /// The votes that it adds while it is alive.
    pub votes: u32,
    /// When its votes expire without another poll. It is `None` while the device is not alive.
    expires_at: Option<Instant>,
}

impl Device {
    /// Whether the last poll reported the device as available, and its votes have not expired.
    #[must_use]
    pub const fn is_alive(&self) -> bool {
        self.expires_at.is_some()
    }
}

/// Why a request about the quorum device fails.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum DeviceError {
    /// Another device is already registered.
    Exists,
    /// The name is empty, or longer than [`NAME_MAX`] bytes.
    Name,
    /// No device is registered.
    Missing,
    /// The device cannot be unregistered, because its votes still count.
    Alive,
    /// The configuration has an option that cannot be combined with a quorum device.
    Excluded,
    /// The reported vote is older than the last poll, or so old that it has already expired.
    Outdated,
}

impl fmt::Display for DeviceError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Exists => "this node has a quorum device already",
            Self::Name => "the name of a quorum device has 1 to 255 bytes",
            Self::Missing => "this node has no quorum device",
            Self::Alive => "the quorum device is alive; it must be polled as unavailable first",
            Self::Excluded => "`auto_tie_breaker` and `last_man_standing` exclude quorum devices",
            Self::Outdated => {
                "the vote of the quorum device was confirmed before its last poll or the end of \
                 its last vote, or more than twice `quorum_dev_poll` ago"
            }
        })
    }
}

impl core::error::Error for DeviceError {}

impl DeviceWatch {
    /// Starts without a device. A device will have to be polled at least once in `period`.
    #[must_use]
    pub const fn new(period: Duration) -> Self {
        Self { period, device: None, polled_at: Instant::ZERO }
    }

    /// Changes the poll period. A shorter period also shortens the present vote, because from now
    /// on the other nodes assume that it expires sooner. A longer period does not extend the vote.
    pub fn set_period(&mut self, period: Duration) {
        self.period = period;

        let new_expiry = self.expiry_of_vote(self.polled_at);
        if let Some(Device { expires_at: Some(expires_at), .. }) = &mut self.device {
            *expires_at = new_expiry.min(*expires_at);
        }
    }

    /// The registered device, if there is one.
    #[must_use]
    pub const fn device(&self) -> Option<&Device> {
        self.device.as_ref()
    }

    /// The votes that the device adds at present.
    #[must_use]
    pub fn votes(&self) -> u32 {
        match &self.device {
            Some(device) if device.is_alive() => device.votes,
            _ => 0,
        }
    }

    /// When the votes expire, and [`DeviceWatch::tick`] must be called. Without votes, this is
    /// [`Instant::FAR`], which means never.
    #[must_use]
    pub fn due(&self) -> Instant {
        self.device.as_ref().and_then(|device| device.expires_at).unwrap_or(Instant::FAR)
    }

    /// Registers a device, whose votes count from the first poll that reports it as available.
    /// Registering the same name again only changes the number of votes.
    ///
    /// # Errors
    /// A device with another name is registered, or the name is empty or too long.
    pub fn register(&mut self, name: Vec<u8>, votes: u32) -> Result<(), DeviceError> {
        if let Some(device) = &mut self.device {
            if device.name != name {
                return Err(DeviceError::Exists);
            }
            device.votes = votes;
            return Ok(());
        }

        check_name(&name)?;
        self.device = Some(Device { name, votes, expires_at: None });
        Ok(())
    }

    /// Changes the name and the votes of the registered device.
    ///
    /// # Errors
    /// No device is registered, or the name is empty or too long.
    pub fn update(&mut self, name: Vec<u8>, votes: u32) -> Result<(), DeviceError> {
        let device = self.device.as_mut().ok_or(DeviceError::Missing)?;
        check_name(&name)?;

        device.name = name;
        device.votes = votes;
        Ok(())
    }

    /// Removes the device.
    ///
    /// # Errors
    /// No device is registered, or it is still alive.
    pub fn unregister(&mut self) -> Result<(), DeviceError> {
        match &self.device {
            None => Err(DeviceError::Missing),
            Some(device) if device.is_alive() => Err(DeviceError::Alive),
            Some(_) => {
                self.device = None;
                Ok(())
            }
        }
    }

    /// Records a poll. It renews the votes if the device is `available` to this node, and otherwise
    /// withdraws them at once.
    ///
    /// # Errors
    /// No device is registered.
    pub fn poll(&mut self, now: Instant, available: bool) -> Result<(), DeviceError> {
        let expires_at = if available { Some(self.expiry_of_vote(now)) } else { None };
        let device = self.device.as_mut().ok_or(DeviceError::Missing)?;

        device.expires_at = expires_at;
        self.polled_at = now;
        Ok(())
    }

    /// Records a poll that also says when the device confirmed its vote. The vote lasts from that
    /// time, so a program that hangs between asking the device and polling cannot prolong it.
    ///
    /// # Errors
    /// No device is registered, the vote has already expired, or a newer poll is known.
    pub fn poll_dated(&mut self, now: Instant, confirmed_at: Instant) -> Result<(), DeviceError> {
        if self.device.is_none() {
            return Err(DeviceError::Missing);
        }

        // A time in the future would make the vote last too long.
        let voted_at = confirmed_at.min(now);
        // A newer poll may have withdrawn the vote, or reported it for another set of members.
        let is_superseded = voted_at < self.polled_at;
        let has_expired = self.expiry_of_vote(voted_at) <= now;
        if is_superseded || has_expired {
            return Err(DeviceError::Outdated);
        }

        let available = true;
        self.poll(voted_at, available)
    }

    /// Ends the votes if their time is up. Returns whether this call has ended them.
    pub fn tick(&mut self, now: Instant) -> bool {
        let Some(device) = &mut self.device else { return false };
        device.expires_at.take_if(|expires_at| now >= *expires_at).is_some()
    }

    fn expiry_of_vote(&self, voted_at: Instant) -> Instant {
        voted_at + self.period * VOTE_PERIODS
    }
}

fn check_name(name: &[u8]) -> Result<(), DeviceError> {
    if name.is_empty() || name.len() > NAME_MAX {
        return Err(DeviceError::Name);
    }
    Ok(())
}

/// These tests check R-172. The poll period is 10 s, so a vote lasts for 20 s.
#[cfg(test)]
mod tests {
    use super::*;

    const PERIOD: Duration = Duration::from_secs(10);
    const VOTES: u32 = 2;
    const AVAILABLE: bool = true;
    const UNAVAILABLE: bool = false;

    fn at(seconds: u64) -> Instant {
        Instant::ZERO + Duration::from_secs(1000 + seconds)
    }

    fn watch_with_disk() -> DeviceWatch {
        let mut watch = DeviceWatch::new(PERIOD);
        watch.register(b"disk".to_vec(), VOTES).unwrap();
        watch
    }

    #[test]
    fn a_device_votes_until_two_periods_after_its_last_poll() {
        let mut watch = watch_with_disk();
        assert_eq!((watch.votes(), watch.due()), (0, Instant::FAR));

        watch.poll(at(0), AVAILABLE).unwrap();
        watch.poll(at(9), AVAILABLE).unwrap();
        assert_eq!((watch.votes(), watch.due()), (VOTES, at(29)));

        assert!(!watch.tick(at(28)));
        assert!(watch.tick(at(29)));
        assert_eq!((watch.votes(), watch.due()), (0, Instant::FAR));

        watch.poll(at(30), AVAILABLE).unwrap();
        assert_eq!((watch.votes(), watch.due()), (VOTES, at(50)), "a new poll restores the votes");
    }

    #[test]
    fn regular_polls_keep_the_votes_until_a_poll_withdraws_them() {
        let mut watch = watch_with_disk();
        for seconds in (0..100).step_by(10) {
            watch.poll(at(seconds), AVAILABLE).unwrap();
            assert!(!watch.tick(at(seconds)));
        }

        watch.poll(at(100), UNAVAILABLE).unwrap();
        assert_eq!(watch.votes(), 0);
    }

    #[test]
    fn a_vote_expires_two_periods_after_its_confirmation_however_often_it_is_reported() {
        let mut watch = watch_with_disk();
        let confirmed_at = at(0);
        watch.poll_dated(at(15), confirmed_at).unwrap();
        assert_eq!((watch.votes(), watch.due()), (VOTES, at(20)));

        watch.poll_dated(at(19), confirmed_at).unwrap();
        assert!(watch.tick(at(20)));

        assert_eq!(watch.poll_dated(at(20), confirmed_at), Err(DeviceError::Outdated));
        assert_eq!(watch.votes(), 0);
    }

    #[test]
    fn a_confirmation_in_the_future_counts_as_made_now() {
        let mut watch = watch_with_disk();
        watch.poll_dated(at(5), Instant::FAR).unwrap();
        assert_eq!(watch.due(), at(25));

        let confirmed_at = at(6);
        watch.poll_dated(at(7), confirmed_at).unwrap();
        assert_eq!(watch.due(), at(26), "later polls are still accepted");
    }

    #[test]
    fn a_confirmation_from_before_the_last_poll_does_not_shorten_the_vote() {
        let mut watch = watch_with_disk();
        let confirmed_at = at(4);
        watch.poll(at(5), AVAILABLE).unwrap();

        assert_eq!(watch.poll_dated(at(6), confirmed_at), Err(DeviceError::Outdated));
        assert_eq!((watch.votes(), watch.due()), (VOTES, at(25)));
    }

    #[test]
    fn a_confirmation_from_before_a_withdrawal_does_not_restore_the_vote() {
        let mut watch = watch_with_disk();
        watch.poll(at(5), AVAILABLE).unwrap();
        let confirmed_at = at(7);
        watch.poll(at(8), UNAVAILABLE).unwrap();
        assert_eq!(watch.poll_dated(at(9), confirmed_at), Err(DeviceError::Outdated));

        // The withdrawal is remembered even if the device is removed and registered again.
        watch.unregister().unwrap();
        assert_eq!(watch.poll_dated(at(9), confirmed_at), Err(DeviceError::Missing));
        watch.register(b"disk".to_vec(), VOTES).unwrap();
        assert_eq!(watch.poll_dated(at(9), confirmed_at), Err(DeviceError::Outdated));
        assert_eq!(watch.votes(), 0);
    }

    #[test]
    fn a_new_period_can_shorten_the_present_vote_but_not_extend_it() {
        let mut watch = watch_with_disk();
        watch.poll(at(0), AVAILABLE).unwrap();

        watch.set_period(PERIOD * 2);
        assert_eq!(watch.due(), at(20));

        watch.set_period(PERIOD / 2);
        assert_eq!(watch.due(), at(10));
    }

    #[test]
    fn a_device_stays_alive_when_its_votes_or_its_name_change() {
        let mut watch = watch_with_disk();
        watch.poll(at(0), AVAILABLE).unwrap();

        watch.register(b"disk".to_vec(), 5).unwrap();
        assert_eq!((watch.votes(), watch.due()), (5, at(20)));

        watch.update(b"other".to_vec(), 3).unwrap();
        assert_eq!((watch.votes(), watch.due()), (3, at(20)));

        // The old name would now be a second device.
        assert_eq!(watch.register(b"disk".to_vec(), VOTES), Err(DeviceError::Exists));
    }

    #[test]
    fn requests_fail_while_no_device_is_registered() {
        let mut watch = DeviceWatch::new(PERIOD);
        assert_eq!(watch.unregister(), Err(DeviceError::Missing));
        assert_eq!(watch.poll(at(0), AVAILABLE), Err(DeviceError::Missing));
        assert_eq!(watch.update(b"disk".to_vec(), VOTES), Err(DeviceError::Missing));
    }

    #[test]
    fn a_name_that_is_empty_or_too_long_is_refused() {
        assert_eq!(watch_with_disk().update(Vec::new(), VOTES), Err(DeviceError::Name));

        let too_long = vec![b'x'; 256];
        assert_eq!(DeviceWatch::new(PERIOD).register(too_long, VOTES), Err(DeviceError::Name));
    }

    #[test]
    fn a_second_device_is_refused() {
        let mut watch = watch_with_disk();
        assert_eq!(watch.register(b"other".to_vec(), VOTES), Err(DeviceError::Exists));
    }

    #[test]
    fn a_device_can_be_unregistered_only_after_its_votes_have_ended() {
        let mut watch = watch_with_disk();
        watch.poll(at(0), AVAILABLE).unwrap();
        assert_eq!(watch.unregister(), Err(DeviceError::Alive));

        watch.poll(at(1), UNAVAILABLE).unwrap();
        assert_eq!(watch.unregister(), Ok(()));
        assert_eq!(watch.device(), None);
    }
}
