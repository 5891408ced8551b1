package state

import (
	"berth/gpu"
	"berth/model"
	"berth/state/billing"
)

// NodeInstructions returns everything that the cluster wants a node's agent to do apart from starting and stopping
// runs, such as testing GPUs, moving volumes, and deleting logs and images.
func (v View) NodeInstructions(node string) model.NodeInstructions {
	instructions := model.NodeInstructions{
		ClearedDevices: map[string]gpu.Epoch{},
		TestOrders:     map[string]gpu.TestOrder{},
		RepairOrders:   map[string]gpu.RepairOrder{},
	}

	for d := range v.NodeDevices(node) {
		// Cleared is the log position of the latest "berth admin device clear", which dismisses earlier faults.
		if d.Cleared != (gpu.Epoch{}) {
			instructions.ClearedDevices[d.UUID] = d.Cleared
		}
		if d.TestOrder != (gpu.TestOrder{}) {
			instructions.TestOrders[d.UUID] = d.TestOrder
		}
		if d.RepairOrder.IsForNode() {
			instructions.RepairOrders[d.UUID] = *d.RepairOrder
		}
	}

	v.addVolumeInstructions(&instructions, node)
	instructions.DeleteLogs = logsToDelete(v, node)

	// A run is unsettled if it has ended but its final cost depends on a run time that the node has yet to report.
	for meter := range billing.Unsettled.Scan(v, "id", node) {
		instructions.UnsettledRuns = append(instructions.UnsettledRuns, meter.Run)
	}

	// These are the orphaned containers that an operator has asked to kill with "berth admin node reap".
	for r := range reapRequests.Scan(v, "id", node) {
		instructions.KillOrphans = append(instructions.KillOrphans, r.Container)
	}

	n := v.Node(node)
	if n == nil {
		return instructions
	}
	instructions.Caches = v.cacheSpace(n)

	// Servers store the archives that users have uploaded for their instances.
	if n.Role == model.NodeServer {
		for _, upload := range NeededUploads(v) {
			instructions.Uploads = append(instructions.Uploads, upload.ID)
		}
	}

	// Runs can't use new or changed hardware until a cluster admin accepts it with this command.
	if n.HasWaitingHardware() {
		instructions.AcceptCommand = "berth admin node accept " + n.Name
	}

	// Tell the node which of its images to delete, which have been withdrawn, and which to keep (pin) for an instance.
	for _, image := range n.Images {
		if v.isObsolete(image) {
			instructions.DeleteImages = append(instructions.DeleteImages, image.Reference)
		}
		if v.WithdrawnImage(image.Digest) != nil {
			instructions.WithdrawnImages = append(instructions.WithdrawnImages, image.Digest)
		} else if image.Pulled && v.isPinnedOn(node, image.Digest) {
			instructions.PinnedImages = append(instructions.PinnedImages, image.Digest)
		}
	}
	return instructions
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
