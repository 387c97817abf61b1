# For Enterprise Linux 9 and 10, and SUSE. `./run package` calls rpmbuild with the sources and --define "source_version VERSION".
# The build downloads the pinned libraries. It uses no macro of a particular distribution, so any rpmbuild can run it.

# The distribution's oldest Python that is new enough. The virtualenv works only with the version that built it.
%{!?python_path: %global python_path %(ls /usr/bin/python3.1[1-9] 2>/dev/null | head -1)}
%global home /usr/lib/standfast
%global units /usr/lib/systemd/system
%global kept /var/lib/rpm-state/standfast

# The libraries come stripped from their wheels, and the byte code is compiled already.
%global debug_package %{nil}
%global _build_id_links none
%global __os_install_post %{nil}
%global _binary_payload w6.gzdio

Name:           standfast
Version:        %{source_version}
Release:        1%{?dist}
Summary:        Cluster resource manager with a failover IP
License:        GPL-2.0-or-later
Group:          Productivity/Clustering/HA
Source0:        standfast.tar.gz
BuildRequires:  %{python_path}
BuildRequires:  gcc
# The virtualenv is private: it offers nothing to other packages, and needs only what is listed here.
AutoReqProv:    no
Requires:       %{python_path}
Requires:       gnutls
Requires:       iputils
Requires:       (iproute or iproute2)
Requires:       (dbus or dbus-1)
Requires:       systemd >= 249
Requires:       (policycoreutils if selinux-policy)
Recommends:     standfast-engine = %{version}-%{release}
Recommends:     resource-agents
# pcs validates the tools' answers against Pacemaker's schemas, and does not require them itself.
Recommends:     pacemaker-schemas
Recommends:     (procps-ng or procps)
# pcs requires pcmk-cluster-manager and pacemaker-cli: pcs 0.11 in a version below 3, and pcs 0.12 in version 3 or later.
Provides:       pacemaker = 2.1.5
Provides:       pacemaker-cli = 2.1.5
Provides:       pcmk-cluster-manager = 2.1.5
%if 0%{?rhel} != 9
Provides:       pacemaker = 3.0.0
Provides:       pacemaker-cli = 3.0.0
Provides:       pcmk-cluster-manager = 3.0.0
%endif
# SUSE's booth requires this.
Provides:       pacemaker-ticket-support = 2.0
# SUSE's agents for SAP HANA require a crmsh newer than 4.4.2. Standfast has the commands of crmsh up to 5.1.
Provides:       crmsh = 4.4.1
Provides:       crmsh = 5.0.0
# As in Debian, these are replaced only on request: dnf install --allowerasing. With Obsoletes, any `dnf upgrade` would erase a
# running Pacemaker on every host that sees the repository. No scriptlet can prevent that: dnf erases even if one fails.
Conflicts:      pacemaker
Conflicts:      pacemaker-cli
Conflicts:      pacemaker-remote
Conflicts:      crmsh

%description
Standfast keeps a failover IP, and the services behind it, on whichever of
several hosts is alive. It takes the place of Pacemaker and crmsh: it reads
their configuration, runs the same resource agents and answers to the same
commands.

This package has the manager, the crm shell and the command line tools.

%package engine
Summary:        Cluster membership and quorum for Standfast
Group:          Productivity/Clustering/HA
BuildArch:      noarch
AutoReqProv:    no
Requires:       standfast = %{version}-%{release}
Requires:       logrotate
Provides:       corosync = 3.1.7
Conflicts:      corosync

%description engine
The embedded cluster engine takes the place of Corosync: it reads
corosync.conf and the authkey, and finds a lost host in less than a second.

This package has the engine's unit and the corosync-* commands. Leave it out
where Standfast works with an existing Corosync or etcd.

%prep
%setup -q -n standfast

%build

