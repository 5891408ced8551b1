package state

import (
	"cmp"
	"fmt"
	"slices"

	"berth/gpu"
	"berth/model"
)

// A node's inventory is the list of GPUs and MIG slices (hardware partitions of a GPU) that its driver reports. A
// device that drops out of the list is marked Missing, because it's either broken or gone. Once it's known to have been
// taken out of the machine, it's also marked LeftHost.

// setInventory stores the devices that a node's driver lists. A device that's no longer listed is kept and marked as
// missing, since a run may still hold it. A device that's registered on another node stays registered there, unless
// it's known to have been removed from that node.
func (t deviceRules) setInventory(node *model.Node, inv *gpu.Inventory) {
	listed := map[string]bool{}
	added := map[string]string{} // the UUIDs of new devices, keyed by PCI address
	var foreign []string         // the UUIDs of devices that still belong to another node
	var moved []string           // the UUIDs of devices that were moved here from another node
	movedFrom := ""
	for _, info := range inv.Devices {
		listed[info.UUID] = true

		// Start from the record for a device that's new to this node. On a worker, such a device is unschedulable until
		// someone, normally a cluster admin, accepts it.
		device := gpu.Device{
			Info:       info,
			Node:       node.ID,
			Health:     gpu.Healthy,
			Since:      t.at,
			Unaccepted: node.Role == model.NodeWorker,
		}

		old := devices.Get(t, "id", info.UUID)
		switch {
		case old == nil: // new to the cluster
			added[info.PCIBusID] = info.UUID
		case old.Node == node.ID: // already known on this node
			device = *old
			device.Info = info
			device.Missing = false
			device.LeftHost = false
			device.ReplacedBy = ""
			// The driver may fail to read the serial number of a broken GPU, which is when its events need it.
			device.Serial = cmp.Or(info.Serial, old.Serial)
		case old.LeftHost && len(old.Holders) == 0: // moved here from another node
			moved = append(moved, info.UUID)
			movedFrom = old.Node
			device.Drains = old.Drains // moving a GPU doesn't fix it, so it stays drained
			t.nodes.revokeGPU(old)     // withdraws its acceptance on the previous node
			added[info.PCIBusID] = info.UUID
		default: // still registered on another node
			foreign = append(foreign, info.UUID)
			continue
		}

		device.ListedAtBoot = node.Stamp.BootID
		t.put(&device)
	}

	if len(moved) > 0 {
		t.addEvent(model.Event{
			Type:    "device.moved",
			Object:  moved[0],
			Node:    node.ID,
			Message: fmt.Sprintf("%s moved from node %s", t.listNames(moved), nodeName(t, movedFrom)),
		})
	}

	if len(foreign) > 0 {
		t.addConflictEvent(node, foreign)
	}

	t.markMissing(node, listed, added)
	t.deleteMissing(node)
}

// addConflictEvent tells the operator that a node lists devices that are registered on another node.
func (t deviceRules) addConflictEvent(node *model.Node, uuids []string) {
	registered := devices.Get(t, "id", uuids[0])
	owner := nodeName(t, registered.Node)
	t.addEvent(model.Event{
		Type:   "device.conflict",
		Object: uuids[0],
		Node:   node.ID,
		Reason: "on_another_node",
		Message: fmt.Sprintf("ignoring GPUs reported by node %s: already registered as %s. "+
			"If you moved the hardware, boot %s with at least one other GPU installed (or run berth admin node remove %s), then restart berthd on %s",
			node.Name, t.listNames(uuids), owner, owner, node.Name),
	})
}

// listNames returns an abbreviated list of the devices' names, for messages. The devices must exist.
func (t deviceRules) listNames(uuids []string) string {
	var names []string
	for _, uuid := range uuids {
		names = append(names, t.name(devices.Get(t, "id", uuid)))
	}
	return shortList(names)
}

