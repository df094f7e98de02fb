//! Rewrites a command line of the original `cman_tool` so that Clap can parse it.
//!
//! The original tool parsed all options with one `getopt` loop. So options could precede the verb,
//! and each verb silently ignored the options of other verbs. Scripts rely on both. For example,
//! `cman_tool -z -t 120 -w join` becomes `cman_tool join -t 120 -w`.

use super::cli::Cli;
use clap::CommandFactory;
use std::ffi::{OsStr, OsString};

/// The original verbs. All of them accept all original options, and ignore those without a meaning.
const ORIGINAL_VERBS: [&str; 11] = [
    "debug", "expected", "join", "kill", "leave", "nodes", "services", "status", "version",
    "votes", "wait",
];
/// The letters of all original options without a value.
const SWITCHES: &str = "2APSXafqwz";
/// The letters of the options that require a value, as in `-t 60` or `-t60`.
const WITH_VALUE: &str = "CFNceikmnoptv";
/// The letters of the options whose value must be part of the same argument, as in `-DWARN`.
const WITH_ATTACHED_VALUE: &str = "D";
/// The letters of the options that may be followed by a number, as in `-d` or `-d 8`.
const WITH_NUMBER: &str = "dr";

/// What an option expects in the argument that follows it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum NextArgument {
    Nothing,
    Value,
    /// A value if it is a number.
    MaybeNumber,
}

/// The original tool's option for help, which is replaced by [`HELP_OPTION`].
const ORIGINAL_HELP_OPTION: &str = "-?";
const HELP_OPTION: &str = "-h";

/// Prints the version instead of anything else.
const VERSION: &str = "-V";
/// The verb that explains the others.
const HELP: &str = "help";

/// Translates an original command line: moves the verb in front of the options, and removes options
/// that this verb ignores.
pub(super) fn translate(args: impl IntoIterator<Item = OsString>) -> Vec<OsString> {
    without_ignored(verb_first(args))
}

/// Removes original options that have no meaning for the verb.
fn without_ignored(args: Vec<OsString>) -> Vec<OsString> {
    let command = Cli::command();
    let original = |verb: &&str| ORIGINAL_VERBS.contains(verb);
    // `verb_first` has moved the verb to this place.
    let verb = args.get(1).and_then(|verb| verb.to_str()).filter(original);
    let Some(verb) = verb.and_then(|verb| command.find_subcommand(verb)) else { return args };

    let accepted: String = verb.get_arguments().filter_map(clap::Arg::get_short).collect();
    let ignores = |letter| {
        let known = [SWITCHES, WITH_VALUE, WITH_NUMBER, WITH_ATTACHED_VALUE];
        !accepted.contains(letter) && known.iter().any(|known| known.contains(letter))
    };
    // Every original verb accepted the arguments `remove` and `force`, which only `leave` uses.
    let ignores_words = verb.get_positionals().next().is_none();

    let mut kept = Vec::new();
    // Whether the previous argument ended in a removed option, whose value must then go too.
    let mut ignore_value = false;
    for (role, arg) in roles(&args).into_iter().zip(&args) {
        // `letters` is set for a group of short options. Long options are always kept.
        let letters = arg.to_str().and_then(|arg| arg.strip_prefix('-'));
        let letters = letters.filter(|letters| !letters.starts_with('-'));
        match (role, letters) {
            (Role::Value, _) if ignore_value => {}
            (Role::Word, _) if ignores_words && (arg == "remove" || arg == "force") => {}
            (Role::Option, Some(letters)) => {
                let (rest, may_have_ignored_value) = without_letters(letters, ignores);
                ignore_value = may_have_ignored_value;
                if !rest.is_empty() {
                    kept.push(format!("-{rest}").into());
                }
                continue;
            }
            _ => kept.push(arg.clone()),
        }
        ignore_value = false;
    }
    kept
}

/// Removes the ignored options from a group of short options, such as `zwt60` of `-zwt60`. Returns
/// the remaining text, and whether the next argument may be the value of a removed option.
fn without_letters(letters: &str, ignores: impl Fn(char) -> bool) -> (String, bool) {
    let mut rest = String::new();
    for (index, letter) in letters.char_indices() {
        if takes_value(letter) {
            // Whatever follows this letter in the group is its value.
            if ignores(letter) {
                let is_last = index + letter.len_utf8() == letters.len();
                return (rest, is_last);
            }
            rest.push_str(letters.get(index..).unwrap_or_default());
            break;
        }
        if !ignores(letter) {
            rest.push(letter);
        }
    }
    (rest, false)
}

