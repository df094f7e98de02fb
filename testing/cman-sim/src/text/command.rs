//! Parses the commands of text scenarios, which are scripts that drive a simulated cluster. The
//! table in [`super`] says what each command does.

use core::{str::FromStr, time::Duration};

use super::words;
use crate::{
    triggers::{TriggerPoint, TriggeredFault},
    world::script::Loss,
};

/// A parsed command. The text numbers nodes from 1, and these fields hold host indices from 0.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum Command {
    /// Creates the cluster. `nodes` also starts its daemons, and `hosts` does not.
    Begin {
        count: usize,
        started: bool,
        seed: u64,
    },
    /// Lets nodes without quorum form a view at once, instead of waiting for silent members.
    QuickViews,
    Config {
        host: usize,
        version: u64,
    },
    Start(Vec<usize>),
    Crash(Vec<usize>),
    Stall(usize, Duration),
    Leave {
        host: usize,
        remove: bool,
    },
    Kill {
        host: usize,
        target: usize,
    },
    /// Marks these hosts as holding state that must not be merged.
    Dirty(Vec<usize>),
    Send {
        host: usize,
        count: usize,
        size: usize,
        safe: bool,
    },
    /// Loses datagrams or holds them back, for `drop`, `hold` and `split`.
    Drop(Vec<Loss>),
    /// Ends all losses, and delivers the datagrams that were held back.
    Pass,
    /// Hits the next node that proposes a view with this fault, at this point of the view change.
    Strike(TriggeredFault, TriggerPoint),
    /// Adds these kinds of frames to the output. `Ignore` removes them again.
    Trace(Vec<String>),
    Ignore(Vec<String>),
    Run(Duration),
    Await {
        hosts: Vec<usize>,
        within: Duration,
    },
    ShowViews,
    ShowDelivered,
}

/// How long `await` waits by default.
const DEFAULT_AWAIT_TIME: Duration = Duration::from_secs(30);

/// The size of the messages of `send`, unless the command gives one.
const DEFAULT_MESSAGE_BYTES: usize = 50;

/// How long the fault of a `strike` lasts, unless it is a crash.
const FAULT_TIME: Duration = Duration::from_secs(3);

impl Command {
    pub(super) fn parse(line: &str) -> Result<Self, String> {
        let words: Vec<&str> = line.split_whitespace().collect();
        match words.as_slice() {
            [word @ ("nodes" | "hosts"), count, seed @ ..] => begin(*word == "nodes", count, seed),
            ["quick", "views"] => Ok(Self::QuickViews),
            ["config", node, version] => {
                Ok(Self::Config { host: host(node)?, version: number(version)? })
            }
            ["start", nodes @ ..] => hosts(nodes).map(Self::Start),
            ["crash", nodes @ ..] => hosts(nodes).map(Self::Crash),
            ["stall", node, time] => Ok(Self::Stall(host(node)?, duration(time)?)),
            ["leave", node] => Ok(Self::Leave { host: host(node)?, remove: false }),
            ["remove", node] => Ok(Self::Leave { host: host(node)?, remove: true }),
            ["kill", node, target] => Ok(Self::Kill { host: host(node)?, target: host(target)? }),
            ["dirty", nodes @ ..] => hosts(nodes).map(Self::Dirty),
            ["send", node, options @ ..] => send(host(node)?, options),
            [verb @ ("drop" | "hold"), path, kinds @ ..] => {
                let is_held = *verb == "hold";
                losses(path, &frame_kinds(kinds)?, is_held).map(Self::Drop)
            }
            ["split", sides @ ..] => split(sides).map(Self::Drop),
            ["pass"] => Ok(Self::Pass),
            ["strike", fault, "at", point] => {
                Ok(Self::Strike(parse_fault(fault)?, parse_point(point)?))
            }
            ["trace", kinds @ ..] => frame_kinds(kinds).map(Self::Trace),
            ["ignore", kinds @ ..] => frame_kinds(kinds).map(Self::Ignore),
            ["run", time] => duration(time).map(Self::Run),
            ["await", nodes @ .., "within", time] => {
                Ok(Self::Await { hosts: hosts(nodes)?, within: duration(time)? })
            }
            ["await", nodes @ ..] => {
                Ok(Self::Await { hosts: hosts(nodes)?, within: DEFAULT_AWAIT_TIME })
            }
            ["show", "views"] => Ok(Self::ShowViews),
            ["show", "delivered"] => Ok(Self::ShowDelivered),
            _ => Err(format!("`{line}` is no command: see testing/cman-sim/src/text/mod.rs")),
        }
    }
}

fn number<T: FromStr>(word: &str) -> Result<T, String> {
    word.parse().map_err(|_| format!("a number expected, not `{word}`"))
}

fn host(word: &str) -> Result<usize, String> {
    number::<usize>(word)?.checked_sub(1).ok_or_else(|| "nodes count from 1".to_owned())
}

fn hosts(words: &[&str]) -> Result<Vec<usize>, String> {
    if words.is_empty() {
        return Err("at least one node expected".to_owned());
    }
    words.iter().map(|word| host(word)).collect()
}

fn duration(word: &str) -> Result<Duration, String> {
    let wrong = || format!("a time like 500ms or 2s expected, not `{word}`");
    let parse = |digits: &str| digits.parse::<u64>().map_err(|_| wrong());
    if let Some(digits) = word.strip_suffix("ms") {
        return parse(digits).map(Duration::from_millis);
    }
    parse(word.strip_suffix('s').ok_or_else(wrong)?).map(Duration::from_secs)
}

