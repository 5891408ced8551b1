# Adds the unpacked packages of NVIDIA's driver in $1 to the mount namespace of a host. $2 is the driver's version.
cd "$STUB_DIR/private"
for dir in usr etc; do
	mkdir $dir ${dir}work
	mount -t overlay packages -o "lowerdir=$1/$dir:/$dir,upperdir=$dir,workdir=${dir}work" /$dir
done
mount -t tmpfs cache /var/cache/ldconfig

# The installation would create these links with update-alternatives.
link() {
	ln -sf "$1" "/etc/alternatives/nvidia--${1##*/}"
	ln -sf "/etc/alternatives/nvidia--${1##*/}" "$2/${1##*/}"
}
libs=/usr/lib/x86_64-linux-gnu
for file in $libs/nvidia/current/*.so.? $libs/nvidia/current/*.so "$libs/nvidia/current/libnvidia-nvvm.so.$2"; do link "$file" $libs; done
link /usr/lib/nvidia/current/nvidia-smi /usr/bin
/sbin/ldconfig -X
