//! Limits and times of the message stream, each with its reason.

use core::time::Duration;

/// Most bytes of messages in the send queue. A single message of any legal size fits an empty
/// queue. R-45m.
pub const QUEUE_BYTES_MAX: usize = 8 * MIB;

/// Largest message, in bytes. It bounds the memory that reassembly takes for one sender.
pub const MESSAGE_BYTES_MAX: usize = 16 * MIB;

/// Bytes that a queued message costs besides its payload, so that empty messages are not free.
pub(crate) const MESSAGE_OVERHEAD: usize = 64;

/// Bytes that a stored unit costs besides its payload: its table entry, its allocation and its
/// order record.
pub(crate) const UNIT_OVERHEAD: usize = 128;

/// Bytes that all senders together may have in flight: 1 GB/s at the 4 ms that an acknowledgement
/// takes at most under load. R-55o.
pub(crate) const WINDOW_BYTES: usize = 4 * MIB;

/// What the smallest windows put on one link together: 52 ms at 10 Mbit/s. R-263.
pub(crate) const FIRST_BURST_BYTES: usize = 64 << 10;

/// Units by which a member advances in one flush. A backlog of small messages takes seconds to
/// deliver, and heartbeats must be served in between. R-265.
pub(crate) const FLUSH_UNITS_MAX: u64 = 512;

/// A member that makes progress has this many lag timeouts to get what was ordered. R-56o.
pub(crate) const CATCH_UP_LAG_TIMEOUTS: u32 = 5;

/// Least time between two probes of a member while the queues on its path may be changing. R-171.
pub(crate) const BUSY_PROBE_INTERVAL: Duration = Duration::from_millis(25);

/// Units that a sender may always have in flight, so that a share of the window smaller than one
/// datagram blocks no sender. R-55o.
pub(crate) const WINDOW_UNITS_MIN: u64 = 2;

/// Bytes kept for a slow member: three seconds at 20 MB/s.
pub(crate) const REPAIR_BYTES_MAX: usize = 64 * MIB;

/// Runs of order records kept for a slow member.
pub(crate) const REPAIR_RUNS_MAX: usize = 1 << 16;

/// Bytes of units that a member stores: a full repair buffer and full windows. Beyond this limit
/// the store accepts only units that have an order record, and the coordinator orders no new ones.
pub(crate) const STORE_BYTES_MAX: usize = REPAIR_BYTES_MAX + 32 * MIB;

/// Runs of order records that a member stores, whatever it receives: a full repair buffer and the
/// contents of the windows. At about four bytes a run, the records of two members fit the plan of a
/// view change. R-167.
pub(crate) const STORE_RUNS_MAX: usize = 2 * REPAIR_RUNS_MAX;

/// Ranges of units behind gaps that a member reports in a view change. Units beyond this limit
/// count as lost.
pub(crate) const RANGES_REPORTED_MAX: usize = 1 << 15;

/// Runs of order records stored behind a gap in the sequence.
pub(crate) const RUNS_BEYOND_GAP_MAX: usize = 4096;

/// Units accepted beyond the first missing unit of a sender. This bounds the table of units, and
/// exceeds a window of full datagrams.
pub(crate) const RECEIVE_WINDOW: u64 = 1 << 14;

/// Largest payload of a unit, in bytes. No datagram carries more.
pub(crate) const UNIT_BYTES_MAX: usize = 1 << 16;

/// Least room for payload in a unit, in bytes. If the caller gives less, this is used, so that each
/// unit carries the head of a fragment and some content.
pub(crate) const ROOM_BYTES_MIN: usize = 64;

/// How many units beyond the received ones a peer may announce for a sender: more than a full
/// repair buffer holds.
pub(crate) const UNITS_AHEAD_MAX: u64 = 1 << 20;

/// Units requested and not yet received. This bounds the load that responses put on the socket
/// buffer.
pub(crate) const OUTSTANDING_MAX: u64 = 256;

/// Missing units that are tracked and requested together.
pub(crate) const GAP_UNITS_MAX: u64 = 32;

/// Ranges of units in one repair request.
pub(crate) const REQUEST_RANGES_MAX: usize = 48;

