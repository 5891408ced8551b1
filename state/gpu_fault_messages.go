package state

import (
	"cmp"
	"fmt"
	"time"

	"berth/gpu"
	"berth/internal/words"
	"berth/model"
	"berth/state/fit"
	"berth/state/memdb"
)

// This file tells users about faults on the GPUs that their runs are using. There are two kinds of fault. Most affect
// every run on the GPU, and Device.Problem returns those. Others affect only multi-GPU runs, because the GPU works
// alone but not together with others. Despite its name, Device.MultiGPUProblem returns faults of both kinds: everything
// that would be a problem for a multi-GPU run.

// GPUFaultMessage describes a fault on a GPU that the instance is using, and what will happen to its run. It returns ""
// if there's no fault. canMove reports whether a run would fit somewhere else.
func (v View) GPUFaultMessage(inst *model.Instance, now time.Time, canMove func(*model.Run) bool) string {
	run := v.Run(inst.Run)
	if run == nil || !run.Phase.IsActive() || run.Desired != model.RunDesiredRunning {
		return ""
	}

	faulty := faultyDevicesOf(v.txn, run)
	if len(faulty) == 0 {
		// The GPUs work, but the run may still be affected by another process or by a multi-GPU fault.
		return cmp.Or(describeSharedGPU(v.txn, run), describeMultiGPUFault(v.txn, run))
	}
	return describeFault(v.txn, faulty[0]) + ". " + v.evictionOutlook(inst, run, faulty, now, canMove)
}

// evictionOutlook says what will happen to a run on a faulty GPU: whether it will be evicted, which restarts it on
// another GPU, and if not, why.
func (v View) evictionOutlook(
	inst *model.Instance, run *model.Run, faulty []*gpu.Device, now time.Time, canMove func(*model.Run) bool,
) string {
	node := v.Node(run.Node)
	isGangRank := inst.Group != ""
	switch {
	case mayCauseGPUFaults(run, faulty):
		return fmt.Sprintf(
			"The run won't be moved: its last %d attempts also hit GPU failures, so the workload may be the cause",
			run.GPUFailures)
	case node != nil && node.Facts.OnFault.AcceptsFaults(run.Spec.OnFault): // the fault policy allows faulty GPUs
		return "The run won't be moved"
	case !canMove(run):
		return "The run won't be moved because no other GPU can run it"
	case wantsEviction(v.txn, run):
		limit := newEvictionLimit(v.txn, now)
		if at := limit.allowedAt(emptiedGPUs(v.txn, run)); !at.IsZero() {
			return fmt.Sprintf("The run will restart on another GPU after %s (%s)",
				words.Time(at), EvictionLimitMessage)
		}
		return "The run will restart on another GPU"
	case !isGangRank && inst.Spec.Stoppable:
		// berth won't move the run, but its owner is allowed to restart it.
		return "To move to another GPU: berth restart " + inst.Name
	}
	return "The run won't be moved"
}

// describeFault tells a GPU's users what's wrong with it and since when.
func describeFault(in memdb.Reader, d *gpu.Device) string {
	name := deviceName(in, d)
	since := words.Time(d.FaultySince)
	problem := d.MultiGPUProblem() // a fault of either kind
	switch {
	case problem.Reason == gpu.ReasonDriverUnresponsive:
		return fmt.Sprintf("the driver for %s has been unresponsive since %s", name, since)
	case d.FaultySince.IsZero(): // the fault affects only multi-GPU runs
		return fmt.Sprintf("%s needs repair (%s)", name, words.Reason(problem.Reason))
	case d.IsLost():
		return fmt.Sprintf("%s was lost at %s", name, since)
	case problem.Severity.IsBroken():
		return fmt.Sprintf("%s failed at %s (%s)", name, since, words.Reason(problem.Reason))
	}
	return fmt.Sprintf("%s has needed repair since %s (%s)", name, since, words.Reason(problem.Reason))
}

// describeSharedGPU returns a warning if a process outside berth is using one of the run's GPUs, and "" otherwise.
func describeSharedGPU(in memdb.Reader, run *model.Run) string {
	for _, a := range run.Devices {
		d := devices.Get(in, "id", a.UUID)
		if d != nil && d.Node == run.Node && d.Problem().Reason == gpu.ReasonHeldByOther {
			return fmt.Sprintf(
				"a process outside berth has been using %s since %s, so the run may be slow or run out of GPU memory. "+
					"Ask a cluster admin to stop that process",
				deviceName(in, d), words.Time(d.FaultySince))
		}
	}
	return ""
}

// describeMultiGPUFault returns a warning if one of the run's GPUs can't work with the others, and "" otherwise.
func describeMultiGPUFault(in memdb.Reader, run *model.Run) string {
	for _, a := range run.Devices {
		d := devices.Get(in, "id", a.UUID)
		if d == nil {
			continue
		}

		// IsKeptOff is true if the run uses several GPUs, d is fit only for single-GPU runs, and the run's own fault
		// policy doesn't accept faulty GPUs. FaultExclude is passed so that the node's policy is ignored.
		unfitForRun := fit.IsKeptOff(d, run, model.FaultExclude)

		// A routine reason, such as waiting for a health check, isn't a fault.
		if unfitForRun && !gpu.IsRoutine(d.Reason) {
			return fmt.Sprintf("%s has a fault that affects multi-GPU runs (%s), so the run may be slow or hang",
				deviceName(in, d), words.Reason(d.Reason))
		}
	}
	return ""
}

// setBrokenReasons records what's wrong with a broken device on the billing meter of each run that uses it. Users
// aren't charged while a GPU is broken, and this text tells them why. The node measures and reports the uncharged time.
func (t deviceRules) setBrokenReasons(d *gpu.Device) {
	if !d.Problem().Severity.IsBroken() {
		return
	}

	var reason string
	switch {
	case d.Reason == gpu.ReasonDriverUnresponsive:
		reason = "the driver for " + t.name(d) + " was unresponsive"
	case d.IsLost():
		reason = t.name(d) + " was lost"
	default:
		reason = fmt.Sprintf("%s failed (%s)", t.name(d), words.Reason(d.Reason))
	}

	for _, h := range holdersOf(t, d) {
		t.books().SetBrokenReason(h.Run, reason)
	}
}

// addRunFaultEvents tells the users of these devices about a new fault, with at most one event per run.
func (t deviceRules) addRunFaultEvents(faulty ...*gpu.Device) {
	notified := map[string]bool{}
	for _, d := range faulty {
		fault := d.MultiGPUProblem() // a fault of either kind
		hasFault := fault.Severity != ""
		if !hasFault {
			continue
		}

		for _, h := range d.Holders {
			run := runs.Get(t, "id", h.Run)
			if run == nil || !run.Phase.IsActive() || notified[run.ID] {
				continue
			}

			message := describeFault(t, d)
			multiGPUOnly := !hasGPUFault(d)
			if multiGPUOnly {
				message = describeMultiGPUFault(t, run)
			}
			if message == "" {
				continue // the fault doesn't affect this run
			}

			notified[run.ID] = true
			e := t.eventOf("run.gpu_faulty", run, fault.Reason, message)
			e.Serials = t.serials(d)
			t.addEvent(e)
		}
	}
}
