package native

import (
	"context"
	"reflect"
	"time"

	"berth/api"
	"berth/model"
	"berth/state"
)

type waitInput struct {
	InstanceTarget
	Phase   string `query:"phase" enum:"running,stopped,deleted" default:"running" doc:"state to wait for; on timeout, the instance is returned in its current state"`
	Timeout string `query:"timeout" default:"60s" doc:"how long to wait, e.g. 60s (max 10m)"`
	After   uint64 `query:"after" doc:"last seen modify_index; returns as soon as the instance changes"`
}

// maxWait is the longest timeout that a long poll accepts.
const maxWait = 10 * time.Minute

func registerWait(r *api.Router) {
	api.AddObject(r, "GET /instances/{id}/wait", "wait-for-instance",
		"Wait until an instance is running, stopped or deleted", api.WithTarget(waitForInstance))
	api.AddObject(r, "GET /nodes/{id}/wait", "wait-for-node",
		"Wait until a node finishes draining or its list of runs changes", waitForNode)
}

// limitWait returns the context for a long poll. It's canceled after a timeout such as "60s", or when the server shuts
// down.
func limitWait(ctx context.Context, v *api.View, timeout string) (context.Context, context.CancelFunc, error) {
	d, err := time.ParseDuration(timeout)
	if err != nil || d < 0 || d > maxWait {
		return nil, nil, model.InvalidField("timeout", "%q isn't a duration between 0s and %s", timeout, maxWait)
	}

	ctx, stop := v.WithShutdown(ctx)
	ctx, cancel := context.WithTimeout(ctx, d)
	return ctx, func() {
		cancel()
		stop()
	}, nil
}

// waitForInstance is a long poll. It returns when the instance reaches in.Phase, when its modify index passes in.After,
// or after the timeout. It fails with CodeConflict if the instance can't reach the phase without another request.
func waitForInstance(ctx context.Context, v *api.View, inst *model.Instance, in *waitInput) (*model.Instance, error) {
	ctx, cancel, err := limitWait(ctx, v, in.Timeout)
	if err != nil {
		return nil, err
	}
	defer cancel()

	firstMessage := inst.Message
	for {
		done, err := checkPhase(inst, v.Run(inst.Run), in.Phase)
		if err != nil {
			return nil, err
		}

		// A new message alone doesn't raise the modify index, but a client that shows progress wants to see it.
		changed := in.After != 0 && (inst.ModifyIndex > in.After || inst.Message != firstMessage)
		if done || changed {
			return presentWithPrice(v, inst), nil
		}

		if err := v.Wait(ctx, state.TopicInstances); err != nil {
			return presentWithPrice(v, inst), nil // a timeout isn't an error
		}
		v.Refresh()

		next := v.Instance(inst.ID)
		if next == nil {
			if in.Phase == string(model.DesiredDeleted) {
				return presentWithPrice(v, asDeleted(inst)), nil
			}
			return nil, model.Errorf(model.CodeNotFound, "%s was deleted", inst.KindAndName())
		}
		inst = next
	}
}

// checkPhase reports whether an instance has reached a phase. It returns an error if the instance can't get there
// without another request. run is the instance's latest run, or nil.
func checkPhase(inst *model.Instance, run *model.Run, phase string) (bool, error) {
	switch model.Desired(phase) {
	case model.DesiredDeleted:
		// A deleted task stays for as long as its array. For anything else, waitForInstance notices when it's gone.
		return inst.Status == model.StatusDeleted && inst.Desired == model.DesiredStopped, nil
	case model.DesiredStopped:
		if inst.Status == model.StatusStopped {
			return true, nil
		}
	case model.DesiredRunning:
		// The status is also RUNNING while a run is being stopped, even if it never became ready.
		stopping := run != nil && run.Phase == model.PhaseStopping
		if inst.Status == model.StatusRunning && inst.Desired == model.DesiredRunning && !stopping {
			return true, nil
		}
		if inst.Status == model.StatusStopped {
			return false, unreachablePhase(inst).Advise("To start it: `berth start %s`", inst.Name)
		}
	}

	// The phase hasn't been reached. Keep waiting, unless the instance has failed or is being deleted.
	if inst.Reason == model.ReasonDependencyFailed {
		return false, model.Errorf(model.CodeConflict, "%s: %s", inst.KindAndName(), inst.Message)
	}

	switch inst.Status {
	case model.StatusFailed:
		return false, unreachablePhase(inst).Advise("For details: `berth get %s`", inst.Name)
	case model.StatusDeleted:
		return false, unreachablePhase(inst)
	}
	return false, nil
}

// unreachablePhase returns the error for an instance whose status keeps it from reaching the requested phase.
func unreachablePhase(inst *model.Instance) *model.Error {
	return model.Errorf(model.CodeConflict, "%s %s", inst.KindAndName(), inst.DescribeStatus(nil))
}

type waitNodeInput struct {
	NodeTarget
	Timeout string `query:"timeout" default:"60s" doc:"how long to wait, e.g. 60s (max 10m)"`
}

// waitForNode is a long poll for a draining node. It returns when the node has no runs left, when its runs change, or
// after the timeout.
func waitForNode(ctx context.Context, v *api.View, in *waitNodeInput) (*model.Node, error) {
	ctx, cancel, err := limitWait(ctx, v, in.Timeout)
	if err != nil {
		return nil, err
	}
	defer cancel()

	var initial *model.Node // the node at the start of the request
	for {
		n, err := v.FindNode(in.ID)
		if err != nil {
			return nil, err
		}

		current := presentNode(v, n)
		if initial == nil {
			initial = current
		}
		if len(current.Runs) == 0 || !reflect.DeepEqual(current.Runs, initial.Runs) {
			return current, nil
		}
		if !current.Draining {
			return nil, model.Errorf(model.CodeConflict, "node %s isn't draining", current.Name).
				Advise("To drain it: `berth admin node drain %s`", current.Name)
		}

		if err := v.Wait(ctx, state.TopicRuns, state.TopicNodes); err != nil {
			return current, nil // a timeout isn't an error
		}
		v.Refresh()
	}
}