/// Units sent to one requester within [`RESPONSE_PERIOD`]: twice what a correct member has
/// outstanding.
pub(crate) const RESPONSE_UNITS_MAX: u64 = 2 * OUTSTANDING_MAX;

/// Frames with order records sent to one requester within [`RESPONSE_PERIOD`].
pub(crate) const RESPONSE_FRAMES_MAX: usize = 8;

/// The period for [`RESPONSE_UNITS_MAX`] and [`RESPONSE_FRAMES_MAX`].
pub(crate) const RESPONSE_PERIOD: Duration = Duration::from_millis(2);

/// After this many requests for the same unit within [`MULTICAST_REPAIR_PERIOD`], the response goes
/// to all members. R-51o.
pub(crate) const MULTICAST_REPAIR_REQUESTS: u8 = 3;

/// The period for [`MULTICAST_REPAIR_REQUESTS`].
pub(crate) const MULTICAST_REPAIR_PERIOD: Duration = Duration::from_millis(5);

// `Waits` adds the measured round trip to the following times.

/// Frames may overtake each other, especially on different paths: an order record may arrive before
/// its unit. A unit or record counts as lost only after this time. A false alarm costs one request
/// and one duplicate; a longer wait would cost more than the response takes.
pub(crate) const REORDER_WAIT: Duration = Duration::from_micros(200);

/// Time for a response before another member is asked. R-51o.
pub(crate) const RESPONSE_WAIT: Duration = Duration::from_millis(3);

/// Longest time between two requests for the same units while a view ends. R-26.
pub(crate) const RECOVERY_WAIT: Duration = Duration::from_millis(20);

/// How long a partly filled unit waits for the order record of its sender's previous unit.
pub(crate) const PACKING_WAIT: Duration = Duration::from_millis(1);

/// Time without an order record after which the sender resends a unit, and other members request
/// the record. The time doubles up to one heartbeat interval. R-52o.
pub(crate) const ORDER_WAIT: Duration = Duration::from_millis(2);

/// Time without an order record after which other members forward a unit to the coordinator. The
/// time doubles up to one heartbeat interval. R-166.
pub(crate) const FORWARD_WAIT: Duration = Duration::from_millis(6);

/// The longest delay of an acknowledgement or a report that nothing waits for: that of QUIC, and
/// half of [`SLOW_AFTER`]. R-54o.
pub(crate) const ACK_DELAY_MAX: Duration = Duration::from_millis(25);

/// For this time after a loss, the stream expects the next one. R-173.
pub(crate) const LOSS_MEMORY: Duration = Duration::from_secs(2);

/// Least time between two acknowledgements of a member while none is urgent. R-54o.
pub(crate) const ACK_INTERVAL_MIN: Duration = Duration::from_millis(2);

/// Time between two acknowledgements that arrive at the coordinator: at most 20,000 a second from
/// all members together.
pub(crate) const ACK_SPACING: Duration = Duration::from_micros(50);

/// Members that receive one announcement by unicast as well, because multicast may not reach them.
///
pub(crate) const REMINDERS_MAX: usize = 32;

/// A member without progress for this time no longer holds back the senders' windows.
pub(crate) const SLOW_AFTER: Duration = Duration::from_millis(50);

/// A sender waits this long for a member that was left behind and asks for repairs. R-55o.
pub(crate) const STRAGGLER_WAIT: Duration = Duration::from_millis(300);

/// A member that sent within this time gets a share of the window.
pub(crate) const SENDER_ACTIVE_FOR: Duration = Duration::from_millis(100);

/// How often the active senders are counted.
pub(crate) const SENDER_COUNT_PERIOD: Duration = Duration::from_millis(10);

/// The coordinator announces the flow limit as soon as it has grown by this many units.
pub(crate) const FLOW_UPDATE_UNITS: u64 = 256;

/// Units that the coordinator sends at a time before it sends their order records.
pub(crate) const BURST_UNITS: usize = 32;

/// Most runs in one sequence frame, however large the datagram may be.
pub(crate) const ORDER_RUNS_MAX: usize = 64;

const MIB: usize = 1 << 20;
