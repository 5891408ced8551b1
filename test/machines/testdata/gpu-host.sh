#!/usr/bin/env bash
# Usage: gpu-host.sh COMMAND...
#
# Runs a command on a stand-in for a GPU workstation, and fails if the command touches its GPUs. The stand-in is a mount
# namespace with the files of a loaded NVIDIA driver, a job that has a GPU open, and a tmpfs on /tmp as in Debian 13.
# TMP_SIZE is the size of that tmpfs.
set -euo pipefail
if [[ ${1:-} != --inside ]]; then
	exec unshare --mount --propagation private bash "$0" --inside "$@"
fi
shift

readonly state=/run/gpu-host touched=/run/gpu-host/touched version=550.54.15
callers_umask=$(umask)
umask 022

# overlay DIRECTORY lets the stand-in add files to a directory of this machine.
overlay() {
	local layer
	layer=$(mktemp -d $state/layer.XXXXXX)
	mkdir "$layer/upper" "$layer/work"
	mount -t overlay overlay -o "lowerdir=$1,upperdir=$layer/upper,workdir=$layer/work" "$1"
}

add_kernel_files() {
	# Containers with a user namespace only get /proc and /sys if one mount of each has nothing on top of it.
	mkdir $state/proc $state/sys
	mount -t proc proc $state/proc
	mount -t sysfs sysfs $state/sys

	mount -t tmpfs -o mode=755 driver /proc/driver
	mkdir -p /proc/driver/nvidia/gpus/0000:07:00.0
	echo "NVRM version: NVIDIA UNIX x86_64 Kernel Module  $version  Tue Mar  5 22:23:56 UTC 2024" >/proc/driver/nvidia/version
	echo "Device Minor: 0" >/proc/driver/nvidia/gpus/0000:07:00.0/information

	mount -t tmpfs -o mode=755 modules /sys/module
	ln -s $state/sys/module/* /sys/module/
	rm -f /sys/module/nvidia
	mkdir /sys/module/nvidia
	echo $version >/sys/module/nvidia/version
}

# add_devices creates copies of /dev/zero, which can be opened like the nodes of a working driver.
add_devices() {
	local name
	mkdir $state/dev
	mount --rbind /dev $state/dev
	overlay /dev
	for name in pts shm; do
		mount --rbind $state/dev/$name /dev/$name
	done

	rm -rf /dev/nvidia* /dev/kmsg
	for name in nvidia{0..7} nvidiactl nvidia-uvm nvidia-uvm-tools; do
		mknod -m 660 /dev/$name c 1 5
	done
	echo "4,1,1,-;NVRM: Xid (PCI:0000:07:00): 79, GPU has fallen off the bus." >/dev/kmsg
}

add_libraries() {
	local name directory
	directory=/usr/lib/$(gcc -print-multiarch)
	overlay "$directory"
	for name in libnvidia-ml libcuda; do
		gcc -shared -fPIC -xc - -o "$directory/$name.so.$version" <<-EOF
			#include <stdio.h>
			__attribute__((constructor)) static void record(void) {
				FILE *log = fopen("$touched", "a");
				fputs("loaded $name\n", log);
				fclose(log);
			}
		EOF
		ln -sf $name.so.$version "$directory/$name.so.1"
	done
}

add_programs() {
	local name
	overlay /usr/bin
	for name in nvidia-smi nvidia-ctk nvidia-modprobe nvidia-container-cli modprobe; do
		rm -f /usr/bin/$name
		printf '#!/bin/sh\necho "ran %s $*" >>%s\n' $name $touched >/usr/bin/$name
		chmod 755 /usr/bin/$name
	done
}

list_devices() { stat -c '%n %a %u:%g %t:%T %z' /dev/nvidia*; }

mkdir -p $state
mount -t tmpfs -o mode=755 gpu-host $state
install -m 666 /dev/null $touched
add_kernel_files
add_devices
add_libraries
add_programs
mount -t tmpfs -o "size=${TMP_SIZE:-8g},nosuid,nodev,mode=1777" tmpfs /tmp

devices=$(list_devices)
exec {gpu}<>/dev/nvidia0
sleep infinity >/dev/null 2>&1 &
job=$!
exec {gpu}>&-

status=0
umask "$callers_umask"
"$@" || status=$?

kill $job 2>/dev/null || echo "killed the job on GPU 0" >>$touched
[[ $(list_devices) == "$devices" ]] || echo "changed the device nodes" >>$touched
if [[ -s $touched ]]; then
	echo "gpu-host: the command touched the real GPUs:"
	sort $touched | uniq -c
	exit 1
fi
echo "gpu-host: the real GPUs weren't touched"
exit $status
