package state

import (
	"cmp"
	"fmt"
	"slices"

	"berth/internal/words"
	"berth/model"
	"berth/state/memdb"
)

// AdoptOrphan makes an orphan the latest run of its instance again. An orphan is a container whose run the cluster
// doesn't know, for example after a restore from a backup. It is quarantined: it keeps running until an operator decides.
// The container keeps its process, its devices and its data. The run counts for limits and budgets from this log entry
// on.
type AdoptOrphan struct {
	Node      string `cbor:"1,keyasint"`
	Container string `cbor:"2,keyasint"`
	// Stamp is the time of the node's latest heartbeat on the node's boot clock. The time that the process ran before
	// Stamp isn't charged.
	Stamp *model.BootTimestamp `cbor:"3,keyasint,omitempty"`
}

func (c *AdoptOrphan) apply(t *entryTx) error {
	n, err := t.nodes.require(c.Node)
	if err != nil {
		return err
	}
	o, err := t.orphans.require(n, c.Container)
	if err != nil {
		return err
	}
	inst, err := t.orphans.instanceToAdopt(n, o)
	if err != nil {
		return err
	}
	if err := checkOwnerIsPresent(inst); err != nil {
		return err
	}
	if c.Stamp == nil || c.Stamp.BootID != o.Started.BootID {
		return model.Errorf(model.CodeUnavailable, "node %s has sent no heartbeat lately: try again when it is reachable", n.Name)
	}
	volume := cmp.Or(volumeOfFile(t, o.Volume), &model.Volume{ID: o.Volume}).ID
	inst = t.volumes.returnFound(inst, n.ID, volume)
	run := t.runs.next(inst, o.Container)
	run.User, run.Volume, run.Epoch = inst.Owner, volume, o.Epoch
	run.Spec.MaxDuration = inst.Spec.MaxDuration // the limit of the workspace could end the old container without a warning
	s := &Suggestion{Node: n.ID, Stamp: c.Stamp}
	for _, uuid := range o.Devices {
		s.Devices = append(s.Devices, model.DeviceAllocation{UUID: uuid, Milli: o.Milli})
	}
	if why := t.orphans.mismatch(run, s.Devices); why != "" {
		return model.Errorf(model.CodeConflict, "container %s can't be adopted: %s", o.Container, why)
	}
	request := newAdmissionRequest(t, run, s, t.at)
	if denial := t.admit(request); denial != nil {
		return denial
	}
	t.orphans.remove(n, o)
	t.runs.add(inst, run, fmt.Sprintf("run %d of instance %s is the quarantined container, adopted by %s", run.Attempt, inst.Name, t.env.Principal))
	if reason, message := t.placer.place(run, s, request.quote); reason != "" {
		return model.Errorf(model.CodeConflict, "container %s can't be adopted: %s", o.Container, message)
	}
	t.books().Adopt(run.ID, c.Stamp.BoottimeMS-o.Started.BoottimeMS)
	return nil
}

func (t orphanRules) require(n *model.Node, container string) (*model.Orphan, error) {
	i := slices.IndexFunc(n.Orphans, func(o model.Orphan) bool { return o.Container == container })
	if i < 0 {
		return nil, model.Errorf(model.CodeNotFound, "node %s has no quarantined container %.80q", n.Name, container).
			Advise("`berth admin node orphans %s` lists them", n.Name)
	}
	return &n.Orphans[i], nil
}

// instanceToAdopt returns the instance that a quarantined container belongs to, or why the
// container can't be its run. A pending run of the instance is ended.
func (t orphanRules) instanceToAdopt(n *model.Node, o *model.Orphan) (*model.Instance, error) {
	refuse := func(code model.Code, format string, args ...any) (*model.Instance, error) {
		return nil, model.Errorf(code, "container %s can't be adopted: %s", o.Container, fmt.Sprintf(format, args...))
	}
	inst, advice := instances.Get(t, "id", o.Instance), fmt.Sprintf("let it finish, or run berth admin node reap %s %s", n.Name, o.Container)
	if v := volumeOfFile(t, o.Volume); v != nil && v.Detached {
		advice += ". Its files stay on a detached volume, which berth up NAME --volume " + v.ID + " opens afterwards"
	}
	switch {
	case o.Cluster != t.cluster().ID:
		return refuse(model.CodeConflict, "it is of another cluster")
	case reapOrders.Get(t, "id", n.ID, o.Container) != nil:
		return refuse(model.CodeConflict, "it is being ended")
	case o.Started.BootID == "":
		return refuse(model.CodeUnavailable, "node %s hasn't reported it since the restore of the cluster, or it doesn't run: try again in a moment", n.Name)
	case inst == nil || inst.Desired == model.DesiredDeleted:
		return refuse(model.CodeConflict, "the cluster doesn't know its instance: %s", advice)
	case inst.Group != "":
		return refuse(model.CodeConflict, "instance %s is a job of a gang, which can only start as a whole: %s", inst.Name, advice)
	case runs.Get(t, "id", o.Container) != nil:
		return refuse(model.CodeConflict, "its run has already ended in the cluster: berth start %s starts another", inst.Name)
	}
	run := t.latestRun(inst)
	if run != nil && run.Phase.IsActive() {
		return refuse(model.CodeConflict, "instance %s has a run that is %s: stop that run first", inst.Name, run.Phase)
	}
	if run != nil && run.Phase == model.PhasePending {
		t.runs.end(run, model.PhaseStopped, "adopted", "container "+o.Container+" was adopted as the run of its instance")
	}
	return instances.Get(t, "id", inst.ID), nil
}

