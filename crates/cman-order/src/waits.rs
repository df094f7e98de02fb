//! How long the stream waits for what others have to send: by the measured round trips, and
//! by whether it has lost anything lately.

use crate::{
    backoff::{Schedule, wait_after},
    setup::Setup,
    stream_limits::{
        BUSY_PROBE_INTERVAL, FORWARD_WAIT, LOSS_MEMORY, ORDER_WAIT, REORDER_WAIT, RESPONSE_WAIT,
        SLOW_AFTER,
    },
};
use cman_types::{Instant, RoundTrip};
use core::time::Duration;
use std::collections::BTreeMap;

/// The measurements of one member, and the waits that follow from them.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) struct Waits {
    setup: Setup,
    measurements: BTreeMap<u16, Measurement>,
    /// The members whose probes have not been sent yet.
    to_probe: Vec<u16>,
    /// The longest timeout of all measured members, and the longest of their least round trips.
    farthest: (Duration, Duration),
    lossy_until: Instant,
    /// The member that [`Self::measure_next`] has probed last.
    turn: u16,
}

#[derive(Clone, PartialEq, Eq, Hash, Debug)]
struct Measurement {
    probed_at: Instant,
    /// Replies to probes from before this time are duplicates, or have been overtaken.
    awaited_from: Instant,
    round_trip: Option<RoundTrip>,
}

/// The probes of paths count upwards from zero, so they never have this number.
const fn nonce(probed_at: Instant) -> u64 {
    !probed_at.as_nanos()
}

/// A stall of the member causes a probe, and the average would remember that sample for minutes on
/// a quiet stream. So one good sample ends its effect.
fn timeout_of(round_trip: RoundTrip) -> Duration {
    round_trip.timeout().min(round_trip.latest * 2 + Duration::from_millis(1))
}

impl Waits {
    pub(crate) const fn new(setup: Setup) -> Self {
        Self {
            setup,
            measurements: BTreeMap::new(),
            to_probe: Vec::new(),
            farthest: (Duration::ZERO, Duration::ZERO),
            lossy_until: Instant::ZERO,
            turn: setup.me,
        }
    }

    /// The stream has to do with this member, so it probes the member unless it has done so lately.
    pub(crate) fn measure(&mut self, now: Instant, member: u16) {
        self.probe(now, member, self.setup.probe_interval());
    }

    /// The same under load, when a queue can build up or drain within milliseconds.
    pub(crate) fn measure_busy(&mut self, now: Instant, member: u16) {
        self.probe(now, member, BUSY_PROBE_INTERVAL);
    }

    /// Probes the other members in turn, one with each call.
    pub(crate) fn measure_next(&mut self, now: Instant) {
        let members = u16::try_from(self.setup.members).unwrap_or(u16::MAX);
        let mut in_turn = (self.turn + 1..members).chain(0..members);
        if let Some(member) = in_turn.find(|member| *member != self.setup.me) {
            self.turn = member;
            self.measure_busy(now, member);
        }
    }

    fn probe(&mut self, now: Instant, member: u16, interval: Duration) {
        let probed = match self.measurements.get(&member) {
            Some(last) if now - last.probed_at < interval => return,
            Some(last) => Measurement { probed_at: now, ..*last },
            None => Measurement { probed_at: now, awaited_from: now, round_trip: None },
        };
        self.measurements.insert(member, probed);
        if !self.to_probe.contains(&member) {
            self.to_probe.push(member);
        }
    }

    /// A member to probe, and the number for its reply.
    pub(crate) fn poll_probe(&mut self) -> Option<(u16, u64)> {
        let member = self.to_probe.pop()?;
        Some((member, nonce(self.measurements.get(&member)?.probed_at)))
    }

    /// Takes a sample from the first reply to a probe. Several probes may be on their way.
    pub(crate) fn on_probe_reply(&mut self, now: Instant, from: u16, number: u64) {
        let Some(member) = self.measurements.get_mut(&from) else { return };
        if !(nonce(member.probed_at)..=nonce(member.awaited_from)).contains(&number) {
            return;
        }
        let probed_at = Instant::ZERO + Duration::from_nanos(!number);
        member.round_trip = Some(RoundTrip::with_sample(member.round_trip, now - probed_at));
        member.awaited_from = probed_at + Duration::from_nanos(1);
        let all = self.measurements.values().filter_map(|it| it.round_trip);
        self.farthest = all.fold(Default::default(), |(timeout, least), it| {
            (timeout_of(it).max(timeout), it.least.max(least))
        });
    }

