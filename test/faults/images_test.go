package faults

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"berth/api/client"
	"berth/model"
	"berth/test/support/ociarchive"
)

// A cluster admin imports an image on the first host, and an instance with the image runs on the second host. No
// registry has the image.
func TestImageComesFromAnotherHost(t *testing.T) {
	tr := newHosts(t, 0, 2)
	if err := tr.rack.FormCluster(t.Context(), 1); err != nil {
		t.Fatal(err)
	}
	c := tr.rack.Hosts[0].Client()
	for _, h := range tr.rack.Hosts {
		tr.awaitReady(h)
	}
	var archive bytes.Buffer
	if err := ociarchive.Write(&archive, ociarchive.Options{Name: "demo:latest"}); err != nil {
		t.Fatal(err)
	}
	tr.must(c.ImportImage(t.Context(), &archive, client.ImportOptions{Node: tr.rack.Hosts[0].Name}, nil))
	tr.must(c.PutTemplate(t.Context(),
		model.Template{Name: "demo", Spec: model.Spec{Image: "demo:latest", StopGrace: new(int64(1))}, Kind: model.KindInteractive}))
	tr.must(c.Nodes.Do(t.Context(), tr.rack.Hosts[0].Name, "cordon"))
	start := true
	inst, err := c.Instances.Create(t.Context(), model.CreateInstanceRequest{Name: "copy", Start: &start, Template: model.TemplateChoice{Name: "demo"}})
	if err != nil {
		t.Fatal(err)
	}
	if inst, err = c.Wait(t.Context(), inst.ID, "running", time.Minute, nil); err != nil {
		t.Fatal(err)
	}
	run, err := c.Runs.Get(t.Context(), inst.Run)
	if err != nil || run.Node == "" {
		t.Fatal(run, err)
	}
	if n, err := c.Nodes.Get(t.Context(), run.Node); err != nil || n.Name != tr.rack.Hosts[1].Name {
		t.Errorf("the run is on %+v, %v", n, err)
	}
}

// TestOneDownloadForAllHosts checks that hosts that start the same image at the same moment get the image from the
// registry about once, and that another host can copy the image in advance.
func TestOneDownloadForAllHosts(t *testing.T) {
	tr := newHosts(t, 0, 4)
	var archive bytes.Buffer
	data := make([]byte, 16<<20)
	_, _ = rand.NewChaCha8([32]byte{}).Read(data) // never fails
	if err := ociarchive.Write(&archive, ociarchive.Options{Files: map[string][]byte{"opt/data": data}}); err != nil {
		t.Fatal(err)
	}
	registry, err := tr.rack.ServeRegistry(t.Context(), &archive, 8<<20)
	if err != nil {
		t.Fatal(err)
	}
	if err := tr.rack.FormCluster(t.Context(), 1); err != nil {
		t.Fatal(err)
	}
	for _, h := range tr.rack.Hosts {
		tr.awaitReady(h)
	}
	c, last := tr.rack.Hosts[0].Client(), tr.rack.Hosts[3].Name
	tr.must(c.Nodes.Do(t.Context(), last, "cordon"))
	tr.must(c.PutTemplate(t.Context(),
		model.Template{Name: "train", Spec: model.Spec{Image: registry.Reference, StopGrace: new(int64(1))}, Kind: model.KindInteractive,
			Resources: model.Resources{GPUCount: 2}})) // all GPUs of a host
	start := true
	var instances []string
	for i := range 3 {
		inst, err := c.Instances.Create(t.Context(),
			model.CreateInstanceRequest{Name: fmt.Sprintf("train-%d", i), Start: &start, Template: model.TemplateChoice{Name: "train"}})
		if err != nil {
			t.Fatal(err)
		}
		instances = append(instances, inst.ID)
	}
	for _, id := range instances {
		if _, err := c.Wait(t.Context(), id, "running", time.Minute, nil); err != nil {
			t.Fatal(err)
		}
	}
	if sent := registry.Sent(); sent < registry.Size || sent > registry.Size*3/2 {
		t.Errorf("for three hosts, the registry has sent %d bytes of an image with %d bytes", sent, registry.Size)
	}

	before := registry.Sent()
	images := map[string]bool{}
	if _, err := c.PullImage(t.Context(), model.PullImageRequest{Reference: registry.Reference, Nodes: []string{last}}, func(e model.NodePullEvent) {
		if images[e.Node] = e.Image != nil; e.Error != nil {
			t.Errorf("%s: %v", e.Node, e.Error)
		}
	}); err != nil || !images[last] || registry.Sent()-before > registry.Size/2 {
		t.Errorf("pulled on %v, %v; the registry has sent %d bytes more", images, err, registry.Sent()-before)
	}
}
