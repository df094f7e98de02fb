# shellcheck shell=sh
# What the health checks in this directory share. See cman-checks(7).

# The checks recognize the errors of client programs by their English text.
export LC_ALL=C

# Each of these three ends the check, and passes its argument to the log of cman-services.

# The program has ended on this node, or is set up wrongly here. cman fails over.
node_is_at_fault() {
    echo "$1" >&2
    exit 198
}

# The program would be no better off on another node. cman only raises an alarm.
program_is_busy() {
    echo "$1" >&2
    exit 199
}

# The cause is unknown. cman tries another node once.
check_has_failed() {
    echo "$1" >&2
    exit 1
}

# Fails if the service has file systems, and this data directory is on none of them. That happens
# when a replaced machine still has the distribution's settings, and serves an empty database.
expect_on_service_disk() {
    [ -n "${CMAN_MOUNTS:-}" ] || return 0
    data=$(realpath -- "$1") || node_is_at_fault "the data directory $1 does not exist"
    while IFS= read -r mount; do
        case $data/ in "$(realpath -- "$mount")"/*) return 0 ;; esac
        # A bind mount has another path, but the same device.
        if mountpoint -q -- "$mount" && [ "$(stat -c %d -- "$mount")" = "$(stat -c %d -- "$data")" ]
        then
            return 0
        fi
    done <<END
$CMAN_MOUNTS
END
    node_is_at_fault "the data directory $1 is not on a disk of the service"
}
