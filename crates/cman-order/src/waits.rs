//! Decides how long a member waits for a frame before it considers the frame lost.
//!
//! Members send their messages in *units*, one per frame, and the coordinator answers each unit
//! with an *order record*, which gives it its place in the total order. A wait that suits a LAN
//! would repeat every frame over a WAN, so two things are added to the fixed waits of
//! `stream_limits`:
//!
//! - A *timeout* that follows from the measured round trip to the member that has to answer. Round
//!   trips are measured with probes, because an acknowledgement does not tell how long it was held
//!   back.
//! - Some *slack* before the first repetition, unless something was lost recently. On a clean
//!   network, a timer of 2 ms for every message would cost more than the message itself.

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

/// A measurement shows the current state of the network's queues for this long.
const FRESH_FOR: Duration = BUSY_PROBE_INTERVAL.saturating_mul(8);

/// While probes confirm the round trip, the wait for requested units doubles only once in this many
/// requests.
const CONFIRMED_TRIES_PER_DOUBLING: u32 = 4;

/// The round trips that this member has measured, and the waits that follow from them.
///
/// A method that returns a wait is named after what is awaited or delayed. For example, `order`
/// returns the wait for an order record, and `forward` the wait before forwarding.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) struct Waits {
    setup: Setup,
    measurements: BTreeMap<u16, Measurement>,
    /// The members whose probes have not been sent yet.
    to_probe: Vec<u16>,
    /// The longest timeout of any measured member.
    longest_timeout: Duration,
    /// The round trip to the most distant member, without queueing.
    longest_base_round_trip: Duration,
    /// Until this time, a loss counts as recent.
    lossy_until: Instant,
    /// The member that [`Self::measure_next`] has probed last.
    last_in_rotation: u16,
}

#[derive(Clone, PartialEq, Eq, Hash, Debug)]
struct Measurement {
    /// When the last probe was sent.
    probed_at: Instant,
    /// Only replies to probes from this time on count. Others are duplicates, or were overtaken.
    awaited_from: Instant,
    round_trip: Option<RoundTrip>,
}

/// A probe carries the time at which it was sent, and its reply returns that. The bits are
/// inverted, because the probes that test network paths use the same frame, and count upwards from
/// zero.
const fn nonce(probed_at: Instant) -> u64 {
    !probed_at.as_nanos()
}

/// The usual estimate from average and variation, but at most about twice the latest sample.
///
/// When a member stalls, the others notice a loss and probe it, so they get one very long sample. A
/// quiet stream has so few samples that the average would stay high for minutes. With this limit,
/// one good sample ends the effect.
fn timeout_of(round_trip: RoundTrip) -> Duration {
    round_trip.timeout().min(round_trip.latest * 2 + Duration::from_millis(1))
}

impl Waits {
    pub(crate) const fn new(setup: Setup) -> Self {
        Self {
            setup,
            measurements: BTreeMap::new(),
            to_probe: Vec::new(),
            longest_timeout: Duration::ZERO,
            longest_base_round_trip: Duration::ZERO,
            lossy_until: Instant::ZERO,
            last_in_rotation: setup.me,
        }
    }

    /// Probes a member with which the stream is exchanging frames, unless it was probed recently.
    pub(crate) fn measure(&mut self, now: Instant, member: u16) {
        self.probe(now, member, self.setup.probe_interval());
    }

    /// Like [`Self::measure`], but more often. Under load, a queue in the network can build up or
    /// drain within milliseconds.
    pub(crate) fn measure_busy(&mut self, now: Instant, member: u16) {
        self.probe(now, member, BUSY_PROBE_INTERVAL);
    }

