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

// Once its container is gone, a run releases its network, then its disk, and finally its GPUs. Each step is retried
// until it succeeds, and no other run can use the GPUs before the last step is done. The methods belong to the runner,
// the goroutine that manages the run. Calls to cfg.Crash only have an effect in tests.

// detachNetwork detaches the network of a run that no longer has a container.
func (r *runner) detachNetwork(ctx context.Context, in input) {
	a := r.agent
	a.cfg.Crash(crashBeforeDetach)
	if err := a.cfg.Networks.Detach(ctx, r.run); err != nil {
		r.retryRelease(in, "detach network", fmt.Errorf("can't detach the network: %w", err), killTimeout)
		return
	}

	a.cfg.Crash(crashAfterDetach)
	r.failures = 0
	r.progress.release.failedAt = 0
	r.progress.networkAttached = false
	r.progress.resources = nil
	r.unlockIfUnused()
}

// unmountDisk unmounts the run's volume, or deletes its disk if that's temporary. It can take a long time, because
// unused blocks are returned to the host.
func (r *runner) unmountDisk(ctx context.Context, in input) {
	a := r.agent
	id := r.progress.mountedDisk

	// If another run holds the volume's lock, it's already using the volume, so leave it mounted.
	otherHolder := a.locks.TryLock(r.run, locks.Volume(id))
	gotLock := otherHolder == ""
	if gotLock {
		ctx, cancel := context.WithTimeout(ctx, prepareTimeout)
		defer cancel()

		a.cfg.Crash(crashBeforeUnmount)
		if err := r.releaseDisk(ctx, id); err != nil {
			r.retryRelease(in, "unmount volume", fmt.Errorf("can't unmount volume %s: %w", id, err), killTimeout)
			return
		}

		a.cfg.Crash(crashAfterUnmount)
		a.reportIdleVolume(ctx, id)
	}

	r.failures = 0
	r.progress.release.failedAt = 0
	r.progress.mountedDisk = ""
	r.progress.resources = nil
	a.results.Forget(r.run) // drop what's cached in memory about the run's results
	r.unlockIfUnused()
}

// releaseDisk unmounts a volume, or deletes a temporary disk. The run must hold the disk's lock.
func (r *runner) releaseDisk(ctx context.Context, id string) error {
	a := r.agent

	// A temporary disk is scratch space for a run that has no volume, so nothing on it is meant to outlive the run.
	if containerspec.IsTemporary(id) {
		return a.cfg.Volumes.Remove(ctx, id)
	}

	a.freeInputs(ctx, id)
	if volume, err := a.cfg.Volumes.Inspect(ctx, id); err == nil && volume.Mounted {
		a.linkPendingOutputs(ctx, id, volume.Path)
		r.packResults(ctx, id, volume.Path)
	}
	return a.cfg.Volumes.Unmount(ctx, id)
}

// reportIdleVolume reports how much space an unmounted volume actually takes, so that the cluster can give the rest of
// its size to other runs.
func (a *Agent) reportIdleVolume(ctx context.Context, id string) {
	if containerspec.IsTemporary(id) {
		return
	}

	volume, err := a.cfg.Volumes.Inspect(ctx, id)
	if errors.Is(err, runtime.ErrNotFound) {
		return
	}
	if err != nil {
		a.warn("failed to read disk usage of unmounted volume; keeping the full volume size reserved",
			err, "volume", id)
		return
	}
	if volume.Mounted {
		return
	}

	// Report at least 1 MiB, because an IdleMiB of 0 would leave the cluster assuming that the volume is in use.
	report := model.VolumeReport{ID: id, OnDisk: true, IdleMiB: max(1, volume.DiskMiB)}
	a.reports.Add(model.Report{Volumes: []model.VolumeReport{report}})
}

// unlockIfUnused releases the run's locks once its network is detached and its volume is unmounted.
func (r *runner) unlockIfUnused() {
	if !r.progress.networkAttached && r.progress.mountedDisk == "" {
		r.agent.unlock(r.run)
	}
}

// releaseDevices releases the devices of a run that no longer has a container, once the driver shows none of the run's
// processes on them.
func (r *runner) releaseDevices(ctx context.Context, in input) {
	a := r.agent
	a.cfg.Crash(crashBeforeRelease)
	releases := r.heldDevices(in)

	// If the run may have started a process, CheckUnused also requires the GPUs' memory to be free. Without an
	// assignment from the cluster, the agent can't rule that out.
	mayHaveStarted := in.assignment == nil || r.progress.lifecycle.StartedMS != 0 || in.isRestarting()
	err := a.devices.CheckUnused(ctx, r.run, releases, mayHaveStarted)
	if errors.Is(err, gpu.ErrResetting) {
		r.retryLater("release devices", err) // a reset in progress doesn't mean that the devices are stuck
		return
	}
	if err != nil {
		r.retryRelease(in, "release devices", err, killTimeout)
		return
	}

	r.failures = 0
	a.checkpoint.ReleaseDevices(r.run)
	r.progress.release.done = true
	if len(releases) > 0 {
		a.reports.Add(model.Report{Released: releases})
	}
}

// heldDevices returns the devices that the run has to release. They come from the run's assignment or, if there is
// none, from the labels that its container had.
func (r *runner) heldDevices(in input) []model.DeviceRelease {
	if in.assignment != nil {
		return releasesOf(r.run, in.assignment.Epoch, in.assignment.Devices)
	}
	return r.progress.release.orphanDevices
}

// retryRelease schedules a retry of a failed cleanup step. Once the step has been failing for stuckAfter, it also
// reports the run's devices as stuck, with err as the reason.
func (r *runner) retryRelease(in input, action string, err error, stuckAfter time.Duration) {
	p := &r.progress
	now := r.agent.cfg.Boottime()
	p.release.failedAt = cmp.Or(p.release.failedAt, now)
	r.retryLater(action, err)

	text := message.Plain(r.redact(err).Error())
	if fault, ok := errors.AsType[devices.FaultError](err); ok {
		text = fault.Text
	}
	text = text.Advise("The node will keep trying to release the GPUs")

	releases := r.heldDevices(in)
	stuck := len(releases) > 0 && now-p.release.failedAt >= stuckAfter
	alreadyReported := p.release.reported == text.Message
	if !stuck || alreadyReported {
		return
	}

	p.release.reported = text.Message
	r.reportStuckDevices(releases, text)
}

// reportStuckDevices tells the cluster why devices can't be released.
func (r *runner) reportStuckDevices(releases []model.DeviceRelease, text message.Text) {
	for i := range releases {
		releases[i].Stuck = true
		releases[i].Text = text
	}
	r.agent.reports.Add(model.Report{Released: releases})
}

// releasesOf returns a DeviceRelease for each of a run's devices.
func releasesOf(run string, epoch gpu.Epoch, devices []model.DeviceAllocation) []model.DeviceRelease {
	releases := make([]model.DeviceRelease, len(devices))
	for i, d := range devices {
		releases[i] = model.DeviceRelease{Device: d.UUID, Run: run, Epoch: epoch}
	}
	return releases
}
