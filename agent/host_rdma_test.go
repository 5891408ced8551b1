package agent

import (
	"errors"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"berth/agent/hostcheck"
	"berth/gpu"
	"berth/model"
	"berth/runtime"
)

// TestRDMADevices checks that only the ranks of a gang that was placed with RDMA get the devices, and that a member
// goes back to the queue if the node has lost the devices or the trust since the placement.
func TestRDMADevices(t *testing.T) {
	inSynctest(t, func(t *testing.T, h *host) {
		devices := runtime.RDMA{
			IsRoCE: true, Names: []string{"mlx5_0"}, Interfaces: []string{"ens1"},
			Nodes: []gpu.DeviceNode{{Path: "/dev/infiniband/uverbs0", Major: 231, Minor: 192}},
		}
		var down atomic.Bool
		h.conf = func(c *Config) {
			c.RDMA = hostcheck.RDMA{Workspaces: []string{"vision"}, Find: func() (runtime.RDMA, error) {
				if down.Load() {
					return runtime.RDMA{}, errors.New("the cable is missing")
				}
				return devices, nil
			}}
		}
		c, d := h.cluster, h.startDaemon("")
		waitIdle()
		if got := c.nodeReports().facts.RDMA; got != (model.RDMAFacts{Link: model.RDMARoCE, Devices: "mlx5_0"}) {
			t.Errorf("the node reports %+v", got)
		}
		var vni uint32
		place := func(run string, link model.RDMALink, slug string) {
			vni++
			c.place(run, func(a *model.Assignment) {
				a.Gang = &model.AssignedGang{RDMA: link, WorkspaceNames: []string{a.Workspace, slug},
					Ranks: []model.AssignedRank{{Name: run, Address: "10.0.0.1", VNI: vni}}}
			})
			waitIdle()
		}
		place("with", model.RDMARoCE, "vision")
		place("without", "", "vision")
		place("distrusted", model.RDMARoCE, "audio")
		place("other-kind", model.RDMAInfiniBand, "vision")
		down.Store(true)
		place("down", model.RDMARoCE, "vision")

		specs := h.createdSpecs()
		if len(specs) != 2 || !slices.Equal(specs[0].DeviceNodes, devices.Nodes) || len(specs[1].DeviceNodes) > 0 {
			t.Errorf("the containers are %+v", specs)
		}
		for run, want := range map[string][]string{"with": devices.Interfaces, "without": nil} {
			if spec, ok := h.networks.Attached(run); !ok || !slices.Equal(spec.RoCEInterfaces, want) {
				t.Errorf("the network of run %s is %+v", run, spec)
			}
		}
		for run, cause := range map[string]string{"distrusted": "no longer listed", "other-kind": "no active InfiniBand port", "down": "the cable is missing"} {
			c.checkPhase(t, run, model.PhaseStopped, model.ReasonNodeNotReady)
			if message := c.runState(run).message; !strings.Contains(message, cause) {
				t.Errorf("run %s has ended with %q, want %q", run, message, cause)
			}
		}
		if got := c.nodeReports().facts.RDMA; got.Link != "" || !strings.Contains(got.Problem, "the cable is missing") {
			t.Errorf("without the cable, the node reports %+v", got)
		}
		d.stop(t)
	})
}