fn begin(started: bool, count: &str, seed: &[&str]) -> Result<Command, String> {
    let seed = match seed {
        [] => 1,
        ["seed", seed] => number(seed)?,
        _ => return Err("a number of nodes expected, and perhaps `seed N`".to_owned()),
    };
    Ok(Command::Begin { count: number(count)?, started, seed })
}

fn send(host: usize, options: &[&str]) -> Result<Command, String> {
    let mut count = 1;
    let mut size = DEFAULT_MESSAGE_BYTES;
    let mut safe = false;
    for option in options {
        match option.split_once('=') {
            Some(("count", value)) => count = number(value)?,
            Some(("size", value)) => size = number(value)?,
            None if *option == "safe" => safe = true,
            _ => return Err(format!("count=, size= or safe expected, not `{option}`")),
        }
    }
    Ok(Command::Send { host, count, size, safe })
}

/// Checks that each word is the name of a kind of frame.
fn frame_kinds(kinds: &[&str]) -> Result<Vec<String>, String> {
    if let Some(kind) = kinds.iter().find(|kind| !words::ALL.contains(kind)) {
        return Err(format!("no frame is called {kind}; there are {}", words::ALL.join(", ")));
    }
    Ok(kinds.iter().map(|kind| (*kind).to_owned()).collect())
}

/// Parses a path such as `1->2` or `1->*`. Returns one loss for each kind of frame, or a loss of
/// all datagrams if no kind is given.
fn losses(path: &str, kinds: &[String], held: bool) -> Result<Vec<Loss>, String> {
    let (from, to) = path.split_once("->").ok_or_else(|| format!("A->B expected, not `{path}`"))?;
    let end = |word: &str| if word == "*" { Ok(None) } else { host(word).map(Some) };
    let loss = |kind| Ok(Loss { from: end(from)?, to: end(to)?, kind, held });
    if kinds.is_empty() {
        return loss(None).map(|loss| vec![loss]);
    }
    kinds.iter().map(|kind| loss(Some(kind.clone()))).collect()
}

/// Parses the sides of a partition, such as `1 2 | 3`, into a loss for each path between them.
fn split(words: &[&str]) -> Result<Vec<Loss>, String> {
    let sides: Vec<_> =
        words.split(|word| *word == "|").map(hosts).collect::<Result<_, String>>()?;

    let mut losses = Vec::new();
    for (at, side) in sides.iter().enumerate() {
        let others = sides.iter().enumerate().filter(|(other, _)| *other != at);
        for to in others.flat_map(|(_, other)| other) {
            let loss =
                |from: &usize| Loss { from: Some(*from), to: Some(*to), kind: None, held: false };
            losses.extend(side.iter().map(loss));
        }
    }
    Ok(losses)
}

fn parse_fault(word: &str) -> Result<TriggeredFault, String> {
    Ok(match word {
        "crash" => TriggeredFault::Crash { back_after: None },
        "stall" => TriggeredFault::Stall(FAULT_TIME),
        "cutoff" => TriggeredFault::CutOff(FAULT_TIME),
        "mute" => TriggeredFault::Mute(FAULT_TIME),
        "deafen" => TriggeredFault::Deafen(FAULT_TIME),
        _ => return Err(format!("crash, stall, cutoff, mute or deafen expected, not `{word}`")),
    })
}

fn parse_point(word: &str) -> Result<TriggerPoint, String> {
    let found = TriggerPoint::ALL.into_iter().find(|point| format!("{point:?}") == word);
    found.ok_or_else(|| format!("one of {:?} expected, not `{word}`", TriggerPoint::ALL))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn commands_are_read() {
        let read = |line| Command::parse(line).unwrap();
        let begin = |started, seed| Command::Begin { count: 3, started, seed };
        assert_eq!(read("nodes 3"), begin(true, 1));
        assert_eq!(read("hosts 3 seed 7"), begin(false, 7));
        assert_eq!(read("crash 1 3"), Command::Crash(vec![0, 2]));
        assert_eq!(read("stall 2 500ms"), Command::Stall(1, Duration::from_millis(500)));
        let send = Command::Send { host: 0, count: 2, size: 9, safe: true };
        assert_eq!(read("send 1 count=2 size=9 safe"), send);

        let loss = |from, to, kind: Option<&str>| Loss {
            from,
            to,
            kind: kind.map(str::to_owned),
            held: false,
        };
        let data = vec![loss(Some(0), None, Some("Data"))];
        assert_eq!(read("drop 1->* Data"), Command::Drop(data));
        let both = vec![loss(Some(0), Some(1), None), loss(Some(1), Some(0), None)];
        assert_eq!(read("split 1 | 2"), Command::Drop(both));

        let within = Duration::from_secs(5);
        assert_eq!(read("await 1 2 within 5s"), Command::Await { hosts: vec![0, 1], within });
    }

    #[test]
    fn errors_name_the_mistake() {
        let error = |line| Command::parse(line).unwrap_err();
        assert!(error("jump 1").contains("`jump 1` is no command"));
        assert!(error("run 5").contains("500ms or 2s"));
        assert!(error("crash").contains("at least one node"));
        assert!(error("start 0").contains("count from 1"));
        assert!(error("drop 1->2 Date").contains("no frame is called Date"));
        assert!(error("strike crash at Lunch").contains("Proposes"));
        assert!(error("send 1 twice").contains("count="));
    }
}
