#!/bin/sh
# An OCF agent whose work is a daemon with the name of its parameter `program`. An action first runs
# the file /root/PROGRAM.ACTION, by which a test lets it fail or hang.
if [ "$1" = meta-data ]; then
    echo '<resource-agent name="daemon"><parameters>
        <parameter name="program" required="1" unique="1"/>
        <parameter name="text"/><parameter name="password"/></parameters><actions>
        <action name="start" timeout="6s"/><action name="stop" timeout="6s"/>
        <action name="validate-all"/></actions></resource-agent>'
    exit
fi
program=$OCF_RESKEY_program
fail() {
    echo "ocf-exit-reason:$2" >&2
    exit "$1"
}
running() {
    pgrep -x -r D,R,S "$program"
}
if [ "$1" = start ] && [ -z "$(running)" ] && [ ! -e "/root/$program.idle" ]; then
    ln -sf /bin/sleep "/usr/local/bin/$program"
    # The keeper cannot end work outside of the control group, such as a virtual machine.
    [ -e /root/outside ] && launcher='systemd-run --collect' || launcher=setsid
    $launcher "$program" infinity 2>/dev/null &
    until running; do sleep 0.02; done
fi
if [ -e "/root/$program.$1" ]; then
    touch "/root/$program.reached"
    . "/root/$program.$1"
fi
case $1 in
stop) while pids=$(running); do kill $pids; sleep 0.02; done ;;
monitor) running || exit 7 ;;
esac
exit 0
