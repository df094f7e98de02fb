//! Tests that users who may connect to the daemon can neither become root nor lock root out.
//!
//! Like corosync, cman admits the users that are listed in the `uidgid` settings, for example for
//! Pacemaker. They connect to `users.sock`, which has fewer rights than the sockets of root.
//!
//! `run(1, ...)` runs a shell script on the machine n1, and fails if the script fails. `repeat`
//! tries a script until it succeeds.

use crate::{cluster, daemon};
use anyhow::{Result, ensure};
use cman_e2e::timeout::TIMEOUT;

/// Runs corosync's own tools with cman's libraries.
const WITH_LIBRARIES: &str = "env LD_LIBRARY_PATH=/usr/lib/cman/lib";

/// Admits two new users, and that of Pacemaker, to `users.sock`.
const ADMIT_USERS: &str = "
useradd alice
useradd bob
for user in alice bob hacluster; do
    LD_LIBRARY_PATH=/usr/lib/cman/lib corosync-cmapctl -s uidgid.uid.$(id -u $user) u8 1
done";

/// Adds a service whose health check contains a secret. Also makes a run directory in which
/// `users.sock` has the names of root's sockets. With it, the command `cman` sends even privileged
/// requests there, so that the daemon has to refuse them.
const SERVICE_AND_LINKS: &str = "
printf '[Service]\\nExecStart=/bin/sleep infinity\\n' >/etc/systemd/system/idle.service
systemctl daemon-reload
cman service add idle --unit idle.service --fencing off --check 'true a-secret'
install -d -o alice /tmp/links
for name in cman.sock admin.sock; do ln -s /run/cman/users.sock /tmp/links/$name; done
ln -s /run/cman/lease /tmp/links/lease";

/// Opens handles of `libcpg` until the daemon refuses one, and keeps them. The result 1 is `CS_OK`.
const LEAK_CONNECTIONS: &str = "
import ctypes, time
cpg = ctypes.CDLL('/usr/lib/cman/lib/libcpg.so.4')
callbacks = (ctypes.c_void_p * 2)()
while cpg.cpg_initialize(ctypes.byref(ctypes.c_uint64()), callbacks) == 1:
    pass
print('refused', flush=True)
time.sleep(600)";

/// Prints the result of joining the group in which Pacemaker distributes its configuration.
const JOIN_CIB: &str = "
import ctypes, struct
cpg = ctypes.CDLL('/usr/lib/cman/lib/libcpg.so.4')
handle = ctypes.c_uint64()
assert cpg.cpg_initialize(ctypes.byref(handle), (ctypes.c_void_p * 2)()) == 1
results = {1: 'CS_OK', 11: 'CS_ERR_ACCESS'}
print(results[cpg.cpg_join(handle, struct.pack('I128s', len('cib') + 1, b'cib'))])";

#[test]
fn an_admitted_user_can_neither_run_commands_as_root_nor_read_secrets() -> Result<()> {
    let machines = cluster(1)?;
    machines.run(1, ADMIT_USERS)?;
    machines.run(1, SERVICE_AND_LINKS)?;
    let as_alice = |command: &str| format!("cd / && runuser -u alice -- {command}");
    let output_of = |command: &str| machines.run(1, &format!("{} 2>&1 || true", as_alice(command)));

    // The node that runs a service tries a new check, as root, before the configuration changes. So
    // even proposing one must be refused.
    let cman = "cman --run-dir /tmp/links";
    let printed = output_of(&format!("{cman} service set idle --check 'touch /root/intruded'"))?;
    ensure!(machines.run(1, "test -e /root/intruded").is_err(), "root has run it:\n{printed}");
    ensure!(printed.contains("needs more rights"), "{printed}");
    let printed = output_of(&format!("{cman} config show"))?;
    ensure!(!printed.contains("a-secret"), "{printed}");

    // alice may neither set a heuristic, which `corosync-qdevice` would run as root, nor admit
    // another user.
    let cmapctl = format!("{WITH_LIBRARIES} corosync-cmapctl");
    for setting in ["quorum.device.heuristics.exec_a str /bin/true", "uidgid.uid.65534 u8 1"] {
        let printed = output_of(&format!("{cmapctl} -s {setting}"))?;
        ensure!(printed.contains("CS_ERR_ACCESS"), "{setting}: {printed}");
    }

    // Only Pacemaker's user may join its groups.
    std::fs::write(machines.path(1, "opt/join.py")?, JOIN_CIB)?;
    for (user, result) in [("alice", "CS_ERR_ACCESS"), ("hacluster", "CS_OK")] {
        let printed = machines.run(1, &format!("runuser -u {user} -- python3 /opt/join.py"))?;
        ensure!(printed.trim() == result, "{user} joins Pacemaker's group: {printed}");
    }

    // The ordinary tools of corosync keep working, and a change of the votes is logged with its
    // user.
    for tool in [
        "corosync-cmapctl -s alice.state u8 1",
        "corosync-quorumtool -s",
        "corosync-quorumtool -e 1",
        "corosync-cfgtool -s",
        "corosync-cfgtool -R",
        "corosync-cpgtool",
    ] {
        machines.run(1, &as_alice(&format!("{WITH_LIBRARIES} {tool}")))?;
    }
    let is_logged = "journalctl -u cman | grep \"user $(id -u alice) .* asks to set the expected\"";
    machines.repeat(1, is_logged, TIMEOUT)
}

#[test]
fn users_who_leak_connections_do_not_shut_out_root() -> Result<()> {
    let machines = cluster(1)?;
    machines.run(1, ADMIT_USERS)?;
    let daemon_pid = daemon(&machines, 1)?;

    std::fs::write(machines.path(1, "opt/leak.py")?, LEAK_CONNECTIONS)?;
    for user in ["alice", "bob"] {
        let options = format!("--unit {user} --uid {user} -p LimitNOFILE=16384");
        machines.run(1, &format!("systemd-run {options} python3 /opt/leak.py"))?;
        machines.repeat(1, &format!("journalctl -u {user} | grep ': refused'"), TIMEOUT)?;
    }

    // Root can still connect, and the log names a user whose connection was refused.
    machines.run(1, &format!("{WITH_LIBRARIES} corosync-cpgtool"))?;
    machines.run(1, "cman run job --timeout 30 -- true")?;
    machines.run(1, "journalctl -u cman | grep \"refused a connection of user $(id -u bob) \"")?;
    ensure!(daemon(&machines, 1)? == daemon_pid, "the daemon has restarted");
    Ok(())
}
