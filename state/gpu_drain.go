package state

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"berth/gpu"
	"berth/internal/words"
	"berth/model"
	"berth/state/memdb"
)

// A drain takes a GPU out of service. It has up to two times: at Deadline, the runs that are still on the GPU are
// stopped, and at Until, the drain itself ends.
//
// A GPU can have several drains at once. Each is owned by a user and a "source", which is a name that the user chooses,
// such as that of a monitoring tool. The GPU accepts runs again once its last drain has ended.

// DrainDevice takes a GPU and its MIG slices out of service. No new runs start there, and any that remain are stopped
// at a deadline. Repeating the command with the same user and source updates the existing drain.
type DrainDevice struct {
	UUID   string `cbor:"1,keyasint"`
	Source string `cbor:"2,keyasint,omitempty"`
	// Reason explains the drain. If it's empty, an existing drain keeps its reason.
	Reason string `cbor:"3,keyasint,omitempty"`
	// DeadlineSeconds is how long the GPU's runs may continue. If it's 0, they're stopped now.
	DeadlineSeconds int64 `cbor:"4,keyasint,omitempty"`
	// The drain ends after DurationSeconds if that's set, and otherwise at Until. If both are zero, it never expires.
	DurationSeconds int64     `cbor:"5,keyasint,omitempty"`
	Until           time.Time `cbor:"6,keyasint,omitzero"`
}

func (c *DrainDevice) apply(t *entryTx) error {
	d, err := t.devices.requireDrainable(c.UUID)
	if err != nil {
		return err
	}

	request := model.DrainDeviceRequest{
		Source:          c.Source,
		Reason:          c.Reason,
		DeadlineSeconds: &c.DeadlineSeconds,
		DurationSeconds: c.DurationSeconds,
		Until:           c.Until,
	}
	if err := request.Validate(t.at); err != nil {
		return err
	}

	drain := gpu.Drain{
		By:              t.env.Principal,
		Source:          c.Source,
		Reason:          c.Reason,
		Until:           c.Until.UTC(),
		DeadlineSeconds: c.DeadlineSeconds,
		Deadline:        t.at.Add(time.Duration(c.DeadlineSeconds) * time.Second),
		IsRateLimited:   !t.env.isClusterAdmin(), // any other caller is an automated tool (see enforceDeadlines)
	}
	if c.DurationSeconds > 0 {
		drain.Until = t.at.Add(time.Duration(c.DurationSeconds) * time.Second)
	}

	limit := maxDrains
	if drain.IsRateLimited {
		// Tools may use only half of the GPU's drains, so that a cluster admin can always add one.
		limit /= 2
	}

	isOwn := func(o gpu.Drain) bool { return o.HasOwner(drain.By, drain.Source) }
	if len(d.Drains) >= limit && !slices.ContainsFunc(d.Drains, isOwn) {
		return model.Errorf(model.CodeConflict, "drain limit reached (%d) for %s", len(d.Drains), t.devices.name(d)).
			Advise("To list its drains: `berth admin device get %s`", d.UUID)
	}

	t.devices.drain(d, drain)
	return nil
}

// maxDrains is the most drains that one GPU can have.
const maxDrains = 16

// requireDrainable returns the GPU that a command names, if the caller may drain GPUs.
func (t deviceRules) requireDrainable(uuid string) (*gpu.Device, error) {
	if !t.env.isClusterAdmin() && t.env.Role != model.RoleDrainer {
		return nil, t.deniedError("this requires cluster admin rights or an API key created with --drain")
	}
	return t.requireGPU(uuid, "drain")
}

// drain adds a drain to a GPU, or replaces the one with the same owner. A tool can safely repeat its request: that
// doesn't postpone the deadline, and a request that only moves Until later causes no new event.
func (t deviceRules) drain(d *gpu.Device, drain gpu.Drain) {
	updated := *d
	updated.Drains = slices.Clone(d.Drains)
	drain.Since = t.at
	announce := true

	i := slices.IndexFunc(updated.Drains, func(o gpu.Drain) bool { return o.HasOwner(drain.By, drain.Source) })
	if i < 0 {
		updated.Drains = append(updated.Drains, drain)
	} else {
		previous := updated.Drains[i]
		drain.Since = previous.Since
		drain.Reason = cmp.Or(drain.Reason, previous.Reason)

		// Repeating a request must not postpone its deadline. A drain without a deadline has DeadlineSeconds 0, as does
		// one that stops runs now, so the seconds alone don't show that the request is the same.
		sameTimeAllowed := drain.DeadlineSeconds == previous.DeadlineSeconds &&
			drain.Deadline.IsZero() == previous.Deadline.IsZero()
		if sameTimeAllowed {
			drain.Deadline = previous.Deadline
			drain.DeadlinePassed = previous.DeadlinePassed
		}
		updated.Drains[i] = drain

		announce = isNotableDrainChange(&previous, &drain)
	}

	t.putDrained(&updated)
	if announce {
		t.addEventOf("device.drained", &updated, gpu.ReasonDrained,
			t.name(&updated)+" has been drained "+drain.Describe())
	}
	t.enforceDeadlines(&updated)
}

