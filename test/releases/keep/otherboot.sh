#!/usr/bin/env bash
# Runs a command with a made-up boot id. So the kept data is from another boot for every test, also on this machine.
set -euo pipefail
work=$(mktemp -d)
trap 'rm -r "$work"' EXIT
cat /proc/sys/kernel/random/uuid >"$work/id"
mkdir "$work/proc"
# The copies of other tests' mounts would keep their disks busy, so the new namespace drops them.
# The kernel lets containers mount /proc only if the namespace has a mount of it in which no file is covered.
unshare --mount --propagation slave sh -ec '
findmnt --raw --noheadings --output TARGET | grep -E "^/(tmp|run/berth-containerd)/" | tac | while read -r copy; do
	case "$0 $PWD/" in *"$copy"/*) continue ;; esac
	umount --lazy "$copy" || ! mountpoint --quiet "$copy"
done
mount -t proc proc "$0/proc"
mount --bind "$0/id" /proc/sys/kernel/random/boot_id
exec "$@"' "$work" "$@"