    /// This member or another one had to request or resend something.
    pub(crate) fn on_loss(&mut self, now: Instant) {
        self.lossy_until = now + LOSS_MEMORY;
    }

    pub(crate) fn is_lossy(&self, now: Instant) -> bool {
        now < self.lossy_until
    }

    /// The round trip to a member, if the last sample is recent enough to show the present queues.
    fn fresh_round_trip(&self, now: Instant, member: u16) -> Option<RoundTrip> {
        let measurement = self.measurements.get(&member)?;
        let round_trip = measurement.round_trip?;
        let age = now - (measurement.awaited_from + round_trip.latest);
        (age <= BUSY_PROBE_INTERVAL * 8).then_some(round_trip)
    }

    /// How long datagrams wait in queues on the path to a member, if that is known. The jitter of a
    /// long path does not count. R-263.
    pub(crate) fn queueing(&self, now: Instant, member: u16) -> Option<Duration> {
        let RoundTrip { latest, least, .. } = self.fresh_round_trip(now, member)?;
        Some(latest.saturating_sub(least + least / 4))
    }

    /// The average queueing delay of each measured member.
    pub(crate) fn average_queueing(&self) -> impl Iterator<Item = (u16, Duration)> {
        self.measurements.iter().filter_map(|(&member, measurement)| {
            let RoundTrip { smoothed, least, .. } = measurement.round_trip?;
            Some((member, smoothed.saturating_sub(least)))
        })
    }

    /// A member that is not measured yet is assumed to be as far as the coordinator.
    fn timeout(&self, member: u16) -> Duration {
        let of = |member| self.measurements.get(&member)?.round_trip;
        let round_trip = of(member).or_else(|| of(self.setup.coordinator));
        round_trip.map_or(Duration::ZERO, timeout_of)
    }

    /// Other rules rely on a repetition within each heartbeat interval.
    fn limited(&self, wait: Duration) -> Duration {
        wait.min(self.setup.heartbeat_interval)
    }

    /// For a loss that only the time shows.
    fn silence(&self, now: Instant, wait: Duration) -> Schedule {
        let slack = if self.is_lossy(now) { Duration::ZERO } else { self.setup.ack_delay_max() };
        Schedule { first: self.limited(wait + slack), step: self.limited(wait) }
    }

    /// Until a frame that was overtaken counts as lost. R-51o.
    pub(crate) fn reorder(&self) -> Duration {
        REORDER_WAIT + self.limited(self.timeout(self.setup.coordinator)) / 8
    }

    /// Until a unit that another member has mentioned counts as lost. With unicast, the copy for
    /// this node may still be in the queue of the sender's link. R-51o.
    pub(crate) fn mentioned_unit(&self, sender: u16) -> Duration {
        let round_trip = self.measurements.get(&sender).and_then(|sender| sender.round_trip);
        let queueing =
            round_trip.map(|measured| timeout_of(measured).saturating_sub(measured.least));
        self.reorder() + self.limited(queueing.unwrap_or_default())
    }

    /// For the units that a member was asked for after `tries` earlier requests. The wait doubles
    /// in case the round trip has grown, so it can grow slowly while probes confirm it. R-51o.
    pub(crate) fn units(
        &self,
        now: Instant,
        member: u16,
        tries: u32,
        longest: Duration,
    ) -> Duration {
        let is_confirmed = self.fresh_round_trip(now, member).is_some();
        wait_after(self.response(member), longest, if is_confirmed { tries / 4 } else { tries })
    }

    /// For the response of a member. R-51o.
    pub(crate) fn response(&self, member: u16) -> Duration {
        self.limited(RESPONSE_WAIT + self.timeout(member))
    }

    /// For the order record of a unit. The record takes at most one round trip to the coordinator
    /// longer than the unit, wherever the sender is. R-52o.
    pub(crate) fn order(&self, now: Instant) -> Schedule {
        self.silence(now, ORDER_WAIT + self.timeout(self.setup.coordinator))
    }

