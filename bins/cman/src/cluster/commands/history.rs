//! `cman_tool history` and `why`.

use super::kill;
use crate::cluster::{
    cli::{Common, History},
    output,
    render::{self, why::Story},
};
use cman_cli::Failure;
use cman_client::Connection;
use cman_overview::history;
use jiff::{Span, Timestamp, Zoned, civil::DateTime};
use serde_json::json;

/// Prints the events that the members have stored.
pub(super) fn run(common: &Common, args: &History) -> Result<(), Failure> {
    let since = args.since.as_deref().map(|text| start(text, &Zoned::now())).transpose()?;
    let mut daemon = connect(common)?;
    let nodes = daemon.nodes()?;
    let node = args.node.as_deref().map(|name| kill::find(&nodes, name)).transpose()?;
    let members = daemon.member_events()?;
    let missing = history::missing(&members, &nodes.nodes);
    let mut past = history::merge(members);
    past.retain(|recorded| {
        since.is_none_or(|since| i128::from(recorded.message.at) >= since.as_nanosecond())
            && node.is_none_or(|node| recorded.concerns(node))
    });
    if common.json {
        past.iter().try_for_each(|it| output::json_line(&render::json::recorded(it)))?;
    } else {
        output::text(&past.iter().map(|it| it.line(&nodes.nodes)).collect::<String>())?;
    }
    missing.iter().for_each(|missing| output::message(missing));
    Ok(())
}

/// The members have the records of a node whose daemon has ended.
fn connect(common: &Common) -> Result<Connection, Failure> {
    common.connect().map_err(Failure::from).map_err(|mut failure| {
        if failure.is_not_running {
            failure.advice = "Ask on a member of the cluster.".to_owned();
        }
        failure
    })
}

/// Explains the last departure of a node.
pub(super) fn why(common: &Common, name: &str) -> Result<(), Failure> {
    let mut daemon = connect(common)?;
    let (status, nodes) = (daemon.status()?, daemon.nodes()?);
    let id = kill::find(&nodes, name)?;
    let Some(node) = nodes.nodes.iter().find(|node| node.id == id) else { return Ok(()) };
    let mut members = daemon.member_events()?;
    history::align(&mut members);
    let (links, has_quorum) = (status.links.len(), status.quorum.quorate);
    let sentences =
        Story { node, nodes: &nodes.nodes, members: &members, links, has_quorum }.sentences();
    if common.json {
        return output::json_line(&json!({ "node": node.name, "sentences": sentences }));
    }
    output::text(&(sentences.join("\n") + "\n"))
}

/// The time that an operator means.
fn start(text: &str, now: &Zoned) -> Result<Timestamp, Failure> {
    let local = match text {
        "today" => now.start_of_day().ok(),
        "yesterday" => now.yesterday().and_then(|day| day.start_of_day()).ok(),
        text => {
            let ago = text.parse::<Span>().and_then(|span| now.checked_sub(span.abs()));
            let date = || text.parse::<DateTime>()?.to_zoned(now.time_zone().clone());
            ago.or_else(|_| date()).ok()
        }
    };
    // Times in JSON have a zone.
    text.parse().ok().or(local.map(|time| time.timestamp())).ok_or_else(|| {
        Failure::new(
            format!("{text} is no time."),
            "Use yesterday, 2h, 3d, 2026-11-22 or \"2026-11-22 15:04\", for example.",
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn operators_write_times_in_many_ways() {
        let now: Zoned = "2026-11-22T15:04:05+01:00[+01:00]".parse().unwrap();
        for (text, expected) in [
            ("today", "2026-11-21T23:00:00Z"),
            ("yesterday", "2026-11-20T23:00:00Z"),
            ("2h", "2026-11-22T12:04:05Z"),
            ("3d", "2026-11-19T14:04:05Z"),
            ("2026-11-20", "2026-11-19T23:00:00Z"),
            ("2026-11-20 15:04", "2026-11-20T14:04:00Z"),
            ("2026-11-20T15:04:05.123Z", "2026-11-20T15:04:05.123Z"),
        ] {
            assert_eq!(start(text, &now).unwrap().to_string(), expected, "{text}");
        }
        assert!(start("soon", &now).is_err());
    }
}
