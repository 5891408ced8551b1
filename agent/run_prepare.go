package agent

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"berth/agent/checkpoint"
	"berth/agent/containerspec"
	"berth/internal/resume"
	"berth/internal/retry"
	"berth/internal/words"
	"berth/model"
	"berth/runtime"
)

// preparer sets up what a run's container needs from the host before it can be created: its disk, files, network and
// shared directories. Its methods run in the background, concurrently with the runner, the goroutine that manages the
// run. So they must not touch the runner's state.
type preparer struct {
	agent      *Agent
	run        string
	assignment *model.Assignment
	restarting bool         // whether the node is replacing the run's exited container on its own, while offline
	address    string       // where to publish the run's ports
	rdma       runtime.RDMA // set by attachNetwork
}

// prepareResources locks the run's resources, allocates its host ports, and starts a task that mounts the volume and
// attaches the network in parallel. It returns an error only if the checkpoint can't be written.
func (r *runner) prepareResources(ctx context.Context, in input) error {
	if !r.lockResources(in) {
		return nil
	}

	a := r.agent
	assignment := in.assignment
	p := &preparer{
		agent:      a,
		run:        r.run,
		assignment: assignment,
		restarting: in.isRestarting(),
		address:    a.cfg.Publish.Address(),
	}

	ports, err := p.hostPorts(checkpoint.PortConflict{}) // no port is known to be taken yet
	if errors.Is(err, checkpoint.ErrNoPorts) {
		r.failOrRetry(in, "prepare", &failure{
			reason:  reasonNoPort,
			message: "node " + a.cfg.Facts.Name + " is out of ports",
			err:     err,
		})
		return nil
	}
	if err != nil {
		return err
	}

	// Even a failed attempt can leave the network attached or the disk mounted, so both need cleaning up from here on.
	r.progress.networkAttached = true
	r.progress.mountedDisk = containerspec.DiskID(r.run, containerspec.VolumeID(assignment))

	// Tell the user what has to be copied to the disk, and allow extra time for it. That may be files that the user
	// uploaded, and inputs, which are the results of the jobs that this run depends on.
	copyMiB := assignment.InputsMiB
	if upload := assignment.Spec.Upload; upload != nil {
		copyMiB += upload.Size >> 20
		message := fmt.Sprintf("copying uploaded files to the volume (%s compressed)", words.Bytes(upload.Size))
		r.reportDelay(in, reasonUpload, message)
	}
	// If an earlier attempt to copy the inputs failed, keep showing that error instead.
	if assignment.InputsMiB > 0 && r.progress.reason != model.ReasonInputsFailed {
		r.reportDelay(in, reasonInputs, "copying results from upstream jobs to the volume")
	}
	timeout := prepareTimeout + time.Duration(copyMiB)*resume.MaxTimePerMiB

	// The outer function runs in the background. The one that it returns runs afterward, on the runner's goroutine.
	image := r.progress.image
	r.startTask(ctx, &r.prepareTask, timeout, func(ctx context.Context) func(input) {
		var resources containerspec.Resources // the concurrent steps fill in different fields
		var volumeFailure *failure
		var mounting sync.WaitGroup
		mounting.Go(func() {
			volumeFailure = p.prepareDisk(ctx, image, &resources, &r.startup.inputBytes)
		})

		networkFailure, moved := p.attachNetwork(ctx, ports, &resources)
		shareFailure := p.findShares(&resources)
		p.mountCache(ctx, &resources)
		mounting.Wait()

		return func(in input) {
			r.finishPreparing(in, &resources, moved, volumeFailure, networkFailure, shareFailure)
		}
	})
	return nil
}

// lockResources tries to lock the run's volume and ports, and reports whether it did. If not, it schedules a retry.
func (r *runner) lockResources(in input) bool {
	a := r.agent
	a.mu.Lock()
	r.waitingForLock = true // an unlock only wakes runners that have this set, so set it before TryLock
	a.mu.Unlock()

	// TryLock returns the ID of whoever holds one of the locks, or "" if it got them all.
	holder := a.locks.TryLock(r.run, locksOf(in.assignment)...)

	// The holder may be a file container, a helper that lets users copy files from a stopped instance's volume. If so,
	// stop it, because the run takes priority. Close does nothing for any other holder.
	wasFileContainer := a.files.Close(holder, errInstanceStarting)
	if wasFileContainer {
		r.progress.retryAt = a.cfg.Boottime() + retry.MinBackoff // unlocking the volume triggers an earlier retry
		return false
	}

	if holder != "" {
		r.reportDelay(in, reasonInUse, fmt.Sprintf("waiting for %s to release the volume or ports", holder))
		r.retryLater("prepare", fmt.Errorf("in use by %s", holder))
		return false
	}

	a.mu.Lock()
	r.waitingForLock = false
	a.mu.Unlock()
	return true
}

