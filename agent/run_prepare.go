package agent

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"berth/agent/checkpoint"
	"berth/agent/containerspec"
	"berth/internal/resume"
	"berth/internal/retry"
	"berth/internal/words"
	"berth/model"
	"berth/runtime"
)

// preparer mounts a run's volume and attaches its network. Its methods run concurrently with the runner's loop, so they
// must not touch the runner's state.
type preparer struct {
	agent      *Agent
	run        string
	assignment *model.Assignment
	isRestart  bool         // whether this is a local restart
	address    string       // where to publish the run's ports
	rdma       runtime.RDMA // set by attachNetwork
}

// prepareResources locks the run's resources, allocates its host ports, and starts a task that mounts the volume and
// attaches the network in parallel. It returns an error only if the checkpoint can't be written.
func (r *runner) prepareResources(ctx context.Context, in input) error {
	a := r.agent
	assignment := in.assignment

	a.mu.Lock()
	r.waitsForLock = true // set before TryLock, so that no unlock is missed
	a.mu.Unlock()

	// If a file container (which serves file copies of a stopped instance) holds the volume, end it.
	other := a.locks.TryLock(r.run, locksOf(assignment)...)
	if a.files.Close(other, errCopyDisplaced) {
		r.progress.retryAt = a.cfg.Boottime() + retry.MinBackoff // or earlier, when the volume is unlocked
		return nil
	}

	if other != "" {
		r.reportDelay(in, reasonInUse, fmt.Sprintf("waiting for %s to release the volume or ports", other))
		r.retryLater("prepare", fmt.Errorf("in use by %s", other))
		return nil
	}

	a.mu.Lock()
	r.waitsForLock = false
	a.mu.Unlock()

	p := &preparer{
		agent:      a,
		run:        r.run,
		assignment: assignment,
		isRestart:  in.isRestarting(),
		address:    a.cfg.Publish.Address(),
	}

	ports, err := p.hostPorts(checkpoint.PortConflict{})
	if errors.Is(err, checkpoint.ErrNoPorts) {
		r.failOrRetry(in, "prepare", &failure{
			reason:  reasonNoPort,
			message: "node " + a.cfg.Facts.Name + " is out of ports",
			err:     err,
		})
		return nil
	} else if err != nil {
		return err
	}

	r.progress.networkAttached, r.progress.mountedDisk = true, containerspec.DiskID(r.run, containerspec.VolumeID(assignment))
	image := r.progress.image
	if upload := assignment.Spec.Upload; upload != nil {
		r.reportDelay(in, reasonUpload, fmt.Sprintf("copying uploaded files to the volume (%s compressed)", words.Bytes(upload.Size)))
	}
	if assignment.InputsMiB > 0 && r.progress.reason != model.ReasonInputsFailed {
		r.reportDelay(in, reasonInputs, "copying results from upstream jobs to the volume")
	}

	mib := assignment.InputsMiB + cmp.Or(assignment.Spec.Upload, &model.Upload{}).Size>>20
	timeout := prepareTimeout + time.Duration(mib)*resume.MaxTimePerMiB
	r.startTask(ctx, &r.prepareTask, timeout, func(ctx context.Context) func(input) {
		var resources containerspec.Resources
		var volumeFailure *failure
		var mounting sync.WaitGroup
		mounting.Go(func() {
			if volumeFailure = p.mountDisk(ctx, image, &resources); volumeFailure == nil {
				volumeFailure = p.provideUpload(ctx, image, &resources)
			}
			if volumeFailure == nil {
				volumeFailure = p.fetchInputs(ctx, image, &resources, &r.startup.inputBytes)
			}
		})

		networkFailure, moved := p.attachNetwork(ctx, ports, &resources)
		shareFailure := p.findShares(&resources)
		p.mountCache(ctx, &resources)
		mounting.Wait()
		return func(in input) { r.finishPreparing(in, &resources, moved, volumeFailure, networkFailure, shareFailure) }
	})
	return nil
}

// finishPreparing stores the result of prepareResources.
func (r *runner) finishPreparing(in input, resources *containerspec.Resources, moved map[string]int, failures ...*failure) {
	for name, port := range moved {
		message := fmt.Sprintf("port %s moved to %d because another process on node %s is using the previous port",
			name, port, r.agent.cfg.Facts.Name)
		r.runLog().Warn("published port is in use by another process; assigned a new one", "port", name, "host_port", port)
		r.reportDelay(in, reasonPortMoved, message)
		r.progress.runningNotes += "; " + message // repeat it once the run is running, so that the user sees it
	}

	failures = slices.DeleteFunc(failures, func(f *failure) bool { return f == nil })
	if len(failures) > 0 {
		permanent := slices.IndexFunc(failures, func(f *failure) bool { return f.permanent })
		r.handlePrepareError(in, failures[max(0, permanent)])
		return
	}

	if resources.Inputs != "" && !in.isRestarting() {
		r.noteSkippedInputs(resources.Inputs)
	}

	r.resetFailures()
	r.progress.resources = resources
}

func (r *runner) handlePrepareError(in input, f *failure) {
	switch {
	case errors.Is(f.err, errNoImageUser) && runtime.IsUnavailable(f.err):
		r.retryRuntime(in, f.err)
	case errors.Is(f.err, errNoImageUser) && errors.Is(f.err, runtime.ErrNotFound):
		r.progress.image = "" // the image was removed, so find or pull it again
		r.failOrRetry(in, "read image user", f)
	case f.reason == model.ReasonHostNotReady:
		// Requeue the run, and give the scheduler fresh data about this node.
		r.agent.checkHardwareNow()
		r.progress.end = newEndReport(in.assignment, model.PhaseStopped, f.reason, f.message+": "+f.err.Error())
	case f.canHostBeCause():
		if fault := r.agent.startTest.Fault(); fault != nil {
			// No container can start on this node. Requeue the run, which doesn't use up one of its restarts.
			r.progress.end = newEndReport(in.assignment, model.PhaseStopped, model.ReasonHostNotReady, fault.Message)
			return
		}

		// Test whether any container can start on this node. The next attempt picks up the result above.
		r.agent.startTest.Require()
		retry.Notify(r.agent.hostCheckNow)
		r.failOrRetry(in, "prepare", f)
	default:
		r.failOrRetry(in, "prepare", f)
	}
}

// findShares adds the run's shared directories to resources. It fails if any of them is unavailable.
func (p *preparer) findShares(r *containerspec.Resources) *failure {
	for _, m := range p.assignment.Spec.Shares {
		share := p.agent.shares.Find(m.Name)
		if share.Problem != "" {
			return &failure{
				reason:  reasonNoShare,
				message: fmt.Sprintf("share %s is unavailable on node %s", m.Name, p.agent.cfg.Facts.Name),
				err:     errors.New(share.Problem),
			}
		}

		r.Shares = append(r.Shares, runtime.Mount{
			Source:   share.Path,
			Target:   m.Target,
			ReadOnly: share.ReadOnly,
			Share:    true,
		})

		if slices.Contains(*p.agent.hubCaches.Load(), m.Name) {
			r.HubCaches = append(r.HubCaches, m.Target)
		}
	}
	return nil
}
