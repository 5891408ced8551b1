# shellcheck shell=bash
# Functions for comparing a host before berth's installation and after its removal.

# snapshot prints the host's firewall, interfaces, mounts, units and processes.
snapshot() {
	nft --stateless list ruleset | sed '/^table inet berth-routing {/,/^}/d' # it stays as long as forwarding does
	iptables-save | sed '/^#/d; s/ \[[0-9:]*\]$//'
	ip -o link | cut -d: -f2
	ip -4 route show table all
	ip rule
	findmnt --list --noheadings --output TARGET,FSTYPE | grep -vE '^/run/(user|credentials)/|binfmt_misc' | sort
	losetup --list
	systemctl list-units --all --plain --no-legend '*berth*'
	systemctl list-units --failed --plain --no-legend
	systemctl list-unit-files --state=enabled --no-legend
	find /etc/systemd /run/systemd/transient /sys/fs/cgroup -name '*berth*' ! -path '*/berthd.service.d*'
	find /run -maxdepth 1 -name 'berth*'
	pgrep --list-name 'berth|contain' || true
}

# unclean_volumes prints the volumes that weren't unmounted cleanly.
unclean_volumes() {
	local image header
	for image in /var/lib/berth/volumes/images/*.img; do
		header=$(dumpe2fs -h "$image" 2>&1)
		[[ $header == *"state:         clean"* && $header != *needs_recovery* ]] || echo "$image needs recovery"
	done
}
