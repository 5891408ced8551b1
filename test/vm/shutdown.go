package main

import "context"

// rebootSlowly reboots the host while two jobs with a long grace period run. One needs more time to save its work than
// TimeoutStopSec of berthd.service allows, and the other needs more than the operator's limit.
func (h *hostTest) rebootSlowly(ctx context.Context) error {
	const start = `cp /etc/berth/berthd.toml /root/berthd.toml
sed -i '/^max_shutdown_grace/d; 1i max_shutdown_grace = "100s"' /etc/berth/berthd.toml
systemctl reload berthd
for seconds in 70 150; do
	berth run -d save$seconds --template hog --gpus 0 --cpus 0.5 --memory 64MiB --storage 64MiB --stop-grace 10m -- \
		/bin/sh -c "trap 'echo saving; sleep $seconds; echo saved; exit' TERM; echo working; while :; do sleep 1; done"
	timeout 120 bash -c "until berth logs save$seconds | grep -q working; do sleep 0.5; done"
done`
	if _, err := h.sh(ctx, "%s", start); err != nil {
		return err
	}
	if err := h.reboot(ctx); err != nil {
		return err
	}

	const outcome = `for job in save70 save150; do echo $job: $(berth logs $job | grep -x 'sav.*'). ; done`
	if err := h.eventually(ctx, 2*minute, "save70: saving saved.\nsave150: saving.", outcome); err != nil {
		return err
	}
	_, err := h.sh(ctx, "berth rm save70 save150 --yes --wait --timeout 120s; cp /root/berthd.toml /etc/berth/berthd.toml; systemctl reload berthd")
	return err
}