// prepareDisk mounts the run's disk, and puts its uploaded files and its inputs on it.
func (p *preparer) prepareDisk(
	ctx context.Context, image string, resources *containerspec.Resources, inputBytes *atomic.Int64,
) *failure {
	stopPrefetch := p.prefetchUpload(ctx)
	defer stopPrefetch()

	if f := p.mountDisk(ctx, image, resources); f != nil {
		return f
	}
	if f := p.provideUpload(ctx, image, resources); f != nil {
		return f
	}
	p.beginMetrics(ctx, resources)
	return p.fetchInputs(ctx, image, resources, inputBytes)
}

// finishPreparing handles the result of prepareResources. moved holds the host ports that had to be changed, keyed by
// port name. failures has one entry per step, which is nil if the step succeeded.
func (r *runner) finishPreparing(
	in input, resources *containerspec.Resources, moved map[string]int, failures ...*failure,
) {
	for name, port := range moved {
		message := fmt.Sprintf("port %s moved to %d because another process on node %s is using the previous port",
			name, port, r.agent.cfg.Facts.Name)
		r.runLog().Warn("published port is in use by another process; assigned a new one",
			"port", name, "host_port", port)
		r.reportDelay(in, reasonPortMoved, message)
		r.progress.runningNotes += "; " + message // repeat it once the run is running, so that the user sees it
	}

	r.logEmptiedCache(resources)
	r.progress.diskDir = resources.Disk

	if f := worstFailure(failures); f != nil {
		r.handlePrepareError(in, f)
		return
	}

	if resources.Inputs != "" && !in.isRestarting() {
		r.noteSkippedInputs(resources.Inputs)
	}

	r.resetFailures()
	r.progress.resources = resources
}

// worstFailure returns the first permanent failure, or else the first that isn't nil. It returns nil if all are nil.
func worstFailure(failures []*failure) *failure {
	for _, f := range failures {
		if f != nil && f.permanent {
			return f
		}
	}
	return cmp.Or(failures...)
}

// handlePrepareError retries, requeues or fails the run, depending on the cause of f.
func (r *runner) handlePrepareError(in input, f *failure) {
	switch {
	case errors.Is(f.err, errNoImageUser) && runtime.IsUnavailable(f.err): // the runtime couldn't be asked for the user
		r.retryRuntime(in, f.err)
	case errors.Is(f.err, errNoImageUser) && errors.Is(f.err, runtime.ErrNotFound):
		r.progress.image = "" // the image was removed, so find or pull it again
		r.failOrRetry(in, "read image user", f)
	case f.reason == model.ReasonNodeNotReady:
		// Requeue the run, and give the scheduler fresh data about this node.
		r.agent.checkHardwareNow()
		r.progress.end = newEndReport(in.assignment, model.PhaseStopped, f.reason, f.message+": "+f.err.Error())
	case f.couldBeHostFault() && !r.isCausedByFullDisk(f.err):
		// The node's start test checks whether any container at all could start here.
		if fault := r.agent.startTest.Fault(); fault != nil {
			// The test has failed, so the node is at fault. Requeue the run, which doesn't use up one of its restarts.
			r.progress.end = newEndReport(in.assignment, model.PhaseStopped, model.ReasonNodeNotReady, fault.Message)
			return
		}

		// Ask monitorHost to run the test now. If the test fails, the run's next attempt takes the branch above.
		r.agent.startTest.Require()
		retry.Notify(r.agent.hostCheckNow)
		r.failOrRetry(in, "prepare", f)
	default:
		r.failOrRetry(in, "prepare", f)
	}
}

// findShares adds the run's shared directories to resources. It fails if any of them is unavailable.
func (p *preparer) findShares(resources *containerspec.Resources) *failure {
	for _, mount := range p.assignment.Spec.Shares {
		share := p.agent.shares.Find(mount.Name)
		if share.Problem != "" {
			return &failure{
				reason:  reasonNoShare,
				message: fmt.Sprintf("share %s is unavailable on node %s", mount.Name, p.agent.cfg.Facts.Name),
				err:     errors.New(share.Problem),
			}
		}

		resources.Shares = append(resources.Shares, runtime.Mount{
			Source:   share.Path,
			Target:   mount.Target,
			ReadOnly: share.ReadOnly,
			Share:    true,
			Private:  p.agent.shares.PrivateDirs(share),
		})

		// Note which of the shares are Hugging Face caches.
		if slices.Contains(*p.agent.hubCaches.Load(), mount.Name) {
			resources.HubCaches = append(resources.HubCaches, mount.Target)
		}
	}
	return nil
}
