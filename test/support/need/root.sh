#!/bin/sh
# Prints why this process lacks the rights for containers, or nothing if it has them. Root in a container with Docker's
# default capabilities lacks them too.
if [ "$(id -u)" != 0 ]; then
	echo "containers and mounts need root: run the command with sudo"
elif ! unshare --mount --net mount -t tmpfs probe /tmp 2>/dev/null; then
	echo "root may not create namespaces and mounts here: use a host or a privileged container"
elif [ ! -w /sys/fs/cgroup/cgroup.procs ] && [ ! -w /sys/fs/cgroup/pids/cgroup.procs ]; then
	echo "root may not create cgroups here: use a host or a privileged container"
elif [ ! -w /dev/loop-control ]; then
	echo "volumes need loop devices, but /dev/loop-control is missing or read-only: run modprobe loop on the host"
fi
