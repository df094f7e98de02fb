//! The limits and intervals of the message stream, each with its reason.
//!
//! Members send their messages in *units*, one per data frame. The coordinator gives each unit a
//! sequence number by sending an *order record*, and the records for consecutive units of one
//! sender form a *run*. Every member keeps the units and records until all have acknowledged them,
//! so that it can repair a loss at another member. What it keeps for a slow member is called the
//! *repair buffer*.

use core::time::Duration;

const MIB: usize = 1 << 20;

// Sending.

/// The size of the send queue. An empty queue also takes a single message that is larger (R-45m).
pub const QUEUE_BYTES_MAX: usize = 8 * MIB;

/// The size of the largest message. It bounds the memory that a receiver needs to reassemble the
/// message of one sender.
pub const MESSAGE_BYTES_MAX: usize = 16 * MIB;

/// What a queued message costs besides its payload, so that empty messages also fill the queue.
pub(crate) const MESSAGE_OVERHEAD: usize = 64;

/// The smallest capacity of a unit. A smaller setting is raised to this, so that each unit can
/// carry the header of a message and some of its content.
pub(crate) const ROOM_BYTES_MIN: usize = 64;

/// How long a partly filled unit waits for more messages, while the sender's previous unit has no
/// order record yet.
pub(crate) const PACKING_WAIT: Duration = Duration::from_millis(1);

/// The coordinator sends at most this many units of its own before it sends their order records.
pub(crate) const BURST_UNITS: usize = 32;

/// The most runs in one frame, however large a datagram may be.
pub(crate) const ORDER_RUNS_MAX: usize = 64;

// Flow control (R-55o).

/// The *window*: how much all senders together may have in flight. Under load an acknowledgement
/// takes up to 4 ms, so this allows 1 GB/s.
pub(crate) const WINDOW_BYTES: usize = 4 * MIB;

/// A sender may always have this many units in flight, even if its share of the window is smaller
/// than a datagram.
pub(crate) const WINDOW_UNITS_MIN: u64 = 2;

/// How much arrives on one link if all other members start to send at once. It determines the
/// smallest congestion window, and takes 52 ms at 10 Mbit/s.
pub(crate) const FIRST_BURST_BYTES: usize = 64 << 10;

/// A member that has sent within this time gets a share of the window.
pub(crate) const SENDER_ACTIVE_FOR: Duration = Duration::from_millis(100);

/// How often the active senders are counted.
pub(crate) const SENDER_COUNT_PERIOD: Duration = Duration::from_millis(10);

/// If a member makes no progress for this long, the senders stop waiting for it.
pub(crate) const SLOW_AFTER: Duration = Duration::from_millis(50);

/// If a member that was left behind like that turns out to be alive and asks for repairs, the
/// sender waits for it again, for this long.
pub(crate) const STRAGGLER_WAIT: Duration = Duration::from_millis(300);

/// A member that does make progress is still evicted if it falls behind by this many times
/// `Setup::lag_timeout` (R-56o).
pub(crate) const CATCH_UP_LAG_TIMEOUTS: u32 = 5;

/// A member delivers a backlog in slices of this many units. A backlog of small messages takes
/// seconds to deliver, and heartbeats must be served in between.
pub(crate) const FLUSH_UNITS_MAX: u64 = 512;

// Acknowledgements (R-54o), and the coordinator's *reports* of how far all members have
// acknowledged.

/// The longest delay of an acknowledgement or a report that nothing is waiting for. It is the value
/// that QUIC uses, and half of [`SLOW_AFTER`], so the delay does not make a member look stuck.
pub(crate) const ACK_DELAY_MAX: Duration = Duration::from_millis(25);

/// The time between two acknowledgements of a member under load, in a small view.
pub(crate) const ACK_INTERVAL_MIN: Duration = Duration::from_millis(2);

/// The average time between two acknowledgements at the coordinator. It has to handle at most
/// 20,000 a second, however large the view is.
pub(crate) const ACK_SPACING: Duration = Duration::from_micros(50);

/// The coordinator reports at once when this many more units have been acknowledged, so that no
/// sender runs out of window for lack of a report.
pub(crate) const FLOW_UPDATE_UNITS: u64 = 256;

/// At most this many members that are behind get a report by unicast too, in case multicast does
/// not reach them.
pub(crate) const REMINDERS_MAX: usize = 32;

// Memory, which is bounded whatever other members send.

/// What a stored unit costs besides its payload: its table entry, its allocation and its order
/// record.
pub(crate) const UNIT_OVERHEAD: usize = 128;

