# Creates the files of a loaded NVIDIA driver in the mount namespace of a host. $1 is the folder of the driver.
cd "$1"

# A new mount namespace has copies of all mounts. The copies would keep the disks of other tests busy. Some copies
# disappear by themselves when another test ends.
awk -v rack="${1%/*/*}/" '$5 ~ "^/(tmp|run/berth-containerd)/" && index($5, rack) != 1 { print $5 }' /proc/self/mountinfo |
	tac | while read -r copy; do umount --lazy "$copy" || ! mountpoint --quiet "$copy"; done

rm -rf private/dev private/devwork private/lib private/libwork
mkdir private/dev private/devwork private/lib private/libwork

# The kernel refuses /proc to containers with a user namespace unless one /proc of the host has nothing
# mounted on its files.
mount -t proc proc procfs
mount --bind boot_id /proc/sys/kernel/random/boot_id
[ -d lib ] || exit 0 # a host without a driver only needs the boot ID
mount --bind proc /proc/driver

mounted=$(awk '$5 ~ "^/dev/" { print $5 }' /proc/self/mountinfo)
mkdir -p private/olddev
mount --rbind /dev private/olddev
mount -t overlay dev -o lowerdir=/dev,upperdir=private/dev,workdir=private/devwork /dev
for dir in $mounted; do mount --bind "private/olddev${dir#/dev}" "$dir"; done
umount --recursive private/olddev
rm -f /dev/nvidia* /dev/kmsg
# All hosts share the kernel, but each host needs a log of its own.
: >kmsg
ln -s "$1/kmsg" /dev/kmsg
mknod -m 666 /dev/nvidiactl c 195 255
mknod -m 666 /dev/nvidia-uvm c 507 0
mknod -m 666 /dev/nvidia-uvm-tools c 507 1
for n in $(seq 0 15); do mknod -m 666 "/dev/nvidia$n" c 195 "$n"; done

# Debian's packages of the driver use the same paths.
libs=/usr/lib/x86_64-linux-gnu
mount -t overlay libs -o "lowerdir=$libs,upperdir=private/lib,workdir=private/libwork" $libs
mkdir -p $libs/nvidia/current
mount --bind lib $libs/nvidia/current
ln -sf nvidia/current/libnvidia-ml.so.1 $libs/libnvidia-ml.so.1
