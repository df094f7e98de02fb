# shellcheck shell=bash
# The measurements of `bench commands`. Each prints lines `ROW=VALUE`.

now_us() {
    REPLY=${EPOCHREALTIME/[.,]/}
}

# timed ROW COMMAND...
timed() {
    local row=$1 began took
    shift
    now_us && began=$REPLY
    "$@" >/dev/null
    now_us && took=$((REPLY - began))
    printf '%s, ms=%d.%03d\n' "$row" $((took / 1000)) $((took % 1000))
}

# repeated COUNT ROW COMMAND...
repeated() {
    for _ in $(seq "$1"); do
        timed "${@:2}"
    done
}

create_units() {
    for number in $(seq 256); do
        printf '[Service]\nExecStart=sleep infinity\n' >"/etc/systemd/system/u$number.service"
    done
    systemctl daemon-reload
}

# Prints how often all threads of the cluster's programs have slept, and their CPU time in ns.
activity() {
    for process in $(pgrep '^(cman|corosync|pacemaker)'); do
        cat "/proc/$process"/task/*/{status,schedstat} 2>/dev/null || true
    done | awk '/^voluntary_ctxt/ { sleeps += $2 } /^[0-9]/ { ns += $1 }
        END { printf "%.0f %.0f\n", sleeps, ns }'
}

# idle ROW
idle() {
    local seconds=20 before
    before=$(activity)
    sleep $seconds
    echo "$before $(activity)" | awk -v row="$1" -v seconds=$seconds '{
        print row ", wake-ups/s=" ($3 - $1) / seconds
        print row ", CPU ms/s=" ($4 - $2) / 1e6 / seconds }'
}

cman_with_address() {
    cman service add web --address 10.77.0.50 --nodes n1,n2,n3 >/dev/null
    cman alert set true >/dev/null
    systemctl start cman-web
    # The sender of alerts begins by measuring the paths.
    sleep 15
}

# Adds the units with the numbers FIRST to LAST in one change.
cman_add_units() {
    local services
    services=$(for number in $(seq "$1" "$2"); do
        printf '<service name="u%s" unit="u%s" fencing="off"/>' "$number" "$number"
    done)
    sed "s|</services>|$services&|" /etc/cluster/cluster.conf >/root/new.conf
    cman --yes config apply /root/new.conf >/dev/null
    timeout 300 sh -c 'until cman check >/dev/null; do sleep 2; done'
    sleep 10
}

# cman_readers COUNT
cman_readers() {
    for command in status check metrics; do
        repeated 15 "$command, $1 services" cman $command
    done
    repeated 15 "why, $1 services" cman why web
    repeated 15 "list, $1 services" cman service list
    for _ in 1 2 3 4 5; do
        # The server reuses its data for 0.4 s.
        sleep 0.5
        timed "page, $1 services" curl --silent --fail http://localhost:8405/now
    done
}

# Kills a unit right after a reload of systemd, and waits until cman has noticed.
crash_after_reload() {
    local unit
    unit=$(systemctl list-units --plain --no-legend --state=running 'u*.service' |
        awk '/^u[0-9]/ { last = $1 } END { print last }')
    systemctl daemon-reload
    systemctl kill --signal=KILL "$unit"
    timed "crash after a reload" timeout 60 sh -c \
        "while cman service list | grep -q '^${unit%.service}  *running'; do sleep 0.02; done"
}

# Each handle of libcman has two connections.
memory_after_clients() {
    python3 -c '
import ctypes, resource, time
resource.setrlimit(resource.RLIMIT_NOFILE, (4096, 4096))
library = ctypes.CDLL("libcman.so.3")
library.cman_admin_init.restype = ctypes.c_void_p
handles = [library.cman_admin_init(None) for _ in range(1500)]
assert all(handles)
time.sleep(1)'
    sleep 60
    awk '/^VmRSS/ { print "after 3,000 sockets, MB=" $2 / 1000 }' \
        "/proc/$(systemctl show --property MainPID --value cman)/status"
}

cman_commands() {
    memory_after_clients
    for _ in 1 2 3; do
        cman --yes service stop web >/dev/null
        timed "start an address" cman service start web
    done
    for number in 1 2; do
        timed "add a unit" cman service add "u$number" --unit "u$number" --fencing off
    done
    cman_readers 3
    cman_add_units 3 29
    cman_readers 30
    cman_add_units 30 254
    timed "add beside 255 units" cman service add u255 --unit u255 --fencing off
    sleep 10
    cman_readers 256
    crash_after_reload
}

pacemaker_with_address() {
    pcs property set stonith-enabled=false
    pcs resource create web ocf:heartbeat:IPaddr2 ip=10.77.0.50 cidr_netmask=24 >/dev/null
    pcs constraint location web prefers n1
    crm_resource --wait
}

pacemaker_add_units() {
    {
        echo '<resources>'
        for number in $(seq "$1" "$2"); do
            printf '<primitive id="u%s" class="systemd" type="u%s"/>\n' "$number" "$number"
        done
        echo '</resources>'
    } | cibadmin --modify --allow-create --scope resources --xml-pipe
    crm_resource --wait --timeout 600s
}

# pacemaker_readers COUNT
pacemaker_readers() {
    repeated 15 "status, $1 services" crm_mon -1
    repeated 15 "why, $1 services" crm_resource --why --resource web
    repeated 3 "list, $1 services" pcs resource status
}

pacemaker_commands() {
    for _ in 1 2 3; do
        pcs resource disable web --wait >/dev/null
        timed "start an address" pcs resource enable web --wait
    done
    for number in 1 2; do
        timed "add a unit" pcs resource create "u$number" "systemd:u$number" --wait
    done
    pacemaker_readers 3
    pacemaker_add_units 3 29
    pacemaker_readers 30
    pacemaker_add_units 30 254
    timed "add beside 255 units" pcs resource create u255 systemd:u255 --wait
    pacemaker_readers 256
}
