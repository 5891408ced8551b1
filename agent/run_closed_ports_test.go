package agent

import (
	"errors"
	"slices"
	"testing"
	"time"

	"berth/model"
	"berth/test/support/tier"
)

// withPublicPorts gives a run two published ports, and lets its node restart it.
func withPublicPorts(a *model.Assignment) {
	a.RestartPolicy = &model.RestartPolicy{Mode: model.RestartAlways}
	a.Spec.Ports = []model.Port{
		{Name: "page", Number: "8888", Protocol: "HTTP", Publish: true},
		{Name: "db", Number: "5432", Protocol: "TCP", Publish: true},
	}
}

func (c *fakeCluster) setClosedPorts(names ...string) {
	c.edit("run-1", func(r *clusterRun) { r.ClosedPorts = names })
	waitIdle()
}

// wantOpenPorts checks which of the container's ports the network of run-1 forwards.
func (h *host) wantOpenPorts(t *testing.T, when string, want ...int) {
	t.Helper()
	spec, _ := h.networks.Attached("run-1")
	var open []int
	for _, port := range spec.Ports {
		if !port.Closed {
			open = append(open, port.Container)
		}
	}
	if !slices.Equal(open, want) {
		t.Errorf("%s, the open ports are %v, want %v", when, open, want)
	}
}

func TestClosedPortStaysClosed(t *testing.T) {
	tier.Invariant(t)
	inSynctest(t, func(t *testing.T, h *host) {
		c := h.cluster
		cacheDir := t.TempDir()
		h.conf = func(cfg *Config) { cfg.CacheDir = cacheDir }
		d := h.startRun(t, withPublicPorts)
		h.wantOpenPorts(t, "at the start", 8888, 5432)

		c.setClosedPorts("page")
		h.wantOpenPorts(t, "after closing", 5432)

		d.stop(t)
		c.configure(func() { c.deaf = true })
		d = h.startDaemon("")
		advance(time.Minute)
		h.wantOpenPorts(t, "after an offline restart of the daemon", 5432)

		// The new network must never have the port open, even before the runner looks at it.
		release := h.networks.Block("SetClosedPorts")
		h.Exit("run-1", 1)
		advance(model.MinRestartDelay + 5*time.Second)
		if created := len(h.createdSpecs()); created != 2 {
			t.Errorf("created %d containers, want 2", created)
		}
		h.wantOpenPorts(t, "during an offline restart of the run", 5432)
		release()
		advance(time.Minute)
		h.wantOpenPorts(t, "after an offline restart of the run", 5432)

		d.stop(t)
		c.configure(func() { c.deaf = false })
		c.setClosedPorts()
		d = h.startDaemon("")
		advance(time.Minute)
		h.wantOpenPorts(t, "after opening while the daemon was down", 8888, 5432)
		d.stop(t)
	})
}

func TestClosingAPortIsRetried(t *testing.T) {
	inSynctest(t, func(t *testing.T, h *host) {
		d := h.startRun(t, withPublicPorts)
		defer d.stop(t)

		h.networks.FailNext("SetClosedPorts", errors.New("nft failed"))
		h.cluster.setClosedPorts("page")
		h.wantOpenPorts(t, "after the failure", 8888, 5432)
		advance(2 * time.Second)
		h.wantOpenPorts(t, "after the retry", 5432)
	})
}
