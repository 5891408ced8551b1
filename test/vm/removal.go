package main

import (
	"context"
	"errors"
)

// takeSnapshot records the state of a host without berth, once it has finished booting.
func (h *hostTest) takeSnapshot(ctx context.Context) error {
	_, err := h.shWith(ctx, snapshotFunctions, "systemctl is-system-running --wait || true; snapshot > /root/snapshot")
	return err
}

// removeAndReinstall returns a step that removes the package while runs are active, and then installs it again. remove
// and install are the shell commands for that.
func removeAndReinstall(remove, install string) func(context.Context, *hostTest) error {
	return func(ctx context.Context, h *hostTest) error {
		before, err := h.instanceField(ctx, "box", "run")
		if err != nil {
			return err
		}

		// Start a job that saves its work on SIGTERM and then exits with 0, which must not count as a success. Also
		// write two files in box without syncing them. The removal must not lose those.
		const work = `berth run -d saver --template hog --gpus 0 --cpus 0.5 --memory 64MiB --storage 64MiB --stop-grace 5m -- \
	/bin/sh -c "trap 'echo saving; sleep 15; echo saved; exit 0' TERM; echo working; while :; do sleep 1; done"
timeout 120 bash -c "until berth logs saver | grep -q working; do sleep 0.5; done"
berth exec box -- sh -c 'echo volume > /data/kept; echo root > /etc/kept'`
		if _, err := h.sh(ctx, "%s", work); err != nil {
			return err
		}

		// The removal must leave the host as it was before the installation.
		if _, err := h.sh(ctx, "%s", remove); err != nil {
			return err
		}
		if err := h.expectSilence(ctx, snapshotFunctions, "snapshot | diff /root/snapshot -; unclean_volumes"); err != nil {
			return err
		}

		// A new installation must bring back the files, the job's log and its outcome.
		if _, err := h.sh(ctx, "%s", install); err != nil {
			return err
		}
		if err := h.waitForNewRun(ctx, "box", before); err != nil {
			return err
		}
		err = errors.Join(
			h.expect(ctx, "volume\nroot", "berth exec box -- cat /data/kept /etc/kept"),
			h.expect(ctx, "saving\nsaved", "berth logs saver | grep -x 'sav.*'"),
			h.eventually(ctx, minute, "exit_unknown", "berth get saver -o json"),
		)
		if err != nil {
			return err
		}

		if _, err := h.sh(ctx, "berth rm saver --yes --wait --timeout 120s"); err != nil {
			return err
		}
		h.pid, err = h.containerPID(ctx, "box")
		return err
	}
}
