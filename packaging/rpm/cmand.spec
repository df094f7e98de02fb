# `cargo xtask dist` has built and stripped the files, and defines the macros that begin with cman_.
%global debug_package %{nil}
%global __os_install_post %{nil}
%global _build_id_links none
# The package must not depend on when or where it was built.
%global use_source_date_epoch_as_buildtime 1
%global clamp_mtime_to_source_date_epoch 1
%global _buildhost reproducible
# RHEL in FIPS mode accepts no weaker digests.
%global _binary_filedigest_algorithm 8
# Other packages must not take cman for the provider of corosync's libraries.
%global __provides_exclude_from ^/usr/lib64/cman/
%global __requires_exclude_from \\.pc$

Name: cmand
Version: %{cman_version}
Release: 1
Summary: Cluster manager: membership, quorum and services
License: %{cman_license}
Group: System Environment/Daemons
Packager: %{cman_maintainer}
Recommends: ca-certificates
Suggests: resource-agents
Requires(post): coreutils, systemd
Requires(preun): findutils, grep, systemd

%description
cman keeps an address, a service or a job on at most one machine of a cluster.
It tells all nodes which of them are members, whether they may act, and in
which order their messages were sent. This package contains the daemon, the
command that sets up, watches and changes the cluster, its C library, and
libraries with which programs for corosync run on cman.

%install
mkdir -p "%{buildroot}"
cp -a "%{cman_tree}/." "%{buildroot}"

%pre
if [ -e /usr/lib/cman/installed-files ]; then
    echo "cman: the tarball is installed; run /usr/lib/cman/uninstall first" >&2
    exit 1
fi

%post
/sbin/ldconfig
/usr/lib64/cman/package-steps after-unpacking

%preun
if [ "$1" = 0 ]; then
    /usr/lib64/cman/package-steps before-removal || exit 1
    /usr/lib64/cman/package-steps disable-units
fi

%postun
/sbin/ldconfig
if [ -d /run/systemd/system ]; then
    systemctl --system daemon-reload || true
fi

%files
%dir /etc/cluster
%dir /etc/cluster/notify.d
%config(noreplace) /etc/sysconfig/cman
/usr/bin/*
/usr/sbin/*
/usr/include/*
/usr/lib/cman
/usr/lib/firewalld/services/*
/usr/lib/systemd/system/*
/usr/lib/systemd/system-generators/*
/usr/lib/systemd/system-preset/*
/usr/lib/sysusers.d/*
/usr/lib/tmpfiles.d/*
/usr/lib64/cman
/usr/lib64/libcman.so*
/usr/lib64/pkgconfig/*
/usr/share/bash-completion/completions/*
/usr/share/fish/vendor_completions.d/*
/usr/share/zsh/site-functions/*
/usr/share/selinux/packages/*
%doc /usr/share/man/man*/*
%doc /usr/share/doc/cmand
%license /usr/share/licenses/cmand
%dir %attr(0700, root, root) /var/lib/cman

%changelog
* %{cman_date} %{cman_maintainer} - %{version}-%{release}
- Built from the sources of cman.