fn takes_value(letter: char) -> bool {
    let with_value = [WITH_VALUE, WITH_NUMBER, WITH_ATTACHED_VALUE];
    with_value.iter().any(|known| known.contains(letter))
}

/// Moves the verb in front of the options, as in `cman_tool -t 60 -w join`. For `help` it removes
/// the options. As in the original, `-V` takes precedence over any verb.
fn verb_first(args: impl IntoIterator<Item = OsString>) -> Vec<OsString> {
    let replace_help_option =
        |arg| if arg == ORIGINAL_HELP_OPTION { HELP_OPTION.into() } else { arg };
    let mut args: Vec<OsString> = args.into_iter().map(replace_help_option).collect();
    let roles = roles(&args);
    let Some(first) = roles.iter().position(|role| *role == Role::Word) else { return args };

    let mut options = args.iter().zip(&roles).filter(|(_, role)| **role == Role::Option);
    if options.any(|(arg, _)| arg == VERSION) {
        return args.into_iter().take(1).chain([VERSION.into()]).collect();
    }
    if args.get(first).is_some_and(|verb| verb == HELP) {
        let kept = args
            .into_iter()
            .zip(roles)
            .filter(|(_, role)| matches!(role, Role::Program | Role::Word));
        return kept.map(|(arg, _)| arg).collect();
    }

    let verb = args.remove(first);
    args.insert(1, verb);
    args
}

/// The role of an argument.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Role {
    Program,
    Option,
    Value,
    /// A positional argument, such as the verb.
    Word,
}

/// Classifies each argument.
fn roles(args: &[OsString]) -> Vec<Role> {
    let mut roles = vec![Role::Program];
    let mut expected = NextArgument::Nothing;
    for arg in args.iter().skip(1) {
        let bytes = arg.as_encoded_bytes();
        let is_value = match expected {
            NextArgument::Nothing => false,
            NextArgument::Value => true,
            NextArgument::MaybeNumber => bytes.iter().all(u8::is_ascii_digit),
        };
        if is_value {
            roles.push(Role::Value);
            expected = NextArgument::Nothing;
        } else {
            roles.push(if bytes.starts_with(b"-") { Role::Option } else { Role::Word });
            expected = expected_after(arg);
        }
    }
    roles
}

/// What `arg` expects in the next argument. Short options may be grouped, and a value may follow
/// its letter directly, as in `-wt60`.
fn expected_after(arg: &OsStr) -> NextArgument {
    let text = arg.to_string_lossy();
    if let Some(name) = text.strip_prefix("--") {
        return after_long_option(&Cli::command(), name).unwrap_or(NextArgument::Nothing);
    }
    let Some(letters) = text.strip_prefix('-') else { return NextArgument::Nothing };

    // Find the first letter that takes a value. Only if it is also the last letter can its value be
    // in the next argument.
    let tail = letters.find(takes_value).and_then(|at| letters.get(at..)).unwrap_or_default();
    match tail.len() {
        1 if WITH_ATTACHED_VALUE.contains(tail) => NextArgument::Nothing,
        1 if WITH_NUMBER.contains(tail) => NextArgument::MaybeNumber,
        1 => NextArgument::Value,
        _ => NextArgument::Nothing,
    }
}