// markMissing marks the node's devices that its driver no longer lists. added holds the UUIDs of the node's new GPUs,
// keyed by PCI address, and is used to recognize replacements.
func (t deviceRules) markMissing(node *model.Node, listed map[string]bool, added map[string]string) {
	var missing []*gpu.Device // the devices to announce as newly missing
	var names []string
	for d := range devices.Scan(t, "node", node.ID) {
		if listed[d.UUID] {
			continue
		}

		// A GPU can only be removed while the machine is off, so it's gone if it hasn't been listed since the last
		// boot. An empty list proves nothing, because the driver may be broken.
		leftHost := len(listed) > 0 && d.ListedAtBoot != node.Stamp.BootID
		if d.Missing && d.LeftHost == leftHost {
			continue // already recorded
		}

		updated := *d
		updated.Missing = true
		updated.LeftHost = leftHost

		// A new GPU at the same PCI address is this GPU's replacement. MIG slices are never replaced.
		isWholeGPU := d.Parent == ""
		if leftHost && isWholeGPU && d.PCIBusID != "" {
			updated.ReplacedBy = added[d.PCIBusID]
		}
		t.put(&updated)
		t.setBrokenReasons(&updated)

		if updated.ReplacedBy != "" {
			t.nodes.revokeGPU(&updated)
			t.addEvent(model.Event{
				Type:    "device.replaced",
				Object:  updated.ReplacedBy,
				Node:    node.ID,
				Serials: t.serials(&updated),
				Message: fmt.Sprintf("%s was replaced by %s (previously %s)",
					t.name(&updated), updated.ReplacedBy, updated.UUID),
			})
			continue
		}

		// put deletes a missing device that isn't worth remembering, such as an unused MIG slice. Don't announce those.
		newlyMissing := !d.Missing
		if newlyMissing && devices.Get(t, "id", d.UUID) != nil {
			missing = append(missing, &updated)
			names = append(names, t.name(&updated))
		}
	}
	if len(missing) == 0 {
		return
	}

	e := t.eventOf("device.missing", missing[0], gpu.ReasonMissing, "the driver no longer detects "+shortList(names))
	e.Serials = t.serials(missing...)
	t.addEvent(e)
	t.addRunFaultEvents(missing...)
}

// deleteMissing deletes missing, unused devices until a node has at most model.MaxNodeDevices. They can pile up because
// every new MIG slice has a new UUID, and because a hostile node can make up any number of devices.
func (t deviceRules) deleteMissing(node *model.Node) {
	nodeDevices := slices.Collect(devices.Scan(t, "node", node.ID))
	excess := len(nodeDevices) - model.MaxNodeDevices
	for _, d := range nodeDevices {
		unused := len(d.Holders) == 0 && d.Blocked == "" // neither a run nor a quarantined container has it
		if excess > 0 && d.Missing && unused {
			devices.Delete(t, d)
			excess--
		}
	}
}

// ForgetDevice deletes a device that has been physically removed from its node.
type ForgetDevice struct {
	UUID string `cbor:"1,keyasint"`
}

func (c *ForgetDevice) apply(t *entryTx) error {
	d, err := t.devices.require(c.UUID)
	if err != nil {
		return err
	}

	name := t.devices.name(d)
	switch {
	case !d.Missing:
		return model.Errorf(model.CodeConflict, "%s is still installed", name).
			Advise("Remove it from the node first, or add it to [gpu] exclude in the node's config file")
	case len(d.Holders) > 0 || t.devices.isParentOrSliceHeld(d):
		return model.Errorf(model.CodeConflict, "%s is still allocated to a run", name).
			Advise("Stop the run or reboot the node. To find the run: `berth admin device get %s`", d.UUID)
	case d.Blocked != "":
		return model.Errorf(model.CodeConflict, "%s is in use by quarantined container %s", name, d.Blocked).
			Advise("To remove the container: `berth admin node reap %s %s`", nodeName(t, d.Node), d.Blocked)
	}

	devices.Delete(t, d)
	t.nodes.revokeGPU(d)
	t.addEventOf("device.forgotten", d, "", name+" removed from the inventory by "+t.env.Principal)
	return nil
}
