package agent

import (
	"errors"
	"strings"
	"testing"
	"time"

	"berth/gpu"
)

// withSlices turns all GPUs of the host into sliceable GPUs.
func withSlices(h *host) {
	h.gpus.EnableMIG()
}

// sliceableReport returns what the node has reported last about the first GPU, and the profiles of its slices.
func sliceableReport(c *fakeCluster) (g gpu.SliceableGPU, profiles string) {
	inventory := c.nodeReports().devices
	for _, d := range inventory.Devices {
		if d.Parent != "" {
			profiles += d.Profile + " "
		}
	}
	return inventory.Sliceable[0], strings.TrimSpace(profiles)
}

func TestASliceIsMadeOnOrder(t *testing.T) {
	inSynctest(t, func(t *testing.T, h *host) {
		withSlices(h)
		d := h.startDaemon("")
		waitIdle()
		epoch := h.cluster.orderSlice(uuid(0), gpu.SliceOrder{Profile: "3g.40gb", Start: 4})
		waitIdle() // no interval has to pass
		if got, profiles := sliceableReport(h.cluster); got.Order != epoch || got.Error != "" || profiles != "3g.40gb" {
			t.Errorf("reported %+v with %s", got, profiles)
		}
		d.stop(t)

		// A daemon that has lost the result carries out the order again.
		d = h.startDaemon("")
		waitIdle()
		if got, profiles := sliceableReport(h.cluster); got.Order != epoch || got.Error != "" || profiles != "3g.40gb" {
			t.Errorf("after a restart: reported %+v with %s", got, profiles)
		}
		d.stop(t)
	})
}

func TestTheDriverRefusesASlice(t *testing.T) {
	inSynctest(t, func(t *testing.T, h *host) {
		withSlices(h)
		d := h.startDaemon("")
		waitIdle()
		h.gpus.FailSlices(errors.New("in use by another client"))
		epoch := h.cluster.orderSlice(uuid(0), gpu.SliceOrder{Profile: "3g.40gb"})
		waitIdle()
		if got, profiles := sliceableReport(h.cluster); got.Order != epoch || !strings.Contains(got.Error, "in use") || profiles != "" {
			t.Errorf("reported %+v with %s", got, profiles)
		}
		reports := d.Stats().Reports
		advance(30 * time.Second)
		if more := d.Stats().Reports - reports; more > 1 {
			t.Errorf("%d reports about the same error", more)
		}
		d.stop(t)
	})
}

// The node doesn't remove a slice that a run holds, even if the cluster believes the slice to be free.
func TestAHeldSliceIsNotRemoved(t *testing.T) {
	inSynctest(t, func(t *testing.T, h *host) {
		withSlices(h)
		if err := h.gpus.MakeSlice(t.Context(), uuid(0), gpu.SliceOrder{Profile: "1g.10gb"}); err != nil {
			t.Fatal(err)
		}
		inventory, err := h.gpus.Inventory(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		slice := inventory.Devices[len(inventory.Devices)-1].UUID
		d := h.startDaemon("")
		waitIdle()
		h.cluster.place("run-1", nil, slice)
		advance(time.Second)
		h.cluster.orderSlice(uuid(0), gpu.SliceOrder{Profile: "7g.80gb", Remove: []string{slice}})
		advance(time.Second)
		if got, profiles := sliceableReport(h.cluster); !strings.Contains(got.Error, slice+" is still in use") || profiles != "1g.10gb" {
			t.Errorf("reported %+v with %s", got, profiles)
		}
		d.stop(t)
	})
}
