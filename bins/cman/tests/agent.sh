#!/bin/sh
# A fence agent for tests, started through links with other names. It appends its name, how many
# arguments it got and its options to the file `log`. `fail=ACTION` makes that action fail, `say`
# is printed, `hang` makes it sleep, and `answer` is the exit status for `status`.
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
echo "$name $# $action$options${PCMK_service:+ without limits}" >>"$log"
[ -z "$say" ] || echo "$say" >&2
[ -z "$hang" ] || flock "$log.lock" sleep "$hang"
[ "$fail" != "$action" ] || exit 1
[ "$action" != status ] || exit "${answer:-0}"