// isNotableDrainChange reports whether an update to a drain deserves an event. Merely moving Until later doesn't.
func isNotableDrainChange(old, updated *gpu.Drain) bool {
	if updated.Reason != old.Reason || !updated.Deadline.Equal(old.Deadline) {
		return true
	}
	endAddedOrRemoved := updated.Until.IsZero() != old.Until.IsZero()
	endsSooner := updated.Until.Before(old.Until)
	return endAddedOrRemoved || endsSooner
}

// putDrained stores a GPU whose drains have changed. It also stores the GPU's slices again, which makes put copy the
// new drains to them.
func (t deviceRules) putDrained(d *gpu.Device) {
	t.put(d)
	for slice := range devices.Scan(t, "parent", d.UUID) {
		t.put(new(*slice))
	}
}

// inheritDrains gives a MIG slice the drains of its GPU.
func (t deviceRules) inheritDrains(slice *gpu.Device) {
	slice.Drains = nil
	parent := devices.Get(t, "id", slice.Parent)
	if parent != nil && parent.Node == slice.Node && parent.Parent == "" {
		slice.Drains = parent.Drains
	}
}

// runsOnGPU returns the runs on a GPU or its slices that aren't being stopped.
func runsOnGPU(in memdb.Reader, d *gpu.Device) (active []*model.Run) {
	for _, h := range holdersOf(in, d) {
		run := runs.Get(in, "id", h.Run)
		if run == nil || run.Node != d.Node {
			continue
		}
		if isActiveAndNotStopping(run) && !slices.Contains(active, run) {
			active = append(active, run)
		}
	}
	return active
}

// describeDrain tells a drained GPU's users whether and when their runs will be stopped.
func describeDrain(in memdb.Reader, d *gpu.Device) string {
	text := deviceName(in, d) + " has been " + d.DescribeDrains()
	if deadline := d.DrainDeadline(); !deadline.IsZero() {
		return text + ". The run will be stopped at " + words.Time(deadline)
	}
	return text + ". The run will continue"
}

// GPUDrainMessage says who drained a GPU that the instance is using, and when its run will be stopped. It returns "" if
// none of its GPUs is drained, or if a GPU fault matters more than the drain.
func (v View) GPUDrainMessage(inst *model.Instance) string {
	run := v.Run(inst.Run)
	if run == nil || !isActiveAndNotStopping(run) {
		return ""
	}

	drained := drainedGPUOf(v.txn, run)
	if drained == nil {
		return ""
	}

	faulty := faultyDevicesOf(v.txn, run)
	if len(faulty) == 0 {
		return describeDrain(v.txn, drained)
	}

	// The run also has a faulty GPU. Mention the drain only if it's what will stop the run.
	drainHasDeadline := !drained.DrainDeadline().IsZero()
	if !drainHasDeadline {
		return ""
	}
	if wantsEviction(v.txn, run) { // the fault is about to stop the run
		return ""
	}
	return describeFault(v.txn, faulty[0]) + "; " + describeDrain(v.txn, drained)
}

// drainedGPUOf returns the run's drained device with the earliest deadline, or nil if none is drained.
func drainedGPUOf(in memdb.Reader, run *model.Run) (soonest *gpu.Device) {
	for _, a := range run.Devices {
		d := devices.Get(in, "id", a.UUID)
		if d == nil || d.Node != run.Node || !d.IsDrained() {
			continue
		}
		if soonest == nil || isLaterEnd(soonest.DrainDeadline(), d.DrainDeadline()) {
			soonest = d
		}
	}
	return soonest
}

// enforceDeadlines stops a GPU's runs if the deadline of one of its drains has arrived. Their instances aren't stopped,
// so they start again on other GPUs.
//
// A tool that drains every GPU by mistake must not empty the cluster. So drains from tools are subject to a rate limit
// (evictionLimit), and their deadlines are postponed until the limit allows them.
func (t deviceRules) enforceDeadlines(d *gpu.Device) {
	active := runsOnGPU(t, d)

	updated := *d
	updated.Drains = slices.Clone(d.Drains)
	for i := range updated.Drains {
		drain := &updated.Drains[i]
		due := !drain.Deadline.IsZero() && !drain.Deadline.After(t.at)
		alreadyEnforced := drain.DeadlinePassed
		if !due || alreadyEnforced || drain.HasEnded(t.at) {
			continue
		}

		if drain.IsRateLimited && len(active) > 0 {
			// The limit counts every GPU that these runs hold, not just d.
			emptied := emptiedGPUs(t, active...)
			postponedUntil := newEvictionLimit(t, t.at).allowedAt(emptied) // zero if the runs may be stopped now
			if !postponedUntil.IsZero() {
				drain.Deadline = postponedUntil
				continue
			}
			t.markEmptied(emptied)
			// markEmptied set this on the stored row. Set it here too, because updated overwrites that row below.
			updated.EvictedAt = t.at
		}

		drain.DeadlinePassed = true
		for _, run := range active {
			message := t.name(d) + " has been drained " + drain.Describe()
			t.runs.stop(runs.Get(t, "id", run.ID), model.ReasonGPUDrained, message)
		}
		active = nil // the remaining drains have nothing left to stop
	}

	if !slices.Equal(updated.Drains, d.Drains) {
		t.putDrained(&updated)
	}
}

