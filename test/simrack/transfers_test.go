package simrack

import (
	"context"
	"crypto/rand"
	"os"
	"testing"
	"time"

	"berth/internal/bandwidth"
	"berth/runtime"
)

// The results need 25 seconds at the limit, and the link is never up that long.
func TestResultsCrossAFlappingLink(t *testing.T) {
	weights := make([]byte, 3<<20)
	rand.Read(weights)
	train := func(_ context.Context, spec runtime.Spec) int {
		if os.WriteFile(HostPath(spec, runtime.ResultsPath)+"/model.pt", weights, 0o600) != nil {
			return 1
		}
		return 0
	}
	bandwidth.Node.Set(1)
	defer bandwidth.Node.Set(0)
	Run(t, Config{Servers: 1, Workers: 1, Programs: map[string]Program{"train": train}}, func(t *testing.T, r *Rack) {
		root, edge := r.Hosts[0], r.Hosts[1]
		submit(root.User, "train", "--on", edge.Name, "--", "train")
		root.Berth("wait", "train")
		for range 4 {
			r.Net.Heal()
			time.Sleep(15 * time.Second)
			r.CutOff(edge)
			time.Sleep(15 * time.Second)
		}
		dir := t.TempDir()
		root.Berth("job", "results", "train", dir)
		if got, err := os.ReadFile(dir + "/model.pt"); string(got) != string(weights) {
			t.Errorf("the backup has %d bytes: %v", len(got), err)
		}
	})
}
