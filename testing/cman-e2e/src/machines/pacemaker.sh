# Configures and starts corosync and Pacemaker on a test machine, for comparison with cman.
# NODES lists the node numbers. QUORUM_SETTINGS and MORE_SETTINGS are added to corosync.conf.
set -e
# All machines need the same key, so it is taken from a file that is the same on all of them.
head -c 256 /usr/bin/ls >/etc/corosync/authkey
chmod 400 /etc/corosync/authkey
cat >/etc/corosync/corosync.conf <<END
totem {
    version: 2
    cluster_name: alpha
    transport: knet
    crypto_cipher: aes256
    crypto_hash: sha256
}
nodelist {
$(for i in ${NODES:-1 2 3}; do printf "node {\nring0_addr: n$i\nname: n$i\nnodeid: $i\n}\n"; done)
}
quorum {
    provider: corosync_votequorum
${QUORUM_SETTINGS:-}
}
logging {
    to_syslog: yes
}
${MORE_SETTINGS:-}
END
systemctl start corosync pacemaker