    /// Before a unit of another member is forwarded. R-166.
    pub(crate) fn forward(&self, now: Instant) -> Schedule {
        self.silence(now, FORWARD_WAIT + self.timeout(self.setup.coordinator) * 3)
    }

    /// At the coordinator: for the acknowledgements of all members. R-164.
    pub(crate) fn acknowledgements(&self, now: Instant) -> Schedule {
        self.silence(now, ORDER_WAIT + self.farthest.0)
    }

    /// For the report that acknowledged units are stable. Unless it `is_needed`, the other members
    /// and the coordinator may each delay it. R-54o.
    pub(crate) fn stability(&self, is_needed: bool) -> Schedule {
        let slack = if is_needed { Duration::ZERO } else { self.setup.ack_delay_max() * 2 };
        let least = self.setup.ack_interval() * 2;
        let wait = self.limited(least + self.timeout(self.setup.coordinator) + slack).max(least);
        Schedule::doubling(wait)
    }

    /// At the coordinator: for the progress of a member that keeps up. R-55o.
    pub(crate) fn progress(&self) -> Duration {
        SLOW_AFTER + self.limited(self.farthest.1)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::stream::tests::setup;

    const MS: Duration = Duration::from_millis(1);

    /// Member 1, which has measured these members.
    fn measured(round_trips_ms: &[(u16, u32)]) -> Waits {
        let mut waits = Waits::new(setup(1, 4));
        for &(member, ms) in round_trips_ms {
            waits.measure(Instant::ZERO, member);
            let (probed, nonce) = waits.poll_probe().unwrap();
            waits.on_probe_reply(Instant::ZERO + MS * ms, probed, nonce);
        }
        waits
    }

    ///
    #[test]
    fn each_wait_follows_the_member_that_has_to_answer() {
        let waits = measured(&[(0, 8), (2, 80)]);
        let responses = [0, 2, 3].map(|member| waits.response(member));
        assert_eq!(responses, [15 * MS, 123 * MS, 15 * MS]);
        assert_eq!(waits.order(Instant::ZERO).step, 14 * MS);
        assert_eq!(waits.acknowledgements(Instant::ZERO).step, 122 * MS);
        assert_eq!(waits.progress(), 130 * MS);
        assert_eq!(measured(&[(0, 900)]).order(Instant::ZERO).first, 167 * MS);
    }

    ///
    #[test]
    fn a_member_is_probed_rarely_and_only_its_first_reply_counts() {
        let mut waits = measured(&[(0, 8)]);
        waits.on_probe_reply(Instant::ZERO + 50 * MS, 0, nonce(Instant::ZERO));
        waits.measure(Instant::ZERO + 999 * MS, 0);
        assert_eq!(waits.poll_probe(), None);
        waits.measure(Instant::ZERO + 1000 * MS, 0);
        assert!(waits.poll_probe().is_some());
        waits.on_probe_reply(Instant::ZERO + 1050 * MS, 0, nonce(Instant::ZERO));
        assert_eq!(waits.response(0), 15 * MS);
    }

    ///
    #[test]
    fn one_good_sample_ends_the_effect_of_a_stall() {
        let mut waits = measured(&[(0, 400)]);
        let probed_at = Instant::ZERO + 1000 * MS;
        waits.measure(probed_at, 0);
        waits.on_probe_reply(probed_at + MS, 0, nonce(probed_at));
        assert_eq!(waits.response(0), RESPONSE_WAIT + 3 * MS);
        assert_eq!(waits.acknowledgements(probed_at).step, ORDER_WAIT + 3 * MS);
    }

    ///
    #[test]
    fn the_first_wait_is_short_only_after_a_loss() {
        let mut waits = measured(&[]);
        let (lost_at, later) = (Instant::ZERO, Instant::ZERO + LOSS_MEMORY);
        assert_eq!(waits.order(lost_at), Schedule { first: 27 * MS, step: 2 * MS });
        waits.on_loss(lost_at);
        assert_eq!(waits.order(later.before(MS)), Schedule::doubling(2 * MS));
        assert_eq!(waits.order(later).first, 27 * MS);
    }
}
