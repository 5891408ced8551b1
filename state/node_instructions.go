package state

import (
	"berth/gpu"
	"berth/model"
	"berth/state/billing"
)

// NodeInstructions returns everything that the cluster wants a node's agent to do apart from starting and stopping
// runs, such as testing GPUs, moving volumes, and deleting logs and images.
func (v View) NodeInstructions(node string) model.NodeInstructions {
	orders := model.NodeInstructions{
		ClearedDevices: map[string]gpu.Epoch{},
		TestOrders:     map[string]gpu.TestOrder{},
		RepairOrders:   map[string]gpu.RepairOrder{},
	}

	for d := range v.NodeDevices(node) {
		// Cleared is the log position of the latest "berth admin device clear", which dismisses earlier faults.
		if d.Cleared != (gpu.Epoch{}) {
			orders.ClearedDevices[d.UUID] = d.Cleared
		}
		if d.TestOrder != (gpu.TestOrder{}) {
			orders.TestOrders[d.UUID] = d.TestOrder
		}
		if d.RepairOrder.IsForNode() {
			orders.RepairOrders[d.UUID] = *d.RepairOrder
		}
	}

	v.addVolumeInstructions(&orders, node)
	orders.DeleteLogs = logsToDelete(v, node)

	// A run is unsettled if it has ended but its final cost depends on a run time that the node has yet to report.
	for m := range billing.Unsettled.Scan(v, "id", node) {
		orders.UnsettledRuns = append(orders.UnsettledRuns, m.Run)
	}

	// These are the orphaned containers that an operator has asked to kill with "berth admin node reap".
	for r := range reapRequests.Scan(v, "id", node) {
		orders.KillOrphans = append(orders.KillOrphans, r.Container)
	}

	n := v.Node(node)
	if n == nil {
		return orders
	}
	orders.Caches = v.cacheSpace(n)

	// Servers store the archives that users have uploaded for their instances.
	if n.Role == model.NodeServer {
		for _, upload := range NeededUploads(v) {
			orders.Uploads = append(orders.Uploads, upload.ID)
		}
	}

	// Runs can't use new or changed hardware until a cluster admin accepts it with this command.
	if n.HasWaitingHardware() {
		orders.AcceptCommand = "berth admin node accept " + n.Name
	}

	// Tell the node which of its images to delete, which have been withdrawn, and which to keep (pin) for an instance.
	for _, image := range n.Images {
		if v.isObsolete(image) {
			orders.DeleteImages = append(orders.DeleteImages, image.Reference)
		}
		if v.WithdrawnImage(image.Digest) != nil {
			orders.WithdrawnImages = append(orders.WithdrawnImages, image.Digest)
		} else if image.Pulled && v.isPinnedOn(node, image.Digest) {
			orders.PinnedImages = append(orders.PinnedImages, image.Digest)
		}
	}
	return orders
}

// isPinnedOn reports whether an instance that could start on the node needs the image with this digest.
func (v View) isPinnedOn(node, digest string) bool {
	for inst := range instances.Scan(v, "image", digest) {
		volume := v.Volume(inst.Volume)
		if volume != nil && volume.Node == node {
			return true
		}

		// Without a volume, an instance could start anywhere. The parent instance of a gang (a multi-node job) doesn't
		// count, because it never runs itself: only its members do.
		if volume == nil && !inst.IsGang() {
			return true
		}
	}
	return false
}
