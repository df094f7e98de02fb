//! Parses and prints the value of `--agent`, which adds an OCF resource agent to a service.
//!
//! The value is `NAME PARAMETER=VALUE...`. So that users can copy from an existing Pacemaker
//! cluster, the syntax of its tools `pcs` and `crm` is accepted too, as in `primitive share
//! ocf:heartbeat:exportfs params directory=/srv op stop timeout=60s`. The name of the resource and
//! the settings of the operations become special parameters, such as `cman_stop_timeout`.
//!
//! Error messages do not quote the parameters, because any word of them may be a part of a
//! password.

use super::{
    pacemaker_words::{self, Class, Keyword},
    undo::quoted,
};
use crate::ui::{input::Input, output};
use cman_config::{
    Agent,
    agent_parameters::{CHECK_LEVEL, NAME, SECRET, TIMEOUTS},
    parse_duration,
};
use cman_tool_support::Failure;

/// Stands for a value that is read from standard input, so that it does not show up in `ps`.
pub(crate) const FROM_INPUT: &str = "-";

/// What the following `NAME=VALUE` words belong to.
#[derive(Clone, Copy)]
enum Section<'a> {
    Parameters,
    /// `op` was the last word, so an action has to follow.
    Operations,
    /// The settings of this action, such as `stop`.
    Operation(&'a str),
}

fn syntax_error(problem: &str) -> Failure {
    Failure::new(
        format!("`--agent` {problem}, expected 'NAME PARAMETER=VALUE...'."),
        "Quote a value that contains spaces as in the shell: 'exportfs directory=\"/srv/a b\"'.",
    )
}

pub(super) fn parse(text: &str) -> Result<Agent, Failure> {
    let words = words(text)?;
    let words: Vec<_> = words.iter().map(String::as_str).collect();

    let agent = agent(&words).map_err(|failure| better_refusal(&words).unwrap_or(failure))?;
    if let Some(warning) = pacemaker_words::warning(&agent) {
        output::remark(&warning);
    }
    Ok(agent)
}

fn agent(words: &[&str]) -> Result<Agent, Failure> {
    // pcs and crm put the name of the resource, its `instance`, before the `name` of its agent,
    // which they write with a class, as in `ocf:heartbeat:exportfs`.
    let is_agent = |word: &str| word.contains(':') && !word.contains('=');
    let (instance, name, rest) = match words {
        ["primitive", instance, name, rest @ ..] if !name.contains('=') => {
            (Some(instance), name, rest)
        }
        [instance, name, rest @ ..] if is_agent(name) && !instance.contains([':', '=']) => {
            (Some(instance), name, rest)
        }
        [name, rest @ ..] if !name.contains('=') => (None, name, rest),
        _ => return Err(syntax_error("has no name")),
    };

    let name = ocf_name(name)?;
    let mut parameters = parameters(rest, words.len() - rest.len())?;
    parameters.extend(instance.map(|&instance| (NAME.to_owned(), instance.to_owned())));
    Ok(Agent::new(name, parameters))
}

/// Looks at all words of a value that was refused, and returns its most basic problem. Advice on
/// the first wrong word alone could lead to a second refusal, or change what the resource does.
fn better_refusal(words: &[&str]) -> Option<Failure> {
    // A statement of crm, such as `group web ip apache`, begins with its keyword. The keyword of a
    // clone may also stand at the end.
    let mut keywords = words.iter().enumerate().filter_map(|(index, &word)| {
        let keyword = Keyword::of(word)?;
        (index == 0 || keyword.needs_several_nodes()).then(|| keyword.refusal(word))
    });
    if let Some(refusal) = keywords.next() {
        return Some(refusal);
    }

    // The agent is the last of the names with which the value begins.
    let is_name = |word: &&&str| {
        let is_keyword = ["params", "op"].contains(word) || Keyword::of(word).is_some();
        !is_keyword && !word.contains('=') && !word.starts_with('-')
    };
    let names: Vec<_> = words.iter().take_while(is_name).copied().collect();
    let name = match ocf_name(names.last()?) {
        Ok(name) => name,
        Err(other_class) => return Some(other_class),
    };
    let settings = words.iter().filter_map(|word| word.split_once('='));
    let agent = Agent::new(name, settings.map(|(name, value)| parameter(name, value)).collect());
    if let Some(replacement) = pacemaker_words::replacement(&agent) {
        return Some(replacement);
    }

    let has_unclear_id = matches!(names[..], [_, short_name] if !short_name.contains(':'));
    (has_unclear_id || names.len() > 2 && names[0] != "primitive").then(|| {
        Failure::new(
            "`--agent` begins with several names, expected 'NAME PARAMETER=VALUE...'.",
            "Begin with the name of the agent. To put the id of a resource before it, as in pcs, \
             write the agent in full: 'share ocf:heartbeat:exportfs ...'.",
        )
    })
}

