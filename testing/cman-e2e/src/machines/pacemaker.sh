set -e
# All machines have the same `ls`, so also one key.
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
