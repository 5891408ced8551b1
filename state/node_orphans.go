package state

import (
	"fmt"
	"slices"

	"berth/internal/words"
	"berth/model"
	"berth/state/memdb"
)

// AdoptOrphan makes an orphan its instance's latest run again. An orphan is a container whose run the cluster doesn't
// know about, for example after a restore. It is quarantined, which means that it keeps running until an operator
// decides what to do with it.
//
// An adopted container keeps its process, devices and data. Its run counts toward limits and budgets from this log
// entry on.
type AdoptOrphan struct {
	Node      string `cbor:"1,keyasint"`
	Container string `cbor:"2,keyasint"`
	// Stamp is the time of the node's latest heartbeat, on the node's boot clock. Run time before that isn't charged.
	Stamp *model.BootTimestamp `cbor:"3,keyasint,omitempty"`
}

func (c *AdoptOrphan) apply(t *entryTx) error {
	n, err := t.nodes.require(c.Node)
	if err != nil {
		return err
	}

	orphan, err := t.orphans.require(n, c.Container)
	if err != nil {
		return err
	}

	inst, err := t.orphans.instanceToAdopt(n, orphan)
	if err != nil {
		return err
	}
	if err := checkOwnerIsPresent(inst); err != nil {
		return err
	}
	hasCurrentHeartbeat := c.Stamp != nil && c.Stamp.BootID == orphan.Started.BootID
	if !hasCurrentHeartbeat {
		return model.Errorf(model.CodeUnavailable, "no recent heartbeat from node %s", n.Name).
			Advise("Try again when it's reachable")
	}

	// The container knows its volume only by the name on the node's disk, which can differ from the volume's ID. Look
	// up the ID, and give the volume back to the instance if it was detached.
	volumeID := orphan.Volume
	if v := volumeOfFile(t, orphan.Volume); v != nil {
		volumeID = v.ID
	}
	inst = t.volumes.returnFound(inst, n.ID, volumeID)

	// Build a run and a placement that describe the container as it is.
	run := t.runs.next(inst, orphan.Container)
	run.User = inst.Owner
	run.Volume = volumeID
	run.Epoch = orphan.Epoch
	// Ignore the workspace's max duration, which could stop a long-running container without warning.
	run.Spec.MaxDuration = inst.Spec.MaxDuration

	placement := &Suggestion{Node: n.ID, Stamp: c.Stamp}
	for _, uuid := range orphan.Devices {
		placement.Devices = append(placement.Devices, model.DeviceAllocation{UUID: uuid, Milli: orphan.Milli})
	}
	if why := t.orphans.mismatch(run, placement.Devices); why != "" {
		return model.Errorf(model.CodeConflict, "can't adopt container %s: %s", orphan.Container, why)
	}

	// The run must pass the same limits and budgets as a new one.
	request := newAdmissionRequest(t, run, placement, t.at)
	if denial := t.admit(request); denial != nil {
		return denial
	}

	// Lift the quarantine first, so that the run can be placed on the container's devices.
	t.orphans.remove(n, orphan)
	t.runs.add(inst, run, fmt.Sprintf("quarantined container adopted as run %d of instance %s by %s",
		run.Attempt, inst.Name, t.env.Principal))
	if reason, message := t.placer.place(run, placement, request.quote); reason != "" {
		return model.Errorf(model.CodeConflict, "can't adopt container %s: %s", orphan.Container, message)
	}

	uptimeMS := c.Stamp.BoottimeMS - orphan.Started.BoottimeMS
	t.books().Adopt(run.ID, uptimeMS) // start billing, without charging for the time so far
	return nil
}

// require returns the quarantined container with the given ID on a node, or a not-found error.
func (t orphanRules) require(n *model.Node, container string) (*model.Orphan, error) {
	i := slices.IndexFunc(n.Orphans, func(o model.Orphan) bool { return o.Container == container })
	if i < 0 {
		return nil, model.Errorf(model.CodeNotFound, "quarantined container %.80q not found on node %s",
			container, n.Name).
			Advise("To list quarantined containers: `berth admin node orphans %s`", n.Name)
	}
	return &n.Orphans[i], nil
}