/// Splits the text into words, with the shell's rules for quotes.
fn words(text: &str) -> Result<Vec<String>, Failure> {
    // `shlex` would take `#` for the start of a comment, so it is replaced with NUL meanwhile,
    // which no argument can contain.
    let words = shlex::split(&text.replace('#', "\0"));
    let words = words.ok_or_else(|| syntax_error("has a quote that is not closed"))?;
    // A backslash at the end of a line leaves an empty word.
    Ok(words.iter().filter(|word| !word.is_empty()).map(|word| word.replace('\0', "#")).collect())
}

/// Refuses the classes of Pacemaker's resources that are not OCF agents, and shortens `ocf:NAME`,
/// which has no provider, to `NAME`.
fn ocf_name(name: &str) -> Result<&str, Failure> {
    match Class::split(name) {
        Some((Class::Ocf, agent)) if !agent.trim_start_matches(':').contains(':') => {
            Ok(agent.trim_start_matches(':'))
        }
        Some((Class::Ocf, _)) | None => Ok(name),
        Some((class, name)) => Err(class.refusal("--agent", name)),
    }
}

/// Parses the words after the agent's name. `skipped` is the number of words before them, so that
/// an error can give the position of a word.
fn parameters(words: &[&str], skipped: usize) -> Result<Vec<(String, String)>, Failure> {
    let mut parameters = Vec::new();
    let mut section = Section::Parameters;
    for (&word, position) in words.iter().zip(skipped + 1..) {
        match (word.split_once('='), section) {
            (Some((name, value)), Section::Parameters) => parameters.push(parameter(name, value)),
            (Some((name, value)), Section::Operation(action)) => {
                let Some((name, value)) = operation_setting(action, name, value)? else { continue };
                if parameters.iter().any(|(earlier, _)| *earlier == name) {
                    return Err(Failure::new(
                        format!("`--agent` has a setting of `op {action}` twice."),
                        "cman has one timeout for each action, and only one monitor. Keep one \
                         `op` for the action.",
                    ));
                }
                parameters.push((name, value));
            }
            (Some(_), Section::Operations) => return Err(syntax_error("has no action after `op`")),
            (None, _) => section = next_section(word, section, position)?,
        }
    }
    Ok(parameters)
}

/// Interprets a word without `=`, which is either a keyword or the name of an action.
fn next_section<'a>(
    word: &'a str,
    section: Section<'_>,
    position: usize,
) -> Result<Section<'a>, Failure> {
    let expects_action = matches!(section, Section::Operations | Section::Operation(_));
    let is_never_an_action = ["meta", "utilization", "clone", "promotable", "--group"];
    match (word, Keyword::of(word)) {
        ("params", _) => Ok(Section::Parameters),
        ("op", _) => Ok(Section::Operations),
        // After `op`, any other word counts as an action, and unknown actions are ignored.
        (_, Some(keyword)) if expects_action && !is_never_an_action.contains(&word) => {
            output::remark(&format!("`{word}` in `--agent` is ignored. {}", keyword.advice()));
            Ok(Section::Operation(word))
        }
        (_, Some(keyword)) => Err(keyword.refusal(word)),
        (_, None) if expects_action && !word.starts_with('#') => Ok(Section::Operation(word)),
        (_, None) => Err(syntax_error(&format!("has no `=` in word {position}"))),
    }
}

