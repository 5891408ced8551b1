package native

import (
	"context"
	"fmt"
	"slices"
	"time"

	"berth/api"
	"berth/internal/words"
	"berth/model"
)

// addIdleGPUs explains why a run with idle GPUs hasn't been stopped, both for the run being explained and for the runs
// blocking it. It has to ask the nodes, since only they know how a run is being used.
func addIdleGPUs(ctx context.Context, v *api.View, why *model.Explanation) {
	// texts maps each run's ID to the field in why that will hold the run's explanation.
	texts := map[string]*string{why.Run: &why.Idle}
	if why.Queue != nil {
		why.Queue.InTheWay = slices.Clone(why.Queue.InTheWay)
		for i := range why.Queue.InTheWay {
			blocking := &why.Queue.InTheWay[i]
			texts[blocking.Run] = &blocking.Idle
		}
	}

	// Keep only the running GPU runs that the caller can see, and collect the nodes to ask about them.
	var nodes []string
	for id := range texts {
		run := v.Run(id)
		running := run != nil && run.Phase == model.PhaseRunning && run.Desired == model.RunDesiredRunning
		if !running || len(run.Devices) == 0 || !v.CanSee(run.Workspace) {
			delete(texts, id)
			continue
		}
		if v.Node(run.Node).Reachable && !slices.Contains(nodes, run.Node) {
			nodes = append(nodes, run.Node)
		}
	}

	// describe is called for each usage sample that a node returns. It ignores samples of other nodes' runs.
	describe := func(node string, sample model.RunSample) {
		text := texts[sample.Run]
		if text == nil {
			return
		}
		if run := v.Run(sample.Run); run.Node == node {
			*text = describeIdleGPUs(run, &sample, v.Now())
		}
	}

	// Ignore errors, because the explanation is still useful without samples.
	_, _ = askNodes(ctx, v, nodes, runSamplesTimeout, model.NodeService.RunSamples, describe)
}

// describeIdleGPUs says how long a run's GPUs have been idle and why it hasn't been stopped. It returns an empty string
// if the GPUs are in use.
func describeIdleGPUs(run *model.Run, sample *model.RunSample, now time.Time) string {
	if sample.Idle == nil {
		_, known := sample.Values[model.RunGPUUtilization]
		if !known && run.Spec.IdleTimeout > 0 && !run.Spec.IsService() {
			return "GPU utilization is unknown, so the idle timeout doesn't apply"
		}
		return ""
	}

	idleFor := now.Sub(sample.Idle.GPUsIdleSince)
	if idleFor < time.Minute {
		return ""
	}
	return fmt.Sprintf("GPUs idle for %s; %s", words.RoughDuration(idleFor), describeIdleStop(run, sample.Idle))
}

// describeIdleStop says when a run with idle GPUs will be stopped, or why it won't be.
func describeIdleStop(run *model.Run, idle *model.IdleSample) string {
	stop := idle.UnusedSince.Add(time.Duration(run.Spec.IdleTimeout) * time.Second)
	if warning := run.Warnings.Of(model.ReasonIdle); warning != nil {
		stop = warning.EndsAt // the stop has already been announced for this time
	}

	// IsIdleInBusyGang means that related work keeps the run alive. Despite the name, it's also set for runs that
	// aren't in a gang (a job with several containers, or ranks).
	hasBusyRelatives := run.IsIdleInBusyGang
	inGang := run.Group != ""

	switch {
	case run.Spec.IdleTimeout == 0:
		return "no idle timeout is set"
	case idle.Use == model.UseOfCores:
		return "won't be stopped while its CPUs are busy"
	case idle.Use == model.UseOfConnections:
		return "won't be stopped while it has network activity, such as a shell or web app in use"
	case idle.Use == model.UseOfWrites && run.Kind == model.KindJob:
		return "won't be stopped while it's writing files or log lines"
	case idle.Use == model.UseOfWrites:
		return "won't be stopped while it keeps writing files"
	case hasBusyRelatives && !inGang:
		return "won't be stopped while jobs that it submitted are queued or running"
	case hasBusyRelatives && inGang:
		return "won't be stopped while another rank in its gang, or a job that it submitted, is active"
	case !run.KeptUntil.Before(stop):
		return "idle stop postponed until " + words.Time(run.KeptUntil)
	case run.Spec.IsService():
		return "will go to sleep around " + words.Time(stop) + " unless it gets a request"
	}
	return "will be stopped around " + words.Time(stop) + " if it stays idle"
}
