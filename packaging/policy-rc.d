#!/bin/sh
# The scripts of Debian's packages ask /usr/sbin/policy-rc.d before they start, stop or restart a
# service. `cman-libraries enable` links that name to this file.
#
# The unit corosync.service is cman's then, so the package corosync must leave it alone: systemd
# would stop or restart Pacemaker with it.
while [ "${1#--}" != "${1:-}" ]; do shift; done

case "${1:-} ${2:-}" in
"corosync "* | "corosync.service "*) exit 101 ;;
# Parentheses mark a disabled service, which does not start without this file either.
*" ("*) exit 101 ;;
esac
exit 0
