# Waits for the end of the input. Then empties the control group $GROUP, and removes it.
end_all() {
    while read -r pid; do
        [ "$pid" = 0 ] || kill -KILL "$pid"
    done < "$1/cgroup.procs"
    for below in "$1"/*/; do
        [ -d "$below" ] && end_all "${below%/}"
    done
    rmdir "$1"
}
read -r _
echo 1 > "$GROUP/cgroup.kill"
rounds_left=1000
until end_all "$GROUP" || [ ! -d "$GROUP" ] || [ $((rounds_left -= 1)) = 0 ]; do
    sleep 0.02
done
