package agent

import (
	"context"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"berth/gpu"
	"berth/internal/gate"
	"berth/model"
)

// versionedCluster adds a cluster version to the assignments.
type versionedCluster struct {
	ClusterClient
	version *atomic.Uint64
}

func (c versionedCluster) Assignments(ctx context.Context, after gpu.Epoch) (model.AssignmentView, error) {
	view, err := c.ClusterClient.Assignments(ctx, after)
	view.ClusterVersion = c.version.Load()
	return view, err
}

// An agent that is too old for its cluster would ignore parts of its assignments. The agent ends, starts nothing, and
// leaves its containers alone.
func TestAgentIsTooOld(t *testing.T) {
	inSynctest(t, func(t *testing.T, h *host) {
		var version atomic.Uint64
		version.Store(gate.Version)
		var told []uint64
		h.conf = func(conf *Config) {
			conf.Cluster = versionedCluster{conf.Cluster, &version}
			conf.OnClusterVersion = func(v uint64) { told = append(told, v) }
		}
		d := h.startRun(t, nil)
		version.Add(1)
		h.cluster.place("run-2", nil)
		if err := <-d.done; err == nil || !strings.Contains(err.Error(), "Install the same berthd version as the other servers") {
			t.Errorf("Run: %v", err)
		}
		h.pid(t, "run-1")
		if all := h.containers(); len(all) != 1 || !slices.Equal(told, []uint64{gate.Version}) {
			t.Errorf("containers %v, versions %v", all, told)
		}
	})
}
