//! `cman log`, which shows the events of the cluster. Each member records the events that it sees,
//! and the command merges the records of all members.

use super::{follow, kill};
use crate::{
    cluster::{options::Selection, render},
    ui::{Common, Dialect, output},
};
use cman_client::{
    Connection,
    ipc::{Event, EventMessage, NodeStatus},
};
use cman_overview::history::{self, Recorded};
use cman_tool_support::Failure;
use cman_types::NodeId;
use jiff::{Span, Timestamp, Zoned, civil::DateTime};

/// How many past events precede the new ones, unless a time is given.
const LAST_EVENTS: usize = 10;

/// Prints the events that the members have stored.
pub(crate) fn run(common: &Common, args: &Selection) -> Result<(), Failure> {
    Log::open(common, args)?.print_past(usize::MAX).map(drop)
}

/// Prints the last events, and then each new one of this node.
pub(crate) fn follow(common: &Common, args: &Selection) -> Result<(), Failure> {
    let mut log = Log::open(common, args)?;
    let own = log.daemon.status()?.node;
    let mut events = common.connect()?.subscribe()?;
    // A subscription begins with events that describe the present state. Skip them, because the
    // past events already cover that state.
    follow::skip_waiting(&mut events)?;
    let own_past_events =
        log.print_past(if args.since.is_some() { usize::MAX } else { LAST_EVENTS })?;

    follow::each_event(events, |message| {
        if matches!(message.event, Event::Config(_)) {
            // The node names may have changed. If the daemon has just ended, keep the old ones.
            if let Ok(reply) = log.daemon.nodes() {
                log.nodes = reply.nodes;
            }
        }
        // Events about message ports only concern the programs that use them, and are not part of
        // the log. And an event that happened just after subscribing is also among the past ones.
        let is_new =
            !own_past_events.contains(&message) && !matches!(message.event, Event::Port(_));
        let recorded = Recorded { by: vec![own], message };
        if is_new && log.selects(&recorded) { log.print(&recorded) } else { Ok(()) }
    })
}

/// Prints the events that the options select.
struct Log {
    daemon: Connection,
    nodes: Vec<NodeStatus>,
    since: Option<Timestamp>,
    node: Option<NodeId>,
    json: bool,
    dialect: Dialect,
}

impl Log {
    fn open(common: &Common, args: &Selection) -> Result<Self, Failure> {
        let since =
            args.since.as_deref().map(|text| parse_since(text, &Zoned::now())).transpose()?;
        let mut daemon = connect(common)?;
        let nodes = daemon.nodes()?;
        let node = args.node.as_deref().map(|name| kill::find(&nodes, name)).transpose()?;
        Ok(Self {
            daemon,
            nodes: nodes.nodes,
            since,
            node,
            json: common.json,
            dialect: common.dialect,
        })
    }

    fn selects(&self, recorded: &Recorded) -> bool {
        self.since.is_none_or(|since| i128::from(recorded.latest_time()) >= since.as_nanosecond())
            && self.node.is_none_or(|node| recorded.concerns(node))
    }

    fn print(&self, recorded: &Recorded) -> Result<(), Failure> {
        if self.json {
            return output::json_line(&render::json::recorded(recorded));
        }
        output::text(&recorded.line(&self.nodes))
    }

    /// Prints the last `count` selected events of all members. Returns all recorded events of this
    /// node, so that the caller can avoid printing one twice.
    fn print_past(&mut self, count: usize) -> Result<Vec<EventMessage>, Failure> {
        let members = self.daemon.member_events()?;
        // The records of this node come first.
        let own = members.first().and_then(|own| own.events.clone()).unwrap_or_default();
        // This notice names the nodes whose records are not available.
        let missing = history::missing(&members, &self.nodes, self.dialect.is_classic());

        let mut past = history::merge(members);
        past.retain(|recorded| self.selects(recorded));
        for recorded in past.iter().skip(past.len().saturating_sub(count)) {
            self.print(recorded)?;
        }
        if let Some(notice) = &missing {
            output::message(notice);
        }
        Ok(own)
    }
}

/// Connects to the daemon. If none runs, advises asking another member, which has recorded the
/// events of this node too.
pub(super) fn connect(common: &Common) -> Result<Connection, Failure> {
    common.connect().map_err(Failure::from).map_err(|mut failure| {
        if failure.is_not_running {
            failure = failure.with_advice("Run this command on a member of the cluster.");
        }
        failure
    })
}

/// Parses the value of `--since`: a day, a time span before `now`, a local time, or a timestamp.
fn parse_since(text: &str, now: &Zoned) -> Result<Timestamp, Failure> {
    let local = match text {
        "today" => now.start_of_day().ok(),
        "yesterday" => now.yesterday().and_then(|day| day.start_of_day()).ok(),
        text => {
            let ago = text.parse::<Span>().and_then(|span| now.checked_sub(span.abs()));
            let date = || text.parse::<DateTime>()?.to_zoned(now.time_zone().clone());
            ago.or_else(|_| date()).ok()
        }
    };
    // A timestamp with a zone, as in the JSON output, takes precedence over a local time.
    text.parse().ok().or(local.map(|time| time.timestamp())).ok_or_else(|| {
        Failure::new(
            format!("{text} is not a valid time."),
            "Use yesterday, 2h, 3d, 2026-11-22 or \"2026-11-22 15:04\", for example.",
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn since_accepts_days_spans_local_times_and_timestamps() {
        let now: Zoned = "2026-11-22T15:04:05+01:00[+01:00]".parse().unwrap();
        // The local zone is one hour ahead of UTC, in which the results are given.
        for (text, expected) in [
            ("today", "2026-11-21T23:00:00Z"),
            ("yesterday", "2026-11-20T23:00:00Z"),
            ("2h", "2026-11-22T12:04:05Z"),
            ("3d", "2026-11-19T14:04:05Z"),
            ("2026-11-20", "2026-11-19T23:00:00Z"),
            ("2026-11-20 15:04", "2026-11-20T14:04:00Z"),
            ("2026-11-20T15:04:05.123Z", "2026-11-20T15:04:05.123Z"),
        ] {
            assert_eq!(parse_since(text, &now).unwrap().to_string(), expected, "{text}");
        }
        assert!(parse_since("soon", &now).is_err());
    }
}
