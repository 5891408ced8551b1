package agent

import (
	"context"
	"errors"
	"fmt"

	"berth/agent/images"
	"berth/model"
	"berth/runtime/logwriter"
)

// A run's GPUs or their driver can be too old in two ways. If the image says what it requires, the run is refused
// before it starts. Otherwise, the run gets a warning once one of its programs loads a CUDA runtime that's too new.

// checkImageRequirement reports whether the run's GPUs meet its image's requirement. If they don't, it ends the run. If
// it can't tell, it schedules a retry.
func (r *runner) checkImageRequirement(ctx context.Context, in input) bool {
	a := in.assignment
	if len(a.Devices) == 0 || !a.Spec.ChecksImageRequirement() {
		return true
	}

	requirement, err := r.agent.images.Requirement(ctx, a.Spec.ImageDigest)
	if errors.Is(err, images.ErrMissing) {
		r.handleMissingImage(in, err)
		return false
	}
	if err != nil {
		r.retryRuntime(in, err)
		return false
	}

	for _, gpu := range r.agent.devices.CUDA(a.Devices) {
		if requirement.Allows(gpu) {
			continue
		}

		// The cluster requeues a stopped run, and the scheduler then picks GPUs that meet the requirement. But a
		// requirement that's too long to report never reaches the scheduler, which could keep picking the wrong GPUs.
		// In that case, fail the run.
		phase := model.PhaseStopped
		if !images.CanReport(requirement) {
			phase = model.PhaseFailed
		}

		message := fmt.Sprintf("image %s requires %.200s, but %s has %s",
			a.Spec.Image, requirement.Unmet(gpu), r.agent.cfg.Facts.Name, gpu)
		r.progress.end = newEndReport(a, phase, model.ReasonImageIncompatible, message)
		return false
	}
	return true
}

// explainTooNewCUDA says why a program for a major CUDA version can't use a run's GPUs, or returns "" if it can.
func (a *Agent) explainTooNewCUDA(assignment *model.Assignment, major int) string {
	if major == 0 { // the run isn't known to have used CUDA
		return ""
	}

	for _, gpu := range a.devices.CUDA(assignment.Devices) {
		if text := gpu.ExplainTooNew(major, a.cfg.Facts.Name); text != "" {
			return text
		}
	}
	return ""
}

// warnOfTooNewCUDA is like explainTooNewCUDA, but also adds the explanation to the log of the running container, once.
func (a *Agent) warnOfTooNewCUDA(assignment *model.Assignment, major int) string {
	text := a.explainTooNewCUDA(assignment, major)
	if text == "" {
		return ""
	}

	a.mu.Lock()
	r := a.runners[assignment.Run]
	a.mu.Unlock()

	if r != nil && !r.cudaWarningLogged.Load() {
		logged := logwriter.NoteRunning(a.LogPath(assignment.Run), "warning: "+text)
		r.cudaWarningLogged.Store(logged)
	}
	return text
}

// addCUDAWarning adds a warning to end, the run's final report, if one of the run's programs couldn't use the GPUs. It
// returns the warning if the run's log doesn't have it yet, and "" otherwise.
func (r *runner) addCUDAWarning(end *model.RunReport, in input) (forLog string) {
	alreadyAdded := end.NeedsCUDA != 0
	if in.assignment == nil || !in.hasExitStatus() || alreadyAdded {
		return ""
	}

	major := in.container.Exit.CUDAMajor
	text := r.agent.explainTooNewCUDA(in.assignment, major)
	if text == "" {
		return ""
	}

	end.NeedsCUDA = major
	end.Message += "; " + text
	if r.cudaWarningLogged.Load() {
		return ""
	}
	return text
}
