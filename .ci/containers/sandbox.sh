# Container engines expect to own the machine. These functions run in private namespaces, and give the engines
# private copies of the directories that they write to. Control groups are read-only, so resource limits aren't enforced.

prepare_sandbox() {
  trap 'exit 1' INT TERM # process 1 ignores signals that it has no handler for
  protect_kernel_settings
  mount_private_directories
  use_unpacked_packages
  configure_podman
  unset http_proxy https_proxy HTTP_PROXY HTTPS_PROXY
  ip link set lo up
}

protect_kernel_settings() {
  local directory
  if mountpoint -q /sys/fs/cgroup/unified; then
    umount /sys/fs/cgroup/unified # crun refuses a mixture of cgroup versions 1 and 2
  fi
  for directory in $(findmnt --submounts --list --noheadings --output TARGET /sys/fs/cgroup); do
    mount -o remount,bind,ro "$directory"
  done
  for directory in /proc/sys/{vm,kernel,fs}; do
    mount --bind -o ro "$directory" "$directory"
  done
}

mount_private_directories() {
  mkdir "$work"/{lib,etc,etc-work}
  mount -t tmpfs tmpfs /run
  mount --bind "$work/lib" /var/lib
  mount --bind "$logs" /var/log
  mount -t overlay overlay -o "lowerdir=/etc,upperdir=$work/etc,workdir=$work/etc-work" /etc
  rm -f /etc/resolv.conf # it may be a link to a file outside the sandbox
  echo 'nameserver 127.0.0.1' >/etc/resolv.conf
}

# The engines start their helpers with an empty environment, so the helpers' settings go into files and wrappers.
use_unpacked_packages() {
  local libraries name
  libraries=$debian/usr/lib/$(uname -m)-linux-gnu
  export PATH=$work/bin:$debian/usr/bin:$debian/usr/sbin:$PATH
  ln -s "$conda"/bin/{coredns,docker-compose,etcd,kube*} "$work/bin"
  printf '%s\n' "$libraries" "$debian/lib/$(uname -m)-linux-gnu" >/etc/ld.so.conf.d/sandbox.conf
  ldconfig -X --ignore-aux-cache
  write_wrapper crun "$debian/usr/bin/crun --cgroup-manager=disabled"
  for name in iptables ip6tables iptables-save iptables-restore; do
    write_wrapper $name "/usr/bin/env XTABLES_LIBDIR=$libraries/xtables $debian/usr/sbin/xtables-legacy-multi $name"
  done
}

# write_wrapper NAME COMMAND puts a script on the PATH that passes its arguments to the command.
write_wrapper() {
  printf '#!/bin/sh\nexec %s "$@"\n' "$2" >"$work/bin/$1"
  chmod +x "$work/bin/$1"
}

configure_podman() {
  local files processes
  files=$(ulimit -Hn)
  processes=$(ulimit -Hu | sed s/unlimited/-1/)
  mkdir -p /etc/containers
  echo '{"default": [{"type": "insecureAcceptAnything"}]}' >/etc/containers/policy.json
  cat >/etc/containers/storage.conf <<END
[storage]
driver = "vfs"
runroot = "/run/containers"
graphroot = "/var/lib/containers"
END
  cat >/etc/containers/containers.conf <<END
[containers]
cgroups = "disabled"
log_driver = "k8s-file"
default_ulimits = ["nofile=$files:$files", "nproc=$processes:$processes"]
[network]
network_backend = "netavark"
[engine]
cgroup_manager = "cgroupfs"
events_logger = "file"
lock_type = "file"
runtime = "crun"
conmon_path = ["$debian/usr/bin/conmon"]
helper_binaries_dir = ["$debian/usr/lib/podman"]
[engine.runtimes]
crun = ["$work/bin/crun"]
END
}

# build_image NAME DIRECTORY builds the image localhost/NAME.
build_image() {
  podman build --quiet --format docker --tag "$1" "$2" # the OCI format has no health checks
}
