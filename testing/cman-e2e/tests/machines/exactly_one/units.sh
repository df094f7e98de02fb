# Functions with which the tests make units.

# unit FILE LINE...: writes a unit or a drop-in.
unit() {
    file=/etc/systemd/system/$1
    shift
    mkdir -p "${file%/*}"
    printf '%s\n' "$@" >"$file"
}

# idler NAME: a program that does nothing, with the arguments of `sleep`.
idler() {
    ln -s /bin/sleep "/usr/local/bin/$1"
}

# plain NAME LINE...: NAME.service runs such a program. The lines continue its section [Service].
plain() {
    name=$1
    shift
    idler "$name"
    unit "$name.service" [Service] "ExecStart=/usr/local/bin/$name infinity" "$@"
}

# writer NAME: a program that appends to /var/tmp/NAME.
writer() {
    printf '#!/bin/sh\nwhile :; do echo >>/var/tmp/%s; sleep 0.5; done\n' "$1" >"/usr/local/bin/$1"
    chmod +x "/usr/local/bin/$1"
}

# volume NAME LINE...: a mount unit for /srv/NAME.
volume() {
    name=$1
    shift
    unit "srv-$name.mount" [Mount] What=tmpfs Type=tmpfs "Where=/srv/$name" "$@"
}

# timer NAME: NAME.timer starts a writer, which does not end by itself.
timer() {
    writer "$1"
    unit "$1.service" [Service] Type=oneshot "ExecStart=/usr/local/bin/$1"
    unit "$1.timer" [Timer] OnActiveSec=100ms OnUnitInactiveSec=1 AccuracySec=100ms \
        [Install] WantedBy=timers.target
}

# engine: like Docker, it runs containers in its own control group. They ignore SIGTERM.
# `engine up NAME` starts the program NAME, and `engine down NAME` kills it after 5 s.
engine() {
    cat >/usr/local/bin/engine <<'END'
#!/bin/sh
case $1 in
serve) while read -r name; do env --ignore-signal=TERM "$name" & done <>/run/engine ;;
up) echo "$2" >/run/engine; until pgrep -x "$2"; do sleep 0.1; done ;;
down) sleep 5; while pids=$(pgrep -x -r D,R,S "$2"); do kill -KILL $pids; sleep 0.1; done ;;
esac
END
    chmod +x /usr/local/bin/engine
    unit engine.service [Service] 'ExecStartPre=-mkfifo /run/engine' 'ExecStart=engine serve'
}

# compose NAME: the usual unit for `docker compose`, whose container is a writer.
compose() {
    engine
    writer "$1"
    unit "$1.service" [Unit] Requires=engine.service After=engine.service \
        [Service] Type=oneshot RemainAfterExit=yes "ExecStart=engine up $1" \
        "ExecStop=engine down $1" [Install] WantedBy=multi-user.target
}
