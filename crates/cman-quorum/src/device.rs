//! The quorum device of a node: it has votes while a program polls it.

use cman_types::Instant;
use core::{fmt, time::Duration};

/// Longest name of a device, in bytes.
pub const NAME_MAX: usize = 255;

/// Watches the one quorum device that a node may have.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct DeviceWatch {
    /// The longest pause between two polls.
    period: Duration,
    device: Option<Device>,
    /// The date of the newest poll.
    polled_at: Instant,
}

/// A registered quorum device.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Device {
    /// The name that its program gave.
    pub name: Vec<u8>,
    /// Votes that it adds while it is available.
    pub votes: u32,
    /// When its votes end without another poll; `None` while it is unavailable.
    expires_at: Option<Instant>,
}

impl Device {
    /// Whether the device is available.
    #[must_use]
    pub const fn is_alive(&self) -> bool {
        self.expires_at.is_some()
    }
}

/// Why a request about the quorum device fails.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum DeviceError {
    /// A device is registered already.
    Exists,
    /// Its name is longer than [`NAME_MAX`] bytes, or empty.
    Name,
    /// No device is registered.
    Missing,
    /// The device is still available.
    Alive,
    /// An option of the configuration excludes quorum devices.
    Excluded,
    /// The vote was confirmed before an earlier poll, or so long ago that it has ended.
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
    /// A watch without a device. A device must be polled at least once in `period`.
    #[must_use]
    pub const fn new(period: Duration) -> Self {
        Self { period, device: None, polled_at: Instant::ZERO }
    }

    /// Changes the longest pause between two polls. A shorter one also ends the present vote
    /// earlier, because other nodes wait only for that long from now on.
    pub fn set_period(&mut self, period: Duration) {
        self.period = period;
        if let Some(Device { expires_at: Some(at), .. }) = &mut self.device {
            *at = (self.polled_at + period * 2).min(*at);
        }
    }

    /// The registered device.
    #[must_use]
    pub const fn device(&self) -> Option<&Device> {
        self.device.as_ref()
    }

    /// Votes that the device adds now.
    #[must_use]
    pub fn votes(&self) -> u32 {
        self.device.as_ref().filter(|device| device.is_alive()).map_or(0, |device| device.votes)
    }

    /// When [`DeviceWatch::tick`] must be called at the latest.
    #[must_use]
    pub fn due(&self) -> Instant {
        self.device.as_ref().and_then(|device| device.expires_at).unwrap_or(Instant::FAR)
    }

    /// Registers a device. It is unavailable until the first poll. If a device with the same name
    /// is registered, its votes change.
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
        if !(1..=NAME_MAX).contains(&name.len()) {
            return Err(DeviceError::Name);
        }
        self.device = Some(Device { name, votes, expires_at: None });
        Ok(())
    }

    /// Changes the name and the votes of the device.
    ///
    /// # Errors
    /// No device is registered, or the name is empty or too long.
    pub fn update(&mut self, name: Vec<u8>, votes: u32) -> Result<(), DeviceError> {
        let device = self.device.as_mut().ok_or(DeviceError::Missing)?;
        if !(1..=NAME_MAX).contains(&name.len()) {
            return Err(DeviceError::Name);
        }
        (device.name, device.votes) = (name, votes);
        Ok(())
    }

    /// Removes the device.
    ///
    /// # Errors
    /// No device is registered, or it is still available.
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

    /// The program reports whether the device is available. Its votes last for two periods, because
    /// a program does not poll while it asks its server about other members.
    ///
    /// # Errors
    /// No device is registered.
    pub fn poll(&mut self, now: Instant, available: bool) -> Result<(), DeviceError> {
        let device = self.device.as_mut().ok_or(DeviceError::Missing)?;
        device.expires_at = available.then_some(now + self.period * 2);
        self.polled_at = now;
        Ok(())
    }

    /// The program reports a vote that was confirmed at an earlier time. It counts as a poll at
    /// that time, so a program that hangs before it reports does not prolong the vote.
    ///
    /// # Errors
    /// No device is registered, or the vote has ended already, or a newer poll is known. That poll
    /// may have withdrawn the vote, or given it to another ring.
    pub fn poll_dated(&mut self, now: Instant, confirmed_at: Instant) -> Result<(), DeviceError> {
        let date = confirmed_at.min(now);
        let is_outdated = date < self.polled_at || date + self.period * 2 <= now;
        if is_outdated && self.device.is_some() {
            return Err(DeviceError::Outdated);
        }
        self.poll(date, true)
    }

    /// Returns whether the device has just expired.
    pub fn tick(&mut self, now: Instant) -> bool {
        let Some(device) = &mut self.device else { return false };
        device.expires_at.take_if(|at| now >= *at).is_some()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const PERIOD: Duration = Duration::from_secs(10);

    fn at(seconds: u64) -> Instant {
        Instant::ZERO + Duration::from_secs(1000 + seconds)
    }

    fn watch() -> DeviceWatch {
        let mut watch = DeviceWatch::new(PERIOD);
        watch.register(b"disk".to_vec(), 2).unwrap();
        watch
    }

    ///
    #[test]
    fn a_device_votes_while_it_is_polled() {
        let mut watch = watch();
        assert_eq!((watch.votes(), watch.due()), (0, Instant::FAR));
        watch.poll(at(0), true).unwrap();
        watch.poll(at(9), true).unwrap();
        assert_eq!((watch.votes(), watch.due()), (2, at(29)));
        assert!(!watch.tick(at(28)));
        assert!(watch.tick(at(29)), "two periods after the last poll");
        assert_eq!((watch.votes(), watch.due()), (0, Instant::FAR));
        watch.poll(at(30), true).unwrap();
        assert_eq!((watch.votes(), watch.due()), (2, at(50)), "the device may return");
    }

    ///
    #[test]
    fn a_poll_just_in_time_keeps_the_device_available() {
        let mut watch = watch();
        for time in (0..100).step_by(10) {
            watch.poll(at(time), true).unwrap();
            assert!(!watch.tick(at(time)));
        }
        watch.poll(at(100), false).unwrap();
        assert_eq!(watch.votes(), 0, "unavailable at once");
    }

    ///
    #[test]
    fn a_dated_vote_ends_two_periods_after_its_date() {
        let mut watch = watch();
        watch.poll_dated(at(15), at(0)).unwrap();
        assert_eq!((watch.votes(), watch.due()), (2, at(20)));
        watch.poll_dated(at(19), at(0)).unwrap();
        assert!(watch.tick(at(20)), "a repetition does not prolong it");
        assert_eq!(watch.poll_dated(at(20), at(0)), Err(DeviceError::Outdated));
        assert_eq!(watch.votes(), 0);
    }

    ///
    #[test]
    fn a_date_in_the_future_counts_as_now() {
        let mut watch = watch();
        watch.poll_dated(at(5), Instant::FAR).unwrap();
        assert_eq!(watch.due(), at(25));
        watch.poll_dated(at(7), at(6)).unwrap();
        assert_eq!(watch.due(), at(26), "it does not outdate later polls");
    }

    ///
    #[test]
    fn an_older_date_neither_shortens_nor_revives_a_vote() {
        let mut watch = watch();
        watch.poll(at(5), true).unwrap();
        assert_eq!(watch.poll_dated(at(6), at(4)), Err(DeviceError::Outdated));
        assert_eq!((watch.votes(), watch.due()), (2, at(25)));
        watch.poll(at(8), false).unwrap();
        assert_eq!(watch.poll_dated(at(9), at(7)), Err(DeviceError::Outdated));
        watch.unregister().unwrap();
        assert_eq!(watch.poll_dated(at(9), at(7)), Err(DeviceError::Missing));
        watch.register(b"disk".to_vec(), 2).unwrap();
        assert_eq!(watch.poll_dated(at(9), at(7)), Err(DeviceError::Outdated));
        assert_eq!(watch.votes(), 0);
    }

    ///
    #[test]
    fn a_new_period_only_shortens_the_present_vote() {
        let mut watch = watch();
        watch.poll(at(0), true).unwrap();
        watch.set_period(PERIOD * 2);
        assert_eq!(watch.due(), at(20));
        watch.set_period(PERIOD / 2);
        assert_eq!(watch.due(), at(10));
    }

    ///
    #[test]
    fn a_registered_device_changes_its_votes() {
        let mut watch = watch();
        watch.poll(at(0), true).unwrap();
        watch.register(b"disk".to_vec(), 5).unwrap();
        assert_eq!((watch.votes(), watch.due()), (5, at(20)), "it is still available");
        watch.update(b"other".to_vec(), 3).unwrap();
        assert_eq!((watch.votes(), watch.due()), (3, at(20)));
        assert_eq!(watch.register(b"disk".to_vec(), 1), Err(DeviceError::Exists));
        assert_eq!(watch.update(Vec::new(), 1), Err(DeviceError::Name));
    }

    ///
    #[test]
    fn invalid_requests_fail() {
        let mut none = DeviceWatch::new(PERIOD);
        assert_eq!(none.unregister(), Err(DeviceError::Missing));
        assert_eq!(none.poll(at(0), true), Err(DeviceError::Missing));
        assert_eq!(none.update(b"disk".to_vec(), 1), Err(DeviceError::Missing));
        assert_eq!(none.register(vec![b'x'; 256], 1), Err(DeviceError::Name));
        let mut watch = watch();
        assert_eq!(watch.register(b"other".to_vec(), 1), Err(DeviceError::Exists));
        watch.poll(at(0), true).unwrap();
        assert_eq!(watch.unregister(), Err(DeviceError::Alive));
        watch.poll(at(1), false).unwrap();
        assert_eq!(watch.unregister(), Ok(()));
        assert_eq!(watch.device(), None);
    }
}