    /// Probes the other members in turn, one with each call.
    pub(crate) fn measure_next(&mut self, now: Instant) {
        let members = u16::try_from(self.setup.members).unwrap_or(u16::MAX);
        let mut rotation = (self.last_in_rotation + 1..members).chain(0..members);
        if let Some(member) = rotation.find(|member| *member != self.setup.me) {
            self.last_in_rotation = member;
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

    /// Returns the next member to probe, and the nonce for the probe.
    pub(crate) fn poll_probe(&mut self) -> Option<(u16, u64)> {
        let member = self.to_probe.pop()?;
        Some((member, nonce(self.measurements.get(&member)?.probed_at)))
    }

    /// Takes a sample from the first reply to a probe. Several probes may be on their way.
    pub(crate) fn on_probe_reply(&mut self, now: Instant, from: u16, echoed_nonce: u64) {
        let Some(member) = self.measurements.get_mut(&from) else { return };
        // The bounds are swapped, because later times have lower nonces.
        let awaited_nonces = nonce(member.probed_at)..=nonce(member.awaited_from);
        if !awaited_nonces.contains(&echoed_nonce) {
            return;
        }

        let probed_at = Instant::ZERO + Duration::from_nanos(!echoed_nonce);
        member.round_trip = Some(RoundTrip::with_sample(member.round_trip, now - probed_at));
        member.awaited_from = probed_at + Duration::from_nanos(1);

        self.longest_timeout = Duration::ZERO;
        self.longest_base_round_trip = Duration::ZERO;
        for round_trip in self.measurements.values().filter_map(|member| member.round_trip) {
            self.longest_timeout = self.longest_timeout.max(timeout_of(round_trip));
            self.longest_base_round_trip = self.longest_base_round_trip.max(round_trip.least);
        }
    }

    /// Notes that this member or another one had to request or resend something.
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
        // `awaited_from` is just after the sending of the probe that was answered last.
        let answered_at = measurement.awaited_from + round_trip.latest;
        if now - answered_at <= FRESH_FOR { Some(round_trip) } else { None }
    }

    /// How long datagrams currently wait in queues on the path to a member, if that is known
    /// . Up to a quarter more than the shortest round trip counts as jitter, and not as
    /// queueing.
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

    /// The timeout for a member. One that has not been measured is assumed to be as distant as the
    /// coordinator.
    fn timeout(&self, member: u16) -> Duration {
        let round_trip_to = |member| self.measurements.get(&member)?.round_trip;
        let round_trip = round_trip_to(member).or_else(|| round_trip_to(self.setup.coordinator));
        round_trip.map_or(Duration::ZERO, timeout_of)
    }

    /// Caps a wait at one heartbeat interval. Before an eviction, the coordinator gives a member
    /// three such intervals to catch up, so lost frames must be repeated within one.
    fn capped(&self, wait: Duration) -> Duration {
        wait.min(self.setup.heartbeat_interval)
    }

    /// The schedule for a loss that no later frame reveals, so that only a timer can detect it.
    fn with_slack(&self, now: Instant, wait: Duration) -> Schedule {
        let slack = if self.is_lossy(now) { Duration::ZERO } else { self.setup.ack_delay_max() };
        Schedule { first: self.capped(wait + slack), step: self.capped(wait) }
    }

    /// How long to wait when a later frame reveals a gap (R-51o). The missing frame may only have
    /// been overtaken, and a longer path has more jitter, so an eighth of the timeout is added.
    pub(crate) fn reorder(&self) -> Duration {
        REORDER_WAIT + self.capped(self.timeout(self.setup.coordinator)) / 8
    }

    /// How long to wait for a unit that another frame has mentioned (R-51o). Without multicast, the
    /// sender sends one copy per member, and this member's copy may still be in the sender's queue.
    pub(crate) fn mentioned_unit(&self, sender: u16) -> Duration {
        let round_trip = self.measurements.get(&sender).and_then(|sender| sender.round_trip);
        let queueing =
            round_trip.map(|measured| timeout_of(measured).saturating_sub(measured.least));
        self.reorder() + self.capped(queueing.unwrap_or_default())
    }

    /// How long to wait for the units that `member` is asked for, after `tries` earlier requests
    /// (R-51o). The wait doubles, up to `doubling_limit`, in case the round trip has grown. If a
    /// recent probe shows that it has not, the silence means loss, and the wait grows more slowly.
    pub(crate) fn units(
        &self,
        now: Instant,
        member: u16,
        tries: u32,
        doubling_limit: Duration,
    ) -> Duration {
        let is_confirmed = self.fresh_round_trip(now, member).is_some();
        let doublings = if is_confirmed { tries / CONFIRMED_TRIES_PER_DOUBLING } else { tries };
        wait_after(self.response(member), doubling_limit, doublings)
    }

    /// How long to wait for the response to a first request (R-51o).
    pub(crate) fn response(&self, member: u16) -> Duration {
        self.capped(RESPONSE_WAIT + self.timeout(member))
    }

    /// How long to wait for the order record of a unit (R-52o). Wherever the sender is, the detour
    /// through the coordinator takes at most one round trip between this member and the
    /// coordinator.
    pub(crate) fn order(&self, now: Instant) -> Schedule {
        self.with_slack(now, ORDER_WAIT + self.timeout(self.setup.coordinator))
    }

    /// How long to wait before forwarding another member's unit to the coordinator. It is
    /// three times the wait for a record, so that the sender can try for itself first.
    pub(crate) fn forward(&self, now: Instant) -> Schedule {
        self.with_slack(now, FORWARD_WAIT + self.timeout(self.setup.coordinator) * 3)
    }

    /// How long the coordinator waits for the acknowledgements of all members.
    pub(crate) fn acknowledgements(&self, now: Instant) -> Schedule {
        self.with_slack(now, ORDER_WAIT + self.longest_timeout)
    }

    /// How long to wait for the coordinator's report that all members have what this one has
    /// acknowledged (R-54o). `is_needed` tells whether a message or a sender is waiting for that
    /// report.
    pub(crate) fn stability(&self, is_needed: bool) -> Schedule {
        // The report comes after two delays: the last member delays its acknowledgement, and the
        // coordinator delays the report. Each takes one `ack_interval`, and up to `ack_delay_max`
        // if nothing is waiting for the report.
        let shortest = self.setup.ack_interval() * 2;
        let slack = if is_needed { Duration::ZERO } else { self.setup.ack_delay_max() * 2 };
        let wait = self.capped(shortest + self.timeout(self.setup.coordinator) + slack);
        // The cap may be below `shortest`, but the report cannot be expected any sooner.
        Schedule::doubling(wait.max(shortest))
    }

    /// How long the coordinator waits for a member's progress, before it lets the senders go on
    /// without that member (R-55o).
    pub(crate) fn progress(&self) -> Duration {
        SLOW_AFTER + self.capped(self.longest_base_round_trip)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::stream::tests::setup;

    const MS: Duration = Duration::from_millis(1);

    /// The waits of member 1, after one sample for each (member, round trip). Member 0 is the
    /// coordinator. After a single sample, the timeout is 1.5 times the round trip.
    fn measured(round_trips_ms: &[(u16, u32)]) -> Waits {
        let mut waits = Waits::new(setup(1, 4));
        for &(member, ms) in round_trips_ms {
            waits.measure(Instant::ZERO, member);
            let (probed, nonce) = waits.poll_probe().unwrap();
            waits.on_probe_reply(Instant::ZERO + MS * ms, probed, nonce);
        }
        waits
    }

    /// The timeouts are 12 ms for member 0 and 120 ms for member 2. Member 3 has not been measured.
    /// The fixed waits are 3 ms for a response, 2 ms for a record or an acknowledgement, and 50 ms
    /// for progress.
    #[test]
    fn each_wait_follows_the_member_that_has_to_answer() {
        let waits = measured(&[(0, 8), (2, 80)]);
        let responses = [0, 2, 3].map(|member| waits.response(member));
        assert_eq!(responses, [15 * MS, 123 * MS, 15 * MS]);
        assert_eq!(waits.order(Instant::ZERO).step, 14 * MS);
        assert_eq!(waits.acknowledgements(Instant::ZERO).step, 122 * MS);
        assert_eq!(waits.progress(), 130 * MS);

        // No wait is longer than the heartbeat interval.
        assert_eq!(measured(&[(0, 900)]).order(Instant::ZERO).first, 167 * MS);
    }

    /// The probe interval is 1 s. The two late replies both repeat the reply to the first probe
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

    /// After a sample of 1 ms, the timeout is at most 3 ms, whatever came before.
    #[test]
    fn one_good_sample_ends_the_effect_of_a_stall() {
        let mut waits = measured(&[(0, 400)]);
        let probed_at = Instant::ZERO + 1000 * MS;
        waits.measure(probed_at, 0);
        waits.on_probe_reply(probed_at + MS, 0, nonce(probed_at));
        assert_eq!(waits.response(0), RESPONSE_WAIT + 3 * MS);
        assert_eq!(waits.acknowledgements(probed_at).step, ORDER_WAIT + 3 * MS);
    }

    /// Without a recent loss, the first wait has 25 ms of slack.
    #[test]
    fn the_first_wait_is_short_only_after_a_loss() {
        let mut waits = measured(&[]);
        let lost_at = Instant::ZERO;
        let later = lost_at + LOSS_MEMORY;
        assert_eq!(waits.order(lost_at), Schedule { first: 27 * MS, step: 2 * MS });

        waits.on_loss(lost_at);
        assert_eq!(waits.order(later.before(MS)), Schedule::doubling(2 * MS));
        assert_eq!(waits.order(later).first, 27 * MS);
    }
}