// EnableDevice removes the drain that the caller put on a GPU with the given Source, or all of its drains.
type EnableDevice struct {
	UUID   string `cbor:"1,keyasint"`
	Source string `cbor:"2,keyasint,omitempty"`
	All    bool   `cbor:"3,keyasint,omitempty"`
}

func (c *EnableDevice) apply(t *entryTx) error {
	d, err := t.devices.requireDrainable(c.UUID)
	if err != nil {
		return err
	}
	if c.All && !t.env.isClusterAdmin() {
		return t.deniedError("removing other users' drains requires cluster admin rights")
	}
	if gpuInRepair := d.RepairDrain(); gpuInRepair != "" && c.All {
		return model.Errorf(model.CodeConflict, "%s is drained for a repair", t.devices.name(d)).
			Advise("To cancel the repair: `berth admin device repair %s --cancel`", gpuInRepair)
	}

	matches := func(o gpu.Drain) bool { return c.All || o.HasOwner(t.env.Principal, c.Source) }
	t.devices.endDrains(d, matches, "was removed by "+t.env.Principal)
	return nil
}

// endDrains removes the GPU's drains that match. how completes the event's message, as in "drain set by X expired".
func (t deviceRules) endDrains(d *gpu.Device, matches func(gpu.Drain) bool, how string) {
	updated := *d
	updated.Drains = nil
	owners := []string{}
	for _, drain := range d.Drains {
		if matches(drain) {
			owners = append(owners, drain.Owner())
		} else {
			updated.Drains = append(updated.Drains, drain)
		}
	}
	if len(owners) == 0 {
		return
	}

	t.putDrained(&updated)
	note := fmt.Sprintf("drain set by %s %s", strings.Join(owners, " and "), how)
	if updated.IsDrained() {
		note += ", but the GPU is still " + updated.DescribeDrains()
		t.addEventOf("device.drained", &updated, gpu.ReasonDrained, t.name(&updated)+": "+note)
		return
	}

	// That was the last drain. Ask the node to test the GPU and its slices before their next run.
	enabled := slices.AppendSeq([]*gpu.Device{&updated}, devices.Scan(t, "parent", d.UUID))
	for _, device := range enabled {
		tested := *device
		t.requireTest(&tested, 0) // without a delay
		t.put(&tested)
	}
	t.addEventOf("device.enabled", &updated, "", t.name(&updated)+": "+note)
}

// drainDueAt returns when a Tick next has to stop a drained GPU's runs or end one of its drains. It returns the zero
// time if neither is scheduled.
func drainDueAt(d *gpu.Device) time.Time {
	// A MIG slice only has copies of its GPU's drains.
	if d.Parent != "" {
		return time.Time{}
	}

	at := d.DrainDeadline()
	for _, drain := range d.Drains {
		at = earliestKnown(at, drain.Until)
	}
	return at
}

// tickDrains does the work that drainDueAt has scheduled for a GPU.
func (t deviceRules) tickDrains(d *gpu.Device) {
	isOver := func(o gpu.Drain) bool { return o.HasEnded(t.at) }
	if slices.ContainsFunc(d.Drains, isOver) {
		t.endDrains(d, isOver, "expired")
	} else {
		t.enforceDeadlines(d)
	}
}

// restoreDrains carries the drains and repairs over from the state that a restore is replacing (present), because
// restoring a snapshot doesn't fix any hardware.
func (t deviceRules) restoreDrains(present View) {
	for current := range present.Devices() {
		if current.Parent != "" {
			continue // slices inherit their drains
		}

		restored := devices.Get(t, "id", current.UUID)
		drainedInSnapshot := restored != nil && restored.IsDrained()
		if !current.IsDrained() && !drainedInSnapshot {
			continue
		}

		var device gpu.Device
		if restored != nil {
			device = *restored
		} else {
			// The GPU is newer than the snapshot, so none of the restored runs holds it.
			device = *current
			device.Holders = nil
		}

		device.Drains = slices.Clone(current.Drains)
		device.RepairOrder = current.RepairOrder
		for i := range device.Drains {
			device.Drains[i].DeadlinePassed = false // the next tick also stops runs that the restore brought back
		}
		t.putDrained(&device)
	}
}