// mismatch returns how the volume or the devices of a container differ from what a run of its
// instance would have; empty: they don't.
func (t orphanRules) mismatch(run *model.Run, held []model.DeviceAllocation) string {
	r, volume := &run.Resources, VolumeOf(t, run)
	if !matchesRequest(run, held) {
		milli := 0
		for _, a := range held {
			milli += a.Milli
		}
		return fmt.Sprintf("it holds %s on %s, but its instance asks for %s on %s",
			words.GPUs(int64(milli)), words.Count(len(held), "device"), words.GPUs(int64(r.GPUCount*r.MilliPerGPU())), words.Count(r.GPUCount, "device"))
	}
	switch {
	case needsVolume(run) != (run.Volume != ""):
		return "its instance was changed: only one of the two has a volume"
	case volume != nil && volume.ID != run.Volume:
		return fmt.Sprintf("its data is on volume %s, but the data of its instance is on volume %s", run.Volume, volume.ID)
	case volume == nil && run.Volume != "" && volumes.Get(t, "id", run.Volume) != nil:
		return fmt.Sprintf("its volume %s belongs to another instance now", run.Volume)
	}
	return ""
}

// remove deletes a container from the quarantine, so that its devices are free for runs.
func (t orphanRules) remove(old *model.Node, o *model.Orphan) {
	n := *old
	n.Orphans = slices.DeleteFunc(slices.Clone(old.Orphans), func(x model.Orphan) bool { return x.Container == o.Container })
	n.ModifyIndex = t.index
	nodes.Put(t, &n)
	t.devices.setBlocked(n.ID, n.Orphans)
	t.addEventOf("node.adopted", &n, "", "the quarantined container "+o.Container+" on node "+n.Name+" was adopted by "+t.env.Principal)
}

// reapOrders has the commands that the nodes have not carried out yet.
var reapOrders = memdb.NewTable("reaps", func(r *ReapOrphan) []byte { return memdb.Key(r.Node, r.Container) })

// ReapOrphan tells a node to end a quarantined container. The order is deleted when the node
// reports that the container is gone.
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
	if reapOrders.Get(t, "id", c.Node, c.Container) == nil {
		reapOrders.Put(t, c)
		t.addEventOf("node.reaping", n, "", fmt.Sprintf("the quarantined container %s on node %s will be ended, ordered by %s", c.Container, n.Name, t.env.Principal))
	}
	return nil
}

// pruneReapOrders deletes the orders for containers that the node doesn't have any more.
func (t orphanRules) pruneReapOrders(n *model.Node) {
	for r := range reapOrders.Scan(t, "id", n.ID) {
		if !slices.ContainsFunc(n.Orphans, func(o model.Orphan) bool { return o.Container == r.Container }) {
			reapOrders.Delete(t, r)
			t.addEventOf("node.reaped", n, "", "the quarantined container "+r.Container+" on node "+n.Name+" is gone")
		}
	}
}

// setBlocked marks the devices that quarantined containers use. The order in which a node
// reports devices and containers doesn't matter.
func (t deviceRules) setBlocked(node string, orphans []model.Orphan) {
	by := map[string]string{}
	for _, o := range orphans {
		for _, uuid := range o.Devices {
			by[uuid] = o.Container
		}
	}
	for d := range devices.Scan(t, "node", node) {
		if d.Blocked != by[d.UUID] {
			n := *d
			n.Blocked = by[d.UUID]
			t.put(&n)
		}
	}
}
