package state

import "berth/model"

// addVolumeOrders adds what a node has to do with the files of volumes.
func (v View) addVolumeOrders(orders *model.NodeOrders, node string) {
	for x := range volumes.Scan(v, "orders", node) {
		// A purge deletes a volume. A trim frees space on the volume of an array's ended member, and keeps the results.
		switch {
		case x.IsMoving():
			orders.SendVolumes = append(orders.SendVolumes, model.SendOrder{ID: x.Incoming.File, File: x.FileID(), IsMove: true})
		case x.Purging && runUsingVolume(v, x) == nil:
			orders.PurgeVolumes = append(orders.PurgeVolumes, x.FileID())
		case x.TrimIndex != 0 && runUsingVolume(v, x) == nil:
			orders.TrimVolumes = append(orders.TrimVolumes, model.TrimOrder{Volume: x.FileID(), Index: x.TrimIndex, DeletesData: x.Policy == "delete"})
		}
	}
	for f := range obsoleteFiles.Scan(v, "id", node) {
		orders.PurgeVolumes = append(orders.PurgeVolumes, f.File)
	}
	for x := range volumes.Scan(v, "incoming", node) {
		orders.ReceiveVolumes = append(orders.ReceiveVolumes, model.ReceiveOrder{File: x.Incoming.File, Label: model.VolumeLabel{
			Workspace: x.Workspace, Instance: x.Instance, Name: x.Name, Owner: x.Owner, SizeMiB: x.SizeMiB, Incarnation: v.Cluster().Incarnation}})
	}
	for c := range v.OpenBackups() {
		if x := v.Volume(c.Subject.ID); x != nil && c.ReadsDisk() && x.Node == node && !x.Purging {
			orders.SendVolumes = append(orders.SendVolumes, model.SendOrder{ID: c.ID, File: x.FileID()})
		}
	}
}
