package state

import (
	"slices"
	"time"

	"berth/gpu"
	"berth/model"
	"berth/state/memdb"
)

// In this file, a "place" is a device or a node. A place is suspended, so that no new runs start there, when runs fail
// on it but work elsewhere. A suspended device has RunsFailSince set. A suspended node is cordoned (closed to new
// runs) and has a CordonReason. Operators can cordon nodes too, but that leaves CordonReason empty.
//
// The suspension ends when a GPU passes the health check that its node runs after suspensionTime, when the node
// reboots, or when an operator lifts it. gpu_suspension_evidence.go collects the failures that this file acts on.

const (
	// provenRetries is how many failures in a row prove a fault if each failed run then worked on a retry elsewhere.
	provenRetries = 3
	// manyFailures is how many failures in a row prove a fault if other runs by the same users work elsewhere. It's
	// higher than provenRetries because some runs in a hyperparameter sweep may fail due to their own parameters.
	manyFailures = 10
	// neededPeople is how many different people must have had a run fail, unless the cluster has fewer people.
	neededPeople = 2
	// suspensionDivisor limits suspensions to a quarter of all devices and a quarter of all nodes, but at least one.
	suspensionDivisor = 4
)

// suspendIfAtFault suspends a place if its failures prove that it's at fault.
func (t runRules) suspendIfAtFault(p runPlace) {
	if p.isSuspended() || !isAtFault(t, p, t.at) || !canSuspend(t, p) {
		return
	}

	if p.device != nil {
		d := *p.device
		d.RunsFailSince = t.at
		t.devices.requireTest(&d, suspensionTime(d.Suspensions))
		d.Suspensions++
		t.devices.put(&d)
		t.addEventOf("device.unhealthy", &d, gpu.ReasonRunsFail,
			t.devices.name(&d)+" marked unschedulable: "+d.Problem().Message)
		return
	}

	node := *p.node
	node.Cordoned = true
	node.CordonReason = gpu.RunsFailText("repair the node", "berth admin node uncordon "+node.Name).Message
	t.devices.requireTests(node.ID, suspensionTime(node.Suspensions))
	node.Suspensions++
	t.nodes.put(&node)
	t.addEventOf("node.cordoned", &node, gpu.ReasonRunsFail,
		"node "+node.Name+" cordoned automatically: "+node.CordonReason)
}

// suspensionTime returns how long the node waits before it tests a suspended place. earlier is the number of earlier
// suspensions. The time doubles with each one, because the test may pass even though runs keep failing.
func suspensionTime(earlier int) time.Duration {
	const (
		shortest     = 10 * time.Minute
		longest      = 24 * time.Hour
		maxDoublings = 8 // enough to reach longest, and keeps the shift from overflowing
	)
	return min(shortest<<min(earlier, maxDoublings), longest)
}

// isSuspended reports whether the place is already suspended. For a node, an operator's cordon counts too.
func (p runPlace) isSuspended() bool {
	if p.device != nil {
		return !p.device.RunsFailSince.IsZero()
	}
	return p.node.Cordoned
}

// isAtFault reports whether, as of the given time, the failures on a place prove that the place caused them.
func isAtFault(in memdb.Reader, p runPlace, at time.Time) bool {
	if !p.failures().AreSuspicious() || hasWorkingRun(in, p, at) {
		return false
	}

	// A few failures are enough if the failed runs then worked when they were retried elsewhere.
	retried := failedRuns(in, p, func(f *gpu.RunFailure) bool { return f.RetryWorked })
	if len(retried) >= provenRetries && areIndependent(in, p, retried) {
		return true
	}

	// It takes many more if the only evidence is that similar runs worked elsewhere.
	othersWorked := failedRuns(in, p, func(f *gpu.RunFailure) bool { return f.OtherWorked })
	return len(p.failures()) >= manyFailures && len(othersWorked) > 0 && areIndependent(in, p, othersWorked)
}

// hasWorkingRun reports whether the place has a working run that was placed there after its first failure. On a device,
// any running run counts, because its outcome will show whether the device works. On a node, runs that have only just
// started don't count, because a broken node may always have one that's about to fail.
func hasWorkingRun(in memdb.Reader, p runPlace, at time.Time) bool {
	firstFailed := runs.Get(in, "id", p.failures()[0].Run)
	for run := range runs.Scan(in, "node", p.node.ID) {
		if run.Phase != model.PhaseRunning || !p.includes(run) {
			continue
		}
		isNode := p.device == nil
		if isNode && !hasWorked(run, at) {
			continue
		}
		if firstFailed == nil || run.Times.Assigned.After(firstFailed.Times.Assigned) {
			return true
		}
	}
	return false
}

// failedRuns returns the runs behind those failures on a place for which isProven returns true.
func failedRuns(in memdb.Reader, p runPlace, isProven func(*gpu.RunFailure) bool) (failed []*model.Run) {
	for _, f := range p.failures() {
		if run := runs.Get(in, "id", f.Run); run != nil && isProven(&f) {
			failed = append(failed, run)
		}
	}
	return failed
}