/// Builds a parameter. A timeout with several units, such as `1m30s`, is converted to seconds,
/// which is the form that the agent itself understands.
fn parameter(name: &str, value: &str) -> (String, String) {
    let unit = value.trim_start_matches(|c: char| c.is_ascii_digit());
    let is_simple = ["", "ms", "msec", "s", "sec", "m", "min", "h", "hr"].contains(&unit.trim());
    let is_timeout = TIMEOUTS.iter().any(|(timeout, _)| *timeout == name);
    let value = match parse_duration(value) {
        Some(time) if is_timeout && !is_simple => format!("{}s", time.as_millis().div_ceil(1000)),
        _ => value.to_owned(),
    };
    (name.to_owned(), value)
}

/// The parameter that stands for `op ACTION NAME=VALUE`; `None` if the setting is not needed.
fn operation_setting(
    action: &str,
    name: &str,
    value: &str,
) -> Result<Option<(String, String)>, Failure> {
    match (action, name) {
        (_, "timeout") => {
            // Only some actions have a configurable timeout. That of any other is ignored.
            let timeout = TIMEOUTS.iter().find(|(_, known)| *known == action);
            Ok(timeout.map(|(timeout, _)| parameter(timeout, value)))
        }
        ("monitor", "depth" | CHECK_LEVEL) => Ok(Some(parameter(CHECK_LEVEL, value))),
        ("monitor", "interval") => {
            output::remark("the interval of `op monitor` is ignored: cman monitors every 10 s");
            Ok(None)
        }
        (_, "interval") => Ok(None),
        _ => Err(Failure::new(
            "`--agent` has an `op` setting that cman does not support, expected `timeout` or \
             `interval`.",
            "Leave it out. The parameters of the agent come before the first `op`.",
        )),
    }
}

/// The parameters whose values are given as `-`.
pub(crate) fn names_from_input(agent: &Agent) -> Vec<String> {
    let asked = agent.parameters.iter().filter(|(_, value)| value == FROM_INPUT);
    asked.map(|(name, _)| name.clone()).collect()
}

/// Reads each value that is given as `-` from standard input, in the order of the names. It marks
/// the value as secret, by adding its name to the list in the special parameter [`SECRET`].
pub(crate) fn read_secrets(agent: &mut Agent, input: &mut Input) -> Result<(), Failure> {
    for name in names_from_input(agent) {
        agent.set(&name, Some(input.secret(&name)?));
        if agent.marked_secrets().all(|marked| marked != name) {
            let marked = Vec::from_iter(agent.marked_secrets().chain([name.as_str()])).join(",");
            agent.set(SECRET, Some(marked));
        }
    }
    Ok(())
}

