package e2e

import (
	"context"
	"fmt"
	"sync"
	"testing"

	"berth/api/client"
	"berth/model"
	testdaemon "berth/test/daemon"
	"berth/test/tier"
)

// TestHostWithoutGPUs checks that a host without a GPU driver reports the missing driver, and
// still runs instances without GPUs.
func TestHostWithoutGPUs(t *testing.T) {
	t.Parallel()
	d := newDaemon(t, "--simulate-gpus", "")
	d.Up()
	d.Prepare()
	nodes, err := d.Client.Nodes.List(t.Context(), client.ListOptions{})
	if err != nil {
		t.Fatal(err)
	}
	if facts := nodes.Items[0].Facts; facts.GPUSource != "none" {
		t.Errorf("GPUs come from %q", facts.GPUSource)
	} else {
		wantText(t, facts.GPUMessage, "NVIDIA driver")
	}
	if _, err := d.Client.Instances.Create(t.Context(), testdaemon.NewInstance("plain", "demo", 0)); err != nil {
		t.Fatal(err)
	}
	d.WaitFor("plain", "running")
	if _, err := d.Client.Instances.Create(t.Context(), testdaemon.NewInstance("gpu", "demo", 1)); model.CodeOf(err) != model.CodeGPUKindAbsent {
		t.Errorf("an instance with a GPU: %v", err)
	}
}

func TestImageInUse(t *testing.T) {
	t.Parallel()
	d := newDaemon(t)
	d.Up()
	d.Prepare()
	d.Create("box", "demo")
	d.WaitFor("box", "running")
	err := d.Client.RemoveImage(t.Context(), testdaemon.ImageName, "", "")
	if model.CodeOf(err) != model.CodeConflict {
		t.Fatalf("the removal of an image in use: %v", err)
	}
	wantText(t, err.Error(), testdaemon.ImageName)
	if err := d.Client.RemoveImage(t.Context(), "nowhere:1", "", ""); model.CodeOf(err) != model.CodeNotFound {
		t.Errorf("the removal of a missing image: %v", err)
	}
}

// TestNoAcknowledgedWriteIsLost checks that every acknowledged write is present after kill -9
// of the daemon (docs/domain.md, I8).
func TestNoAcknowledgedWriteIsLost(t *testing.T) {
	tier.Invariant(t)
	t.Parallel()
	const writers = 16
	d := newDaemon(t)
	d.Up()
	acknowledged := make([][]string, writers)
	var group sync.WaitGroup
	reached := make(chan struct{}, 1)
	ctx, cancel := context.WithCancel(t.Context())
	for i := range writers {
		group.Go(func() {
			for n := 0; ; n++ {
				w, err := d.Client.Workspaces.Create(ctx, model.CreateWorkspaceRequest{Slug: fmt.Sprintf("w-%d-%d", i, n)})
				if err != nil {
					return // the daemon was killed
				}
				acknowledged[i] = append(acknowledged[i], w.ID)
				if n == 20 {
					select {
					case reached <- struct{}{}:
					default:
					}
				}
			}
		})
	}
	<-reached
	d.Kill()
	cancel()
	group.Wait()
	d.Up()
	there := map[string]bool{}
	for w, err := range client.All(t.Context(), d.Client.Workspaces, client.ListOptions{}) {
		if err != nil {
			t.Fatal(err)
		}
		there[w.ID] = true
	}
	total := 0
	for _, ids := range acknowledged {
		for _, id := range ids {
			total++
			if !there[id] {
				t.Errorf("the acknowledged workspace %s is lost", id)
			}
		}
	}
	t.Logf("%d writes were acknowledged, %d workspaces are there", total, len(there))
}
