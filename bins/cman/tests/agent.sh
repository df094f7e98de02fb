#!/bin/sh
# A fake fence agent. Tests start it through links, and the name of the link selects its metadata:
# `mute` has none, the default action of `fabric` is `off`, and that of any other name is `reboot`.
#
# Like a real agent, it reads its options from standard input. It logs each call as one line: its
# name, the number of its arguments, the action (`usual` if none was given), and the other options.
# These options control it, and are not logged:
#
#   log=FILE       append the line to this file
#   fail=ACTION    exit with 1 for this action
#   say=TEXT       print this on standard error
#   hang=SECONDS   sleep for this long, while holding a lock on FILE.lock
#   answer=STATUS  the exit status for the action `status`: 0 means on, and 2 means off
name=${0##*/}
if [ "$*" = "-o metadata" ]; then
    case $name in
    mute) exit 1 ;;
    fabric) usual=off ;;
    *) usual=reboot ;;
    esac
    echo "<?xml version=\"1.0\"?><resource-agent name=\"$name\"><parameters><parameter name=\"action\">
        <content type=\"string\" default=\"$usual\"/></parameter></parameters><actions>
        <action name=\"on\"/><action name=\"off\"/><action name=\"status\"/></actions>
        </resource-agent>"
    exit
fi

action=usual
while read -r line; do
    value=${line#*=}
    case $line in
    log=*) log=$value ;;
    action=*) action=$value ;;
    fail=*) fail=$value ;;
    say=*) say=$value ;;
    hang=*) hang=$value ;;
    answer=*) answer=$value ;;
    *) options="$options $line" ;;
    esac
done

# Real agents drop their time limits if PCMK_service is set, so the log shows that variable.
echo "$name $# $action$options${PCMK_service:+ without limits}" >>"$log"
[ -z "$say" ] || echo "$say" >&2
[ -z "$hang" ] || flock "$log.lock" sleep "$hang"
[ "$fail" != "$action" ] || exit 1
[ "$action" != status ] || exit "${answer:-0}"
