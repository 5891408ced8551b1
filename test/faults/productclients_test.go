package faults

import (
	"bufio"
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"berth/api/client"
	"berth/model"
	"berth/test/support/hosts"
	"berth/test/support/need"
	"berth/test/support/published"
	"berth/test/support/tier"
)

// The clients of two products write to one cluster, each through a different server, while the
// third server, the leader, is killed. Both clients go on, and no acknowledged write is lost.
func TestProductClientsSurviveLeaderFailure(t *testing.T) {
	tier.Full(t, "clients")
	need.Programs(t, "npm")
	programs := []string{
		filepath.Join(buildProductClient(t, "boltz"), "writes.js"),
		filepath.Join(buildProductClient(t, "exalsius"), "writes.ts"),
	}
	tr := newFaultTest(t)
	tr.prepare()
	ctx, first := t.Context(), tr.rack.Hosts[0].Client()
	key, err := first.CreateKey(ctx, model.CreateKeyRequest{Kind: model.KeyAdmin})
	if err != nil {
		t.Fatal(err)
	}
	cluster, err := first.Cluster(ctx)
	if err != nil {
		t.Fatal(err)
	}
	tr.must(first.Workspaces.Update(ctx, "default", model.UpdateWorkspaceRequest{
		WorkspaceLimitsChange: model.WorkspaceLimitsChange{LimitTable: model.LimitChanges{MaxConcurrentRuns: model.Some(int64(1000))}}}, 0))
	leader := tr.leader()
	others := slices.DeleteFunc(tr.servers(), func(h *hosts.Host) bool { return h == leader })
	const url, before, writes = "http://127.0.0.1:7180", 20, 200
	env := append(os.Environ(), "WRITES="+strconv.Itoa(writes), "BOLTZ_COMPUTE_API_BASE_URL="+url, "BOLTZ_COMPUTE_API_API_KEY="+key.Secret,
		"BERTH_URL="+url, "BERTH_KEY="+key.Secret, "CLUSTER="+cluster.ID)

	var both errgroup.Group
	var begun sync.WaitGroup
	begun.Add(len(programs))
	told, ended := make([][]string, len(programs)), make([]time.Time, len(programs))
	for i, program := range programs {
		cmd := others[i].NetworkCommand(ctx, "node", program)
		cmd.Env, cmd.Stderr = env, os.Stderr
		out, err := cmd.StdoutPipe()
		if err != nil {
			t.Fatal(err)
		}
		if err := cmd.Start(); err != nil {
			t.Fatal(err)
		}
		both.Go(func() error {
			under := sync.OnceFunc(begun.Done)
			defer under()
			for lines := bufio.NewScanner(out); lines.Scan(); {
				if told[i] = append(told[i], lines.Text()); len(told[i]) == before {
					under()
				}
			}
			ended[i] = time.Now()
			return cmd.Wait()
		})
	}
	begun.Wait()
	leader.Kill()
	killed := time.Now()
	if err := both.Wait(); err != nil {
		t.Errorf("a client gave up: %v", err)
	}
	for i, at := range ended {
		if t.Logf("client %d was done %s after the leader's end", i, at.Sub(killed).Round(time.Millisecond)); at.Before(killed) {
			t.Error("it never missed the leader")
		}
	}
	known := map[string]bool{}
	everything := client.ListOptions{Workspace: "*", Limit: 500, Consistency: "consistent"}
	for w, err := range client.All(ctx, others[0].Client().Workspaces, client.ListOptions{Limit: 500, Consistency: "consistent"}) {
		if err != nil {
			t.Fatal(err)
		}
		known[w.ID] = true
	}
	for inst, err := range client.All(ctx, others[0].Client().Instances, everything) {
		if err != nil {
			t.Fatal(err)
		}
		known[inst.ID] = true
	}
	for i, ids := range told {
		lost := slices.DeleteFunc(slices.Clone(ids), func(id string) bool { return known[id] })
		if len(ids) != writes || len(lost) > 0 {
			t.Errorf("client %d was told of %d writes, want %d; lost are %v", i, len(ids), writes, lost)
		}
	}
}

// buildProductClient returns a folder with a product's client and the programs that use it.
func buildProductClient(t *testing.T, name string) (dir string) {
	t.Helper()
	dir = t.TempDir()
	if err := os.CopyFS(dir, os.DirFS("../dialects/"+name)); err != nil {
		t.Fatal(err)
	}
	steps := []string{"npm ci --ignore-scripts --no-audit --no-fund"}
	if name == "exalsius" {
		published.Copy(t, "exalsius-1.23.0-workspaces.json", filepath.Join(dir, "spec.json"))
		steps = append(steps, "npm run build")
	}
	for _, step := range steps {
		args := strings.Fields(step)
		cmd := exec.CommandContext(context.Background(), args[0], args[1:]...)
		cmd.Dir = dir
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Fatalf("%s: %v\n%s", step, err, out)
		}
	}
	return dir
}
