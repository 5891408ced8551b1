package agent

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"berth/agent/containerspec"
	"berth/agent/devices"
	"berth/agent/locks"
	"berth/gpu"
	"berth/internal/message"
	"berth/model"
	"berth/runtime"
)

// After its container is gone, a run releases its network, its disk, and last its GPUs. Each action is repeated until it
// succeeds, and meanwhile no other run gets the GPUs. cfg.Crash marks the points for crash tests.

// detachNetwork detaches the network of a run without a container.
func (w *worker) detachNetwork(ctx context.Context, in input) {
	a := w.agent
	a.cfg.Crash(crashBeforeDetach)
	if err := a.cfg.Networks.Detach(ctx, w.run); err != nil {
		w.retryRelease(in, "detach network", fmt.Errorf("can't detach the network: %w", err), killTimeout)
		return
	}

	a.cfg.Crash(crashAfterDetach)
	w.failures = 0
	w.progress.release.failedAt = 0
	w.progress.networkAttached = false
	w.progress.resources = nil
	w.unlockIfUnused()
}

// unmountDisk unmounts the volume of the run, unless another run already uses the
// volume, or deletes the temporary disk of the run. The call may take long, because
// unused blocks are returned to the host.
func (w *worker) unmountDisk(ctx context.Context, in input) {
	a := w.agent
	id := w.progress.mountedDisk
	// TryLock returns the other owner of the lock, or "" on success.
	if a.locks.TryLock(w.run, locks.Volume(id)) == "" {
		ctx, cancel := context.WithTimeout(ctx, prepareTimeout)
		defer cancel()

		a.cfg.Crash(crashBeforeUnmount)
		release := a.cfg.Volumes.Unmount
		if containerspec.IsTemporary(id) {
			release = a.cfg.Volumes.Remove
		} else {
			a.freeInputs(ctx, id)
			w.packResults(ctx, id)
		}

		if err := release(ctx, id); err != nil {
			w.retryRelease(in, "unmount volume", fmt.Errorf("can't unmount volume %s: %w", id, err), killTimeout)
			return
		}

		a.cfg.Crash(crashAfterUnmount)
		a.reportIdleVolume(ctx, id)
	}

	w.failures = 0
	w.progress.release.failedAt = 0
	w.progress.mountedDisk = ""
	w.progress.resources = nil
	a.results.Forget(w.run)
	w.unlockIfUnused()
}

// reportIdleVolume reports the space that an unmounted volume occupies. The cluster can give the rest of the volume's
// size to other runs.
func (a *Agent) reportIdleVolume(ctx context.Context, id string) {
	if containerspec.IsTemporary(id) {
		return
	}
	switch v, err := a.cfg.Volumes.Inspect(ctx, id); {
	case errors.Is(err, runtime.ErrNotFound):
	case err != nil:
		a.warn("failed to read disk usage of unmounted volume; keeping the full volume size reserved", err, "volume", id)
	case !v.Mounted:
		a.reports.Add(model.Report{Volumes: []model.VolumeReport{{ID: id, OnDisk: true, IdleMiB: max(1, v.DiskMiB)}}})
	}
}

// unlockIfUnused releases the locks of the run once its network and volume are
// gone.
func (w *worker) unlockIfUnused() {
	if !w.progress.networkAttached && w.progress.mountedDisk == "" {
		w.agent.unlock(w.run)
	}
}

// releaseDevices releases the devices of a run without a container, after the
// driver shows no process of the run on them.
func (w *worker) releaseDevices(ctx context.Context, in input) {
	a := w.agent
	a.cfg.Crash(crashBeforeRelease)
	releases := w.heldDevices(in)

	// If a process has run, the GPUs' memory must be free too. A container that belongs to no known run may have had one.
	hasRun := in.assignment == nil || w.progress.lifecycle.StartedMS != 0 || in.isRestarting()
	if err := a.devices.CheckUnused(ctx, w.run, releases, hasRun); errors.Is(err, gpu.ErrResetting) {
		w.retryLater("release devices", err) // the devices aren't stuck
		return
	} else if err != nil {
		w.retryRelease(in, "release devices", err, killTimeout)
		return
	}

	w.failures = 0
	a.checkpoint.ReleaseDevices(w.run)
	w.progress.release.done = true
	if len(releases) > 0 {
		a.reports.Add(model.Report{Released: releases})
	}
}

// heldDevices returns the devices that the run has to release.
func (w *worker) heldDevices(in input) []model.DeviceRelease {
	if in.assignment != nil {
		return releasesOf(w.run, in.assignment.Epoch, in.assignment.Devices)
	}
	return w.progress.release.orphanDevices
}

// retryRelease schedules another try. After the timeout it reports the devices as
// stuck, with err as the reason.
func (w *worker) retryRelease(in input, action string, err error, timeout time.Duration) {
	p := &w.progress
	now := w.agent.cfg.Boottime()
	p.release.failedAt = cmp.Or(p.release.failedAt, now)
	w.retryLater(action, err)
	text := message.Plain(w.redact(err).Error())
	if fault, ok := errors.AsType[devices.FaultError](err); ok {
		text = fault.Text
	}

	text = text.Advise("The node will keep trying to release the GPUs")
	releases := w.heldDevices(in)
	if now-p.release.failedAt < timeout || len(releases) == 0 || p.release.reported == text.Message {
		return
	}

	p.release.reported = text.Message
	w.reportStuckDevices(releases, text)
}

// reportStuckDevices tells the cluster why devices can't be released.
func (w *worker) reportStuckDevices(releases []model.DeviceRelease, text message.Text) {
	for i := range releases {
		releases[i].Stuck = true
		releases[i].Text = text
	}
	w.agent.reports.Add(model.Report{Released: releases})
}

// releasesOf returns the releases of a run's devices.
func releasesOf(run string, epoch gpu.Epoch, devices []model.DeviceAllocation) []model.DeviceRelease {
	releases := make([]model.DeviceRelease, len(devices))
	for i, d := range devices {
		releases[i] = model.DeviceRelease{Device: d.UUID, Run: run, Epoch: epoch}
	}
	return releases
}