/// The value of the option that gives this agent. It has `-` for each parameter that `is_hidden`.
pub(super) fn text(agent: &Agent, is_hidden: impl Fn(&str) -> bool) -> String {
    let mut text = agent.full_name();
    for (name, value) in &agent.parameters {
        text += &format!(" {name}={}", quoted(if is_hidden(name) { FROM_INPUT } else { value }));
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_of_an_agent_stay_text() {
        let found = parse("ocf:my:app b=\"it's $HOME\n%i\" a=x=y#z c= d='e #f'").unwrap();
        // The parameters are sorted by name.
        let values: Vec<_> = found.parameters.iter().map(|(_, value)| value.as_str()).collect();
        assert_eq!(
            (found.full_name().as_str(), values),
            ("my:app", vec!["x=y#z", "it's $HOME\n%i", "", "e #f"])
        );
        assert_eq!(parse(&text(&found, |_| false)).unwrap(), found);
    }

    #[test]
    fn the_spellings_of_pcs_and_crm_are_accepted() {
        // Each case has the input, and the parameters that are printed after the agent's name.
        for (given, expected) in [
            ("ocf:Dummy", ""),
            ("ocf::heartbeat:Dummy", ""),
            ("Dummy params a=b op stop timeout=300s", " a=b cman_stop_timeout=300s"),
            ("Dummy cman_stop_timeout=1m30s a=1m30s", " a=1m30s cman_stop_timeout=90s"),
            (
                "primitive p ocf:heartbeat:Dummy \\\n params a=\"b\" \\\n op start interval=0 \
                 timeout=1m op monitor interval=30s depth=10",
                " OCF_CHECK_LEVEL=10 a=b cman_name=p cman_start_timeout=1m",
            ),
            (
                "p ocf:heartbeat:Dummy a=b op start timeout=60 stop timeout=70 reload timeout=9",
                " a=b cman_name=p cman_start_timeout=60 cman_stop_timeout=70",
            ),
        ] {
            let agent = parse(given).unwrap();
            assert_eq!(text(&agent, |_| false), format!("heartbeat:Dummy{expected}"));
        }
    }

    #[test]
    fn a_refusal_names_our_spelling_and_no_secret() {
        for (given, expected) in [
            ("systemd:nginx", "--unit nginx"),
            ("web lsb:nginx op monitor interval=5", "--unit nginx"),
            ("stonith:fence_apc password=hush", "cman fence add"),
            ("app meta target-role=hush", "only Pacemaker knows"),
            ("app op stop timeout=60 password=hush", "before the first `op`"),
            ("app a=b #hush c=d", "no `=` in word 3"),
            ("app password=a hush", "no `=` in word 3"),
            ("app password='hush", "not closed"),
            ("password=hush", "no name"),
            ("", "no name"),
        ] {
            let message = format!("{:?}", parse(given).unwrap_err());
            assert!(message.contains(expected) && !message.contains("hush"), "{message}");
        }
    }

    fn refusal(given: &str) -> String {
        parse(given).unwrap_err().to_string()
    }

    #[test]
    fn a_resource_for_several_nodes_is_not_turned_into_one_for_a_single_node() {
        for (given, expected) in [
            ("web ocf:heartbeat:apache clone", "enable its systemd unit"),
            ("apache port=80 --clone", "enable its systemd unit"),
            ("clone web-clone web", "enable its systemd unit"),
            // The clone matters more than the mistakes before it.
            ("fs Filesystem fstype=gfs2 op monitor on-fail=fence clone", "enable its systemd unit"),
            ("db ocf:heartbeat:pgsql meta a=b promotable notify=true", "keep Pacemaker"),
            ("ms ms-data data meta notify=true", "`--drbd`"),
        ] {
            let message = refusal(given);
            assert!(message.contains(expected) && !message.contains("Leave it out"), "{message}");
        }
    }

    #[test]
    fn groups_and_constraints_are_explained() {
        for (given, expected) in [
            ("apache port=80 --group web", "a group already"),
            ("group web ip apache", "a group already"),
            ("colocation together inf: apache ip", "on the same node"),
            ("location prefer web 100: n1", "`--nodes`"),
        ] {
            assert!(refusal(given).contains(expected), "{given}: {}", refusal(given));
        }
    }

    #[test]
    fn the_first_refusal_of_a_pasted_resource_names_what_works() {
        for (given, expected) in [
            ("WebFS Filesystem device=/dev/sdb directory=/srv fstype=xfs", "`--mount DEVICE"),
            ("pcs resource create WebFS ocf:heartbeat:Filesystem device=/dev/sdb", "`--mount"),
            ("ip IPaddr2 ip=10.0.0.9", "`--address IP`"),
            ("source IPsrcaddr ipaddress=10.0.0.9", "`--address-source`"),
            ("ip ocf:heartbeat:IPaddr2 ip=10.0.0.9 meta target-role=Started", "`--address IP`"),
            ("pcs resource create web systemd:nginx", "`--unit nginx`"),
            // These agents are accepted, so only their spelling is wrong.
            ("files Filesystem device=nas:/files directory=/srv fstype=nfs", "agent in full"),
            ("share exportfs directory=/srv", "agent in full"),
            ("pcs resource create share ocf:heartbeat:exportfs", "agent in full"),
        ] {
            assert!(refusal(given).contains(expected), "{given}: {}", refusal(given));
        }
    }

    #[test]
    fn a_repeated_operation_is_named_as_it_was_typed() {
        let message = refusal("app op monitor timeout=30 op monitor timeout=60 depth=10");
        assert!(message.contains("`op monitor` twice") && !message.contains("cman_"), "{message}");
    }
}
