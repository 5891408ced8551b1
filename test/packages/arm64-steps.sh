#!/usr/bin/env bash
# The steps of arm64.sh.
# shellcheck source=test/packages/steps.sh
. /root/steps.sh
trap '(($? == 0)) || journalctl --no-pager -n 40 -u berthd -u berth-guard' EXIT

# import_image imports an image with this system's static busybox.
import_image() {
	mkdir -p /root/image/layer/bin
	cd /root/image
	cp /usr/bin/busybox layer/bin/
	local applet sum
	for applet in sh sleep uname grep cat; do ln -s busybox "layer/bin/$applet"; done
	tar -C layer -cf layer.tar bin
	sum=$(sha256sum layer.tar | cut -d' ' -f1)
	mv layer.tar "$sum.tar"
	printf '{"architecture":"arm64","os":"linux","config":{"Env":["PATH=/bin"]},"rootfs":{"type":"layers","diff_ids":["sha256:%s"]}}' "$sum" >config.json
	printf '[{"Config":"config.json","Layers":["%s.tar"],"RepoTags":["box:latest"]}]' "$sum" >manifest.json
	tar -cf image.tar config.json manifest.json "$sum.tar"
	berth image import image.tar
}

daemon_pid() { systemctl show --property MainPID --value berthd; }

# A file in the memory of the container shows that the container is still the same.
check_same_container() { eventually alive berth exec box -- cat /dev/shm/mark; }

expect 16384 getconf PAGESIZE
write_configuration
expect "installed berth" sh /mnt/install.sh
systemctl is-active --quiet berthd
eventually 200 curl --silent --write-out '%{http_code}' 127.0.0.1:7180/readyz
passed "install.sh installs the .deb; berthd is ready under systemd, with pages of 16 KiB"

import_image
echo '{"name": "box", "image": "box:latest", "kind": "interactive", "command": ["sleep", "9999"], "volume_path": "/data", "restart_policy": {"mode": "on-loss"}}' >box.json
berth template create -f box.json
berth up box --template box --gpus 1 --cpus 0.5 --memory 256MiB --storage 64MiB --timeout 10m
expect aarch64 berth exec box -- sh -c 'echo alive >/dev/shm/mark && echo data >/data/file && uname -m'
expect $'Seccomp:\t2' berth exec box -- grep Seccomp: /proc/self/status
expect 268435456 berth exec box -- cat /sys/fs/cgroup/memory.max
passed "a container runs with a simulated GPU, a volume, a memory limit and a seccomp filter"
berth admin doctor || true

expect Removing dpkg --remove berth
[[ $(daemon_pid) == 0 && -z $(nft list tables | grep -v berth-routing) && $(</proc/mounts) != *berth* ]]
rpm --install --nodeps /mnt/*.rpm # Debian's rpm doesn't know the packages of dpkg
systemctl is-active --quiet berthd
eventually data berth exec box -- sh -c 'echo alive >/dev/shm/mark && cat /data/file'
passed "the .rpm takes the place of the .deb, starts berthd, and the instance restarts with its files"

before=$(daemon_pid)
rpm --reinstall --nodeps /mnt/*.rpm
[[ $(daemon_pid) != "$before" && $(daemon_pid) != 0 ]]
check_same_container
rpm --erase berth
[[ $(daemon_pid) == 0 ]]
passed "rpm restarts berthd when it replaces the package, and stops berthd when it removes the package"

expect Purging dpkg --purge berth
[[ ! -e /var/lib/berth && ! -e /etc/berth ]]
passed "a purge deletes the data; all steps passed"
