# shellcheck shell=sh
# What the health checks in this directory share. See cman-checks(7).
#
# A check sets `process_names` to the names of its server's processes, separated by `|`.

# Client programs must report the errors of system calls in the same words on every machine.
export LC_ALL=C

# systemd gives cman no HOME. A run by hand must not read files such as ~/.my.cnf either, or it
# would pass where the run under cman fails.
[ -n "${CMAN_SERVICE:-}" ] || unset HOME

cd /

newline='
'

# Verdicts. Each ends the check, and passes its argument to the log of cman-services.

# The program has ended on this node, or is set up wrongly here. cman fails over.
node_is_at_fault() {
    printf '%s\n' "$1" >&2
    exit 198
}

# The program is busy or recovering, or needs an administrator. cman only raises an alarm.
failover_would_not_help() {
    printf '%s\n' "$1" >&2
    exit 199
}

# The cause is unknown. cman tries another node.
check_has_failed() {
    printf '%s\n' "$1" >&2
    exit 1
}

# The server does not let the check in, because it is full or wants a password. That says nothing
# about this node, so any other evidence counts first.
cannot_test() {
    if [ -n "${CMAN_UNITS:-}" ]; then
        expect_process_on_service_disk "$(server_processes | head -n 1)"
    fi
    case ${CMAN_PORT_CHECK:-} in
    failed) check_has_failed "$1" ;;
    timed-out) are_connections_queued || check_has_failed "$1" ;;
    esac
    failover_would_not_help "$1"
}

# Nothing listens where the check connects. If only the local socket was deleted, clients are still
# served through the port.
nothing_listens() {
    if [ "${CMAN_PORT_CHECK:-}" = passed ] && [ -n "$(server_processes)" ]; then
        cannot_test "$1"
    fi
    node_is_at_fault "$1"
}

# Sessions in the server.

# Tells a rush of clients from a firewall: both make a new connection time out, but only in a rush
# do others wait for the server to accept them. In these tables, column 4 is 0A for a listening
# socket, column 5 ends with the length of its queue, and column 10 is its inode.
are_connections_queued() {
    sockets=$(cat /proc/net/tcp /proc/net/tcp6 2>/dev/null |
        awk '$4 == "0A" && $5 !~ /:0+$/ { print "socket:[" $10 "]" }')
    [ -n "$sockets" ] || return 1
    processes_of_all_instances | sed 's|.*|/proc/&/fd|' |
        xargs -r ls -l 2>/dev/null | grep -qF "$sockets"
}

# Waits until the client of the previous run has ended. Takes the arguments of the check.
#
# A server that hangs does not notice that a client was killed, so each run would leave one more
# session in it. Instead, `run_client` lets the client live on with this lock. Later runs time out
# here, and cannot mistake a server that has filled up in the meantime for a busy one.
wait_for_previous_run() {
    directory=/run/cman-checks
    [ -d "$directory" ] || mkdir -m 700 "$directory" 2>/dev/null || true
    # With the token in the name, a client from an earlier time as the holder blocks nothing.
    key="${0##*/} ${CMAN_SERVICE:-} ${CMAN_LOCK_TOKEN:-} $*"
    lock=$directory/$(printf '%s' "$key" | cksum | tr ' ' -)
    # A full /run is no reason to fail.
    true 2>/dev/null >>"$lock" || return 0
    exec 9>>"$lock"
    flock 9
}

# Runs a client where the timeout of the check does not kill it. Sets `status` to its exit status,
# and `answer` to its output and its errors.
run_client() {
    # shellcheck disable=SC2016 # The inner shell expands these.
    answer=$(setsid --fork sh -c '"$@"; printf "\n%s" "$?"' sh "$@" 2>&1 </dev/null)
    status=${answer##*"$newline"}
    answer=$(printf '%s' "${answer%"$status"}")
}

# The processes of the server.

is_server_process() {
    grep -qsxE "${process_names:?}" "/proc/$1/comm"
}

# Of the process ids on standard input, prints those in the units of the service.
in_service_units() {
    sed 's|.*|/proc/&/cgroup|' |
        xargs -r grep -lsF "$(printf '%s\n' "$CMAN_UNITS" | sed 's|^|/|')" | cut -d / -f 3
}

processes_of_all_instances() {
    printf '%s\n' /proc/[0-9]*/comm | xargs grep -lsxE "${process_names:?}" | cut -d / -f 3
}

# Prints the ids of the server's processes. Without units, those of all its instances.
server_processes() {
    processes_of_all_instances | if [ -n "${CMAN_UNITS:-}" ]; then in_service_units; else cat; fi
}

# Raises an alarm if the service runs one instance of the program, but the process $1 of another one
# has answered. After a major upgrade, a failover would bring back the old instance and its data.
expect_own_instance() {
    [ -n "${CMAN_UNITS:-}" ] || return 0
    [ -z "$(echo "$1" | in_service_units)" ] || return 0
    # A server in a container reports an id that means another process here. And a service may
    # consist of other units, and only follow a server that runs on all nodes.
    if is_server_process "$1" && [ -n "$(server_processes)" ]; then
        printf '%s\n' "process $1 has answered, but it is not in a unit of the service. \
A failover would start another instance, perhaps with old data. See cman-checks(7)." >&2
        exit 197
    fi
}

# Prints a line for each thread of the server: its directory in /proc, its state, the function of
# the kernel in which it sleeps, and how often it has gone to sleep.
server_threads() {
    for process in $(server_processes); do
        printf '%s\n' "/proc/$process"/task/*/status "/proc/$process"/task/*/wchan
    done | xargs -r grep -sHE '^(State:|voluntary_ctxt_switches:|[^:]*$)' | awk -F '[:\t ]+' '
        { thread = $1; sub("/[a-z]*$", "", thread) }
        $2 == "State" { state[thread] = $3 }
        $2 == "voluntary_ctxt_switches" { sleeps[thread] = $3 }
        $1 ~ /wchan$/ { place[thread] = $2 }
        END { for (thread in state) print thread, state[thread], place[thread], sleeps[thread] }'
}

# The states of a thread that waits for a disk, or that a signal or a debugger has stopped.
# shellcheck disable=SC2034 # The checks use this.
blocked=' [DTt] '

# Waits until each thread whose line in `server_threads` matches the pattern $1 has moved on.
#
# A server that hangs soon has no connection left, and then refuses the check just as a busy one
# does. But the threads of a busy server keep moving, so only a hang makes the check time out here.
wait_for_stalled_threads() {
    stalled=$(server_threads | grep -E "$1") || return 0
    while stalled=$(server_threads | grep -Fx "$stalled"); do
        sleep 0.2
    done
}

# The data of the server.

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

# The same for a process. All three databases make the data directory their working directory.
expect_process_on_service_disk() {
    if is_server_process "$1" && working_directory=$(readlink "/proc/$1/cwd"); then
        expect_on_service_disk "$working_directory"
    fi
}