/// The largest unit. No datagram carries more.
pub(crate) const UNIT_BYTES_MAX: usize = 1 << 16;

/// The size of the repair buffer, which lasts for three seconds at 20 MB/s.
pub(crate) const REPAIR_BYTES_MAX: usize = 64 * MIB;

/// The number of runs at which the repair buffer is full too.
pub(crate) const REPAIR_RUNS_MAX: usize = 1 << 16;

/// The hard limit for stored units: a full repair buffer, and room for what is still in flight.
/// Beyond it, a member accepts only units that have an order record.
pub(crate) const STORE_BYTES_MAX: usize = REPAIR_BYTES_MAX + 32 * MIB;

/// The hard limit for stored runs: a full repair buffer, and room for what is still in flight. A
/// view change combines the runs of the members in one frame. At about four bytes each, that frame
/// has room for the runs of two members.
pub(crate) const STORE_RUNS_MAX: usize = 2 * REPAIR_RUNS_MAX;

/// How many runs are kept while an earlier order record is missing.
pub(crate) const RUNS_BEYOND_GAP_MAX: usize = 4096;

/// How many units are accepted from the first missing unit of a sender on. This bounds the table of
/// units, and is more than a window of full datagrams.
pub(crate) const RECEIVE_WINDOW: u64 = 1 << 14;

/// A claim that a sender is further ahead than this many units is ignored. Even a full repair
/// buffer holds fewer.
pub(crate) const UNITS_AHEAD_MAX: u64 = 1 << 20;

/// In a view change, a member reports which units it has. It lists at most this many ranges that
/// lie beyond a missing unit, and the rest counts as lost.
pub(crate) const RANGES_REPORTED_MAX: usize = 1 << 15;

// Requests for lost frames, and their responses (R-51o).

/// How many units may have been requested and not received yet. The responses must fit into the
/// socket's buffer.
pub(crate) const OUTSTANDING_MAX: u64 = 256;

/// Missing units are tracked and requested in groups of up to this many.
pub(crate) const GAP_UNITS_MAX: u64 = 32;

/// The most ranges of units in one request.
pub(crate) const REQUEST_RANGES_MAX: usize = 48;

/// The period for [`RESPONSE_UNITS_MAX`] and [`RESPONSE_FRAMES_MAX`].
pub(crate) const RESPONSE_PERIOD: Duration = Duration::from_millis(2);

/// The most units that one requester is sent per period. It is twice what a correct member has
/// outstanding.
pub(crate) const RESPONSE_UNITS_MAX: u64 = 2 * OUTSTANDING_MAX;

/// The most frames with order records that one requester is sent per period.
pub(crate) const RESPONSE_FRAMES_MAX: usize = 8;

/// After this many requests for the same unit within [`MULTICAST_REPAIR_PERIOD`], the unit is
/// multicast, because further members probably lack it too.
pub(crate) const MULTICAST_REPAIR_REQUESTS: u8 = 3;
pub(crate) const MULTICAST_REPAIR_PERIOD: Duration = Duration::from_millis(5);

/// The longest time between two requests for the same units during a view change. It is short,
/// because the whole cluster is waiting.
pub(crate) const RECOVERY_WAIT: Duration = Duration::from_millis(20);

// Detecting losses. The first four of these times are lengthened according to the measured
// round trip (see `Waits`).

/// Frames can overtake each other, especially on different paths, so a unit or record counts as
/// lost only after this time. It is short, because a false alarm costs only one request and one
/// duplicate.
pub(crate) const REORDER_WAIT: Duration = Duration::from_micros(200);

/// How long to wait for a response before another member is asked (R-51o).
pub(crate) const RESPONSE_WAIT: Duration = Duration::from_millis(3);

/// If a unit has no order record after this time, its sender resends it, and the other members
/// request the record. The wait doubles up to one heartbeat interval (R-52o).
pub(crate) const ORDER_WAIT: Duration = Duration::from_millis(2);

/// If a unit has no order record after this time, other members forward it to the coordinator. The
/// wait doubles up to one heartbeat interval.
pub(crate) const FORWARD_WAIT: Duration = Duration::from_millis(6);

/// For this long after a loss, the stream expects more losses, and uses its shortest waits.
pub(crate) const LOSS_MEMORY: Duration = Duration::from_secs(2);

/// The shortest time between two measurements of the round trip to a member under load, when queues
/// in the network change quickly.
pub(crate) const BUSY_PROBE_INTERVAL: Duration = Duration::from_millis(25);