/// What the option `--name` expects in the next argument. The verb is not known yet, so this
/// searches the options of all verbs. Returns `None` if the option is unknown or takes no value.
fn after_long_option(command: &clap::Command, name: &str) -> Option<NextArgument> {
    let Some(option) = command.get_arguments().find(|arg| arg.get_long() == Some(name)) else {
        return command.get_subcommands().find_map(|verb| after_long_option(verb, name));
    };
    if !option.get_action().takes_values() {
        return None;
    }
    let is_optional = option.get_num_args().is_some_and(|values| values.min_values() == 0);
    Some(if is_optional { NextArgument::MaybeNumber } else { NextArgument::Value })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn reordered(line: &str) -> String {
        let args = verb_first(line.split(' ').map(OsString::from));
        args.iter().map(|arg| arg.to_str().unwrap()).collect::<Vec<_>>().join(" ")
    }

    fn translated(line: &str) -> String {
        let args = translate(line.split(' ').map(OsString::from));
        args.iter().map(|arg| arg.to_str().unwrap()).collect::<Vec<_>>().join(" ")
    }

    /// Command lines of programs and init scripts of 2006 to 2017.
    #[test]
    fn options_without_a_meaning_for_the_verb_are_ignored() {
        for (line, expected) in [
            ("cman_tool -t 120 -w join -DWARN", "cman_tool join -t 120 -w"),
            ("cman_tool -z -t 120 -w join -DWARN", "cman_tool join -t 120 -w"),
            ("cman_tool -zwt 120 join -D", "cman_tool join -wt 120"),
            ("cman_tool version -r -S", "cman_tool version -r"),
            ("cman_tool -t 5 status", "cman_tool status"),
            ("cman_tool -t5 status -l", "cman_tool status -l"),
            ("cman_tool -d nodes", "cman_tool nodes"),
            ("cman_tool -d8 nodes -a", "cman_tool nodes -a"),
            ("cman_tool nodes -d 8 -n n1", "cman_tool nodes -n n1"),
            ("cman_tool -qt 60 status", "cman_tool status"),
            ("cman_tool -t 60 -w leave remove", "cman_tool leave -t 60 -w remove"),
            ("cman_tool status force", "cman_tool status"),
            // Here `force` is the name of a node.
            ("cman_tool kill -n force -w", "cman_tool kill -n force"),
            // `-V` overrides the verb.
            ("cman_tool status -V", "cman_tool -V"),
            // Here `-t` is the name of a directory.
            ("cman_tool status --run-dir -t", "cman_tool status --run-dir -t"),
            // The unknown `-b` stays, so that Clap refuses it.
            ("cman_tool status -bt 5", "cman_tool status -b"),
            // Nothing is removed for a verb that the original did not have.
            ("cman_tool events -t 5", "cman_tool events -t 5"),
        ] {
            assert_eq!(translated(line), expected, "{line}");
        }
    }

    #[test]
    fn the_verb_may_stand_last() {
        assert_eq!(reordered("cman_tool -t 60 -w join"), "cman_tool join -t 60 -w");
        assert_eq!(reordered("cman_tool -wq wait -t 3"), "cman_tool wait -wq -t 3");
        assert_eq!(reordered("cman_tool -wt 3 wait"), "cman_tool wait -wt 3");
        assert_eq!(reordered("cman_tool -wt3 wait"), "cman_tool wait -wt3");
        assert_eq!(reordered("cman_tool -d join -w"), "cman_tool join -d -w");
        assert_eq!(reordered("cman_tool -d 8 debug"), "cman_tool debug -d 8");
        assert_eq!(reordered("cman_tool -w leave remove"), "cman_tool leave -w remove");
    }

    #[test]
    fn the_value_of_an_option_is_not_taken_for_the_verb() {
        assert_eq!(reordered("cman_tool -n wait kill"), "cman_tool kill -n wait");
        assert_eq!(reordered("cman_tool --run-dir -n kill"), "cman_tool kill --run-dir -n");
        assert_eq!(reordered("cman_tool --run-dir=/x status"), "cman_tool status --run-dir=/x");
        assert_eq!(reordered("cman_tool -r 7 version"), "cman_tool version -r 7");
        assert_eq!(reordered("cman_tool -r version"), "cman_tool version -r");
        assert_eq!(reordered("cman_tool --reload 7 version"), "cman_tool version --reload 7");
        assert_eq!(reordered("cman_tool --debug join"), "cman_tool join --debug");
        assert_eq!(reordered("cman_tool --wait join"), "cman_tool join --wait");
        let invite = "cman_tool invite --valid-for 2h n4";
        assert_eq!(reordered("cman_tool --valid-for 2h invite n4"), invite);
    }

    #[test]
    fn help_ignores_options() {
        assert_eq!(reordered("cman_tool --run-dir X help"), "cman_tool help");
        assert_eq!(reordered("cman_tool --json help --run-dir X join -w"), "cman_tool help join");
        assert_eq!(reordered("cman_tool --run-dir help join"), "cman_tool join --run-dir help");
    }

    #[test]
    fn question_mark_shows_the_help() {
        assert_eq!(reordered("cman_tool -?"), "cman_tool -h");
        assert_eq!(reordered("cman_tool -? join"), "cman_tool join -h");
    }

    #[test]
    fn without_a_verb_nothing_moves() {
        assert_eq!(reordered("cman_tool -t 60"), "cman_tool -t 60");
        assert_eq!(reordered("cman_tool"), "cman_tool");
    }
}
