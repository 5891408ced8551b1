package state

import (
	"berth/gpu"
	"berth/model"
)

// NodeOrders returns what a node has to do apart from its runs.
func (v View) NodeOrders(node string) model.NodeOrders {
	orders := model.NodeOrders{ClearedDevices: map[string]gpu.Epoch{}, TestOrders: map[string]gpu.TestOrder{}, SliceOrders: map[string]gpu.SliceOrder{}}
	orders.RepairOrders = map[string]gpu.RepairOrder{}
	for d := range v.NodeDevices(node) {
		if d.Cleared != (gpu.Epoch{}) {
			orders.ClearedDevices[d.UUID] = d.Cleared
		}
		if d.TestOrder != (gpu.TestOrder{}) {
			orders.TestOrders[d.UUID] = d.TestOrder
		}
		if d.RepairOrder.IsForNode() {
			orders.RepairOrders[d.UUID] = *d.RepairOrder
		}
		if d.SliceOrder.IsPending() {
			orders.SliceOrders[d.UUID] = *d.SliceOrder
		}
	}
	for x := range v.NodeVolumes(node) {
		if x.Purging && runUsingVolume(v, x) == nil {
			orders.PurgeVolumes = append(orders.PurgeVolumes, x.ID)
		} else if x.TrimIndex != 0 && runUsingVolume(v, x) == nil {
			orders.TrimVolumes = append(orders.TrimVolumes, model.TrimOrder{Volume: x.ID, Index: x.TrimIndex, DeletesData: x.Policy == "delete"})
		}
	}
	orders.DeleteLogs = logOrders(v, node)
	for r := range reapOrders.Scan(v, "id", node) {
		orders.KillOrphans = append(orders.KillOrphans, r.Container)
	}
	if n := v.Node(node); n != nil {
		if n.Role == model.NodeServer {
			for _, upload := range NeededUploads(v) {
				orders.Uploads = append(orders.Uploads, upload.ID)
			}
		}
		if n.HasWaitingHardware() {
			orders.AcceptCommand = "berth node accept " + n.Name
		}
		for _, image := range n.Images {
			if v.isObsolete(image) {
				orders.DeleteImages = append(orders.DeleteImages, image.Reference)
			}
		}
	}
	return orders
}
