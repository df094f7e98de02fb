#!/bin/sh
# A storage array for tests, with its fence agents and their tools. It is started through links with
# their names, and keeps its state next to them. For a disk called db:
#
#   db/keys/KEY   exists while this key is registered
#   db/type       exists while there is a reservation, and contains its type
#   db/holder     contains the key that holds the reservation
#
# A test can put commands into the files `after-status` and `after-off`. An agent runs them at the
# end of that action. Like the real agents, `off` succeeds at once if no disk has the victim's key.
cd "${0%/*}" || exit 1
program=${0##*/}

has_key() { test -e "$disk/keys/$1"; }
is_reserved() { test -e "$disk/type"; }

reserve() {
    has_key "$1" && ! is_reserved || return 1
    echo "$1" >"$disk/holder"
    echo "Write Exclusive, registrants only" >"$disk/type"
}

preempt() {
    has_key "$1" && rm "$disk/keys/$2" || return 1
    if is_reserved && test "$(cat "$disk/holder")" = "$2"; then
        rm "$disk/type"
        reserve "$1"
    fi
}

run_tool() {
    for argument; do
        case $argument in
        --param-rk=*) own=${argument#*=} ;;
        --param-sark=*) victim=${argument#*=} ;;
        esac
        disk=$argument
    done
    case $2 in
    --reserve) reserve "$own" ;;
    --preempt-abort) preempt "$own" "$victim" ;;
    --read-keys)
        echo "  PR generation=0x1, registered reservation keys follow:"
        ls "$disk/keys" | sed 's/^/    0x/'
        ;;
    --read-reservation)
        if is_reserved; then
            echo "  PR generation=0x1, Reservation follows:"
            echo "   Key = 0x$(cat "$disk/holder")"
            echo "  scope = LU_SCOPE, type = $(cat "$disk/type")"
        else
            echo "  PR generation=0x1, there is NO reservation held"
        fi
        ;;
    *) return 1 ;;
    esac
}

is_on() {
    for disk in $disks; do
        has_key "$key" && return
    done
    return 1
}

switch_on() {
    echo "$key" >"$own_key_file"
    for disk in $disks; do
        touch "$disk/keys/$key"
        is_reserved || reserve "$key" || is_reserved || return 1
    done
}

switch_off() {
    is_on || return 0
    own=$(cat "$own_key_file") || return 1
    for disk in $disks; do
        test "$program" != fence_scsi || touch "$disk/keys/$own"
        ! has_key "$key" || preempt "$own" "$key"
    done
    for disk in $disks; do
        ! has_key "$key" && is_reserved || return 1
    done
}

run_agent() {
    if test "$*" = "-o metadata"; then
        echo '<resource-agent><actions><action name="status"/></actions></resource-agent>'
        return
    fi
    action=off
    eval "$(grep -E '^(action|key|devices)=')"
    disks=$(echo "$devices" | tr , ' ')
    own_key_file=key-of$(echo "$CMAN_RUN_DIR" | tr / -)

    case $action in
    on) switch_on ;;
    off) switch_off ;;
    status) is_on || (exit 2) ;;
    esac
    result=$?
    test ! -e "after-$action" || . "./after-$action"
    return $result
}

case $program in
fence_*) run_agent "$@" ;;
*) run_tool "$@" ;;
esac