// instanceToAdopt returns the instance that a quarantined container belongs to, or an error if the container can't
// become the instance's run. As a side effect, it ends the instance's pending run, if any, to make way for the
// container.
func (t orphanRules) instanceToAdopt(n *model.Node, o *model.Orphan) (*model.Instance, error) {
	refuse := func(code model.Code, format string, args ...any) (*model.Instance, error) {
		return nil, model.Errorf(code, "can't adopt container %s: %s", o.Container, fmt.Sprintf(format, args...))
	}

	inst := instances.Get(t, "id", o.Instance)
	advice := fmt.Sprintf("Let it finish, or stop it: berth admin node reap %s %s", n.Name, o.Container)
	if v := volumeOfFile(t, o.Volume); v != nil && v.Detached {
		advice += " (its files are kept; to open them later: berth up NAME --volume " + v.ID + ")"
	}

	switch {
	case o.Cluster != t.cluster().ID:
		return refuse(model.CodeConflict, "it belongs to another cluster")
	case reapRequests.Get(t, "id", n.ID, o.Container) != nil:
		return refuse(model.CodeConflict, "it's being terminated")
	case o.Started.BootID == "":
		return refuse(model.CodeUnavailable,
			"it isn't running, or node %s hasn't reported it since the cluster was restored. Try again in a moment",
			n.Name)
	case inst == nil || inst.Desired == model.DesiredDeleted:
		return refuse(model.CodeConflict, "its instance no longer exists. %s", advice)
	case inst.Group != "": // the instance is one rank (member) of a gang, which is a multi-node job
		return refuse(model.CodeConflict,
			"%s is part of a gang, whose ranks must start together. %s", inst.Name, advice)
	case inst.Spec.AwaitedSetup() != "": // the restore went back to before the image was saved
		return refuse(model.CodeConflict, "%s has no setup image anymore. %s", inst.Name, advice)
	case runs.Get(t, "id", o.Container) != nil: // a container has the same ID as its run
		return refuse(model.CodeConflict,
			"its run is already marked as finished. To start a new one: berth start %s", inst.Name)
	}

	run := t.latestRun(inst)
	if run != nil && run.Phase.IsActive() {
		return refuse(model.CodeConflict,
			"%s already has an active run (%s). Stop it first", inst.KindAndName(), run.Phase)
	}

	if run != nil && run.Phase == model.PhasePending {
		t.runs.end(run, model.PhaseStopped, "adopted", "replaced by adopted container "+o.Container)
	}
	return instances.Get(t, "id", inst.ID), nil // ending the run may have updated the instance
}

// mismatch describes how a container's volume or devices differ from what its instance requests, or returns "" if they
// match. run is the run that was built for the container, and held lists the devices that the container is using.
func (t orphanRules) mismatch(run *model.Run, held []model.DeviceAllocation) string {
	requested := &run.Resources
	volume := VolumeOf(t, run)
	if !matchesRequest(run, held) {
		milli := 0
		for _, a := range held {
			milli += a.Milli
		}
		return fmt.Sprintf("it uses %s on %s, but its instance requests %s on %s",
			words.GPUs(int64(milli)), words.Count(len(held), "device"),
			words.GPUs(int64(requested.GPUCount*requested.MilliPerGPU())), words.Count(requested.GPUCount, "device"))
	}

	containerHasVolume := run.Volume != ""
	switch {
	case needsVolume(run) != containerHasVolume:
		return "the instance's volume was added or removed after the container started"
	case volume != nil && volume.ID != run.Volume:
		return fmt.Sprintf("it uses volume %s, but its instance uses volume %s", run.Volume, volume.ID)
	case volume == nil && containerHasVolume && volumes.Get(t, "id", run.Volume) != nil:
		return fmt.Sprintf("volume %s now belongs to another instance", run.Volume)
	}
	return ""
}

// remove takes an adopted container out of quarantine, which unblocks its devices.
func (t orphanRules) remove(old *model.Node, o *model.Orphan) {
	n := *old
	n.Orphans = slices.DeleteFunc(slices.Clone(old.Orphans), func(other model.Orphan) bool {
		return other.Container == o.Container
	})
	n.ModifyIndex = t.index
	nodes.Put(t, &n)

	t.devices.setBlocked(n.ID, n.Orphans)
	t.addEventOf("node.adopted", &n, "",
		"quarantined container "+o.Container+" on node "+n.Name+" adopted by "+t.env.Principal)
}

// reapRequests holds the ReapOrphan commands that nodes haven't carried out yet.
var reapRequests = memdb.NewTable("reaps", func(r *ReapOrphan) []byte { return memdb.Key(r.Node, r.Container) })

// ReapOrphan tells a node to kill a quarantined container. The request is kept until the node reports that the
// container is gone.
type ReapOrphan struct {
	Node      string `cbor:"1,keyasint"`
	Container string `cbor:"2,keyasint"`
}

func (c *ReapOrphan) apply(t *entryTx) error {
	n, err := t.nodes.require(c.Node)
	if err != nil {
		return err
	}
	if _, err := t.orphans.require(n, c.Container); err != nil {
		return err
	}

	if reapRequests.Get(t, "id", c.Node, c.Container) != nil {
		return nil
	}

	reapRequests.Put(t, c)
	t.addEventOf("node.reaping", n, "", fmt.Sprintf("terminating quarantined container %s on node %s (requested by %s)",
		c.Container, n.Name, t.env.Principal))
	return nil
}

// pruneReapRequests deletes the reap requests for containers that are no longer on the node.
func (t orphanRules) pruneReapRequests(n *model.Node) {
	for r := range reapRequests.Scan(t, "id", n.ID) {
		if !slices.ContainsFunc(n.Orphans, func(o model.Orphan) bool { return o.Container == r.Container }) {
			reapRequests.Delete(t, r)
			t.addEventOf("node.reaped", n, "", "quarantined container "+r.Container+" removed from node "+n.Name)
		}
	}
}

// setBlocked marks the node's devices that quarantined containers are using, and unmarks the rest. It runs whenever a
// node reports either its devices or its containers, so the two can arrive in any order.
func (t deviceRules) setBlocked(node string, orphans []model.Orphan) {
	blockedBy := map[string]string{} // keyed by device UUID
	for _, o := range orphans {
		for _, uuid := range o.Devices {
			blockedBy[uuid] = o.Container
		}
	}

	for d := range devices.Scan(t, "node", node) {
		if d.Blocked != blockedBy[d.UUID] {
			updated := *d
			updated.Blocked = blockedBy[d.UUID]
			t.put(&updated)
		}
	}
}
