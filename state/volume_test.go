package state

import (
	"testing"

	"berth/model"
)

// An instance that has got another volume keeps that volume when its earlier volume is lost.
func TestInstanceKeepsItsLaterVolume(t *testing.T) {
	tx := scratch(t)()
	changeRow(tx, instances, "i1", func(i *model.Instance) { i.Volume = "later" })
	tx.volumes.removeFromInstance(&model.Volume{ID: "earlier", Instance: "i1"})
	tx.volumes.removeFromInstance(&model.Volume{ID: "later", Instance: "gone"})
	expectEqual(t, "volume", tx.view().Instance("i1").Volume, "later")
}