// areIndependent reports whether the failed runs are varied enough to count as evidence against p. They must come from
// different people, so that one person can't get a place suspended. If p is a node, they also must not all share one
// device, because that device could be the cause. failed must not be empty.
func areIndependent(in memdb.Reader, p runPlace, failed []*model.Run) bool {
	usedByAll := func(a model.DeviceAllocation) bool {
		for _, run := range failed {
			if !usesDevice(run, a.UUID) {
				return false
			}
		}
		return true
	}
	isNode := p.device == nil
	if isNode && slices.ContainsFunc(failed[0].Devices, usedByAll) {
		return false
	}

	people := map[string]bool{}
	for _, run := range failed {
		people[personBehind(in, run)] = true
	}
	return len(people) >= min(neededPeople, countPeople(in))
}

// countPeople returns how many people use the cluster, at least one and at most neededPeople.
func countPeople(in memdb.Reader) int {
	people := map[string]bool{}
	add := func(user string) {
		if user != "" && !isServiceUser(in, user) {
			people[user] = true
		}
	}

	for m := range members.Scan(in, "id") {
		add(m.User)
		if len(people) >= neededPeople {
			return neededPeople
		}
	}

	// Cluster admins don't have to be members, so also count everyone who owns something in the state.
	for s := range usedSpaces.Scan(in, "id") {
		add(s.User)
		if len(people) >= neededPeople {
			return neededPeople
		}
	}
	return max(1, len(people))
}

// canSuspend reports whether one more device or node, whichever p is, can be suspended (see suspensionDivisor).
func canSuspend(in memdb.Reader, p runPlace) bool {
	var total, suspended int
	if p.device != nil {
		// A new or changed device gets no runs until a cluster admin accepts it, so it isn't part of the total.
		all := devices.Scan(in, "id")
		total = memdb.Count(all, func(d *gpu.Device) bool { return !d.Unaccepted })
		suspended = memdb.Count(all, func(d *gpu.Device) bool { return !d.RunsFailSince.IsZero() })
	} else {
		all := nodes.Scan(in, "id")
		total = countRows(all)
		suspended = memdb.Count(all, func(n *model.Node) bool { return n.CordonReason != "" })
	}
	return suspended < max(1, total/suspensionDivisor)
}

// requireTest asks the node to test a device after a delay, and to start no runs on the device until it passes. It
// modifies d, which the caller must store.
func (t deviceRules) requireTest(d *gpu.Device, delay time.Duration) {
	d.TestOrder = gpu.TestOrder{Epoch: t.epoch(), DelaySeconds: int64(delay / time.Second)}
}

// requireTests calls requireTest for all devices of a node.
func (t deviceRules) requireTests(node string, delay time.Duration) {
	for d := range devices.Scan(t, "node", node) {
		updated := *d
		t.requireTest(&updated, delay)
		t.put(&updated)
	}
}

// applyHealthCheck lifts the suspension of a device, and of its node, if the device has passed the requested test.
func (t deviceRules) applyHealthCheck(node string, h *model.DeviceHealth) {
	d := devices.Get(t, "id", h.Device)
	if d == nil || d.Node != node || d.TestOrder == (gpu.TestOrder{}) {
		return
	}

	// The result must answer the device's current test order, not an earlier one.
	result := h.HealthCheck
	passed := result != nil && result.Failure == "" && result.Order == d.TestOrder.Epoch
	if !passed {
		return
	}

	tested := *d
	tested.TestOrder = gpu.TestOrder{}
	t.put(&tested)
	if !d.RunsFailSince.IsZero() {
		t.resume(&tested)
		t.addEventOf("device.healthy", &tested, "", t.name(d)+" passed a health check and is schedulable again")
	}

	n := *nodes.Get(t, "id", node)
	nodeSuspended := n.CordonReason != ""
	if nodeSuspended {
		resumeNode(&n)
		t.nodes.put(&n)
		t.addEventOf("node.uncordoned", &n, "", "node "+n.Name+" uncordoned after "+t.name(d)+" passed a health check")
	}
}

// resume lifts a device's suspension and forgets its failures.
func (t deviceRules) resume(d *gpu.Device) {
	if len(d.RunFailures) > 0 || !d.RunsFailSince.IsZero() {
		updated := *d
		updated.RunFailures = nil
		updated.RunsFailSince = time.Time{}
		t.put(&updated)
	}
}

// resumeNode lifts an automatic cordon (see suspendIfAtFault) and forgets the node's failures. An operator's cordon
// stays. It modifies node, which the caller must store.
func resumeNode(node *model.Node) {
	if node.CordonReason != "" {
		node.Cordoned = false
	}
	node.CordonReason = ""
	node.RunFailures = nil
	node.FailedPaths = nil
}

// resumeAll resumes all of a node's devices. Call it when the node has rebooted or its driver was restarted.
func (t deviceRules) resumeAll(node string) {
	for d := range devices.Scan(t, "node", node) {
		t.resume(d)
	}
}