%install
CFLAGS="%{optflags} -fPIE -pie" PYTHON=%{python_path} packaging/install %{buildroot}
mkdir -p %{buildroot}/etc/corosync/uidgid.d %{buildroot}/var/lib/corosync %{buildroot}/var/log/corosync
# The package corosync-qdevice has a command of this name, and may stay for its certificate tool. A scriptlet makes the link.
find %{buildroot} -path %{buildroot}%{home} -prune -o -name '*corosync-qdevice-tool*' -exec rm {} +
find %{buildroot}/usr/share/man -type f -exec gzip -9n {} +
(cd %{buildroot} && find usr -path usr/lib/standfast -prune -o ! -type d -printf '/%%p\n') >all.files
grep -e corosync -e standfast-engine all.files >engine.files
grep -v -e corosync -e standfast-engine all.files >manager.files

# Pacemaker's agents and settings are files of its packages, and would go with them.
%pre -f packaging/check_cluster_level
if [ "$1" = 1 ]; then
  mkdir -p %{kept}
  for path in /usr/lib/ocf/resource.d/pacemaker /etc/sysconfig/pacemaker /etc/sysconfig/corosync; do
    [ ! -e $path ] || cp -a --parents $path %{kept} || :
  done
fi

%pre engine -f packaging/check_cluster_level

# Nothing is enabled or started: a host that joins a running cluster by itself could start a service twice.
# An upgrade restarts the daemons once the old files are gone. Services and addresses keep running.
%posttrans
if [ -d %{kept} ]; then
  (cd %{kept} && find . ! -type d | while read -r path; do [ -e "/$path" ] || cp -a --parents "$path" /; done)
  rm -r %{kept}
fi
systemd-sysusers standfast.conf || :
%{home}/label_files add || :
%{home}/forget_former_units pacemaker.service pacemaker_remote.service || :
%{home}/offer_sbd offer || :
if [ -d /run/systemd/system ]; then
  systemctl daemon-reload || :
  engine=$([ ! -e %{units}/standfast-engine.service ] || echo standfast-engine)
  systemctl try-restart $engine standfast-keeper standfast standfast-exporter standfast-web || :
fi

%posttrans engine
%{home}/forget_former_units corosync.service || :
[ -e /usr/sbin/corosync-qdevice-tool ] || ln -sf ../lib/standfast/bin/corosync-qdevice-tool /usr/sbin/

%preun
if [ "$1" = 0 ]; then
  if [ -d /run/systemd/system ]; then
    systemctl stop standfast-exporter standfast-web standfast standfast-keeper standfast-remote standfast-membership || :
  fi
  %{home}/offer_sbd withdraw || :
  systemctl --quiet --no-reload disable standfast standfast-exporter standfast-web standfast-remote || :
  %{home}/label_files remove || :
fi

%preun engine
if [ "$1" = 0 ]; then
  [ ! -d /run/systemd/system ] || systemctl stop standfast-engine || :
  systemctl --quiet --no-reload disable standfast-engine || :
  [ ! -L /usr/sbin/corosync-qdevice-tool ] || rm /usr/sbin/corosync-qdevice-tool
fi

%postun
if [ "$1" = 0 ]; then
  rm -rf %{home}
  [ ! -d /run/systemd/system ] || systemctl daemon-reload || :
fi

# The package sbd was installed or removed: the command and the unit are its own, or ours again.
%triggerin -- sbd
%{home}/offer_sbd offer || :

%triggerpostun -- sbd
[ ! -x %{home}/offer_sbd ] || %{home}/offer_sbd offer || :

%files -f manager.files
%license LICENSE
%doc README.md SECURITY.md CHANGELOG.md docs
%{home}
%dir /etc/corosync
%dir /usr/lib/ocf/resource.d/standfast
%dir /usr/lib/pacemaker
%dir /usr/libexec/pacemaker
%dir /usr/share/standfast
%dir /usr/share/standfast/monitoring

%files engine -f engine.files
%config(noreplace) /etc/logrotate.d/corosync
%dir /etc/corosync/uidgid.d
%dir /var/lib/corosync
%dir /var/log/corosync
%dir %{units}/corosync-qdevice.service.d
%dir %{units}/standfast.service.wants

%changelog
* Fri Jan 01 2027 Standfast developers <dev@standfast.invalid>
- See CHANGELOG.md.
