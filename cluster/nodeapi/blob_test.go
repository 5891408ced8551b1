package nodeapi

import (
	"context"
	"encoding/json"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"berth/gpu"
	"berth/model"
	"berth/model/oci"
	"berth/state"
	"berth/test/support/tier"
)

func (a uploadAgent) ReadBlob(ctx context.Context, blob oci.Blob, _ int64) (oci.BlobPart, error) {
	if a.blobs != nil {
		return a.blobs(ctx)
	}
	return oci.BlobPart{Data: []byte(blob.Image + " " + blob.Digest)}, nil
}

// blobFunc is the ReadBlob of a node, without the name of the blob.
type blobFunc func(context.Context) (oci.BlobPart, error)

func (s *Server) sourcesFor(t *testing.T, view state.View, run string) []blobSource {
	t.Helper()
	image, err := s.findNeededImage(view, &model.BlobRequest{Run: run})
	if err != nil {
		t.Fatal(err)
	}
	return s.blobSources(view, image)
}

// TestReadBlob checks that a node can read only the image of its own runs, from other nodes that have the image for the
// whole cluster.
func TestReadBlob(t *testing.T) {
	tier.Invariant(t)
	c := newCluster(t, 1)
	image := "sha256:" + strings.Repeat("1", 64)
	cmd := createInstance("inst-0", nil)
	cmd.Spec.ImageDigest = image
	c.start(testNode, cmd, admin)
	read := func(node, run string) (string, error) {
		part, err := c.server(node).ReadBlob(t.Context(), model.BlobRequest{Run: run, Digest: "layer"})
		return string(part.Data), err
	}
	if _, err := read(testNode, "run-inst-0"); model.CodeOf(err) != model.CodeNotFound {
		t.Errorf("no other node has the image: %v", err)
	}
	private := oci.Scope{Workspace: "ws-1"}.StoredName("private:1")
	for node, images := range map[string][]model.NodeImage{
		testNode: {{Reference: "train:1", Digest: image}},
		"node-2": {{Reference: "train:1", Digest: image}},
		"node-3": {{Reference: private, Digest: image}},
	} {
		report := model.Report{Node: node, Stamp: model.BootTimestamp{BootID: "boot-1", BoottimeMS: 3}, Images: &images}
		if node != testNode {
			report.Facts = &model.NodeFacts{Name: node, BootID: "boot-1"}
		}
		if err := c.server(node).Report(t.Context(), report); err != nil {
			t.Fatal(err)
		}
	}
	if sources := c.server(testNode).sourcesFor(t, c.View(), "run-inst-0"); !slices.Equal(sources, []blobSource{{node: "node-2"}}) {
		t.Errorf("the image comes from %v", sources)
	}
	if text, err := read(testNode, "run-inst-0"); text != image+" layer" || err != nil {
		t.Errorf("%q, %v", text, err)
	}
	for _, c := range [][2]string{{"node-2", "run-inst-0"}, {testNode, "none"}} {
		if _, err := read(c[0], c[1]); model.CodeOf(err) != model.CodeNotFound {
			t.Errorf("node %s reads the image of run %s: %v", c[0], c[1], err)
		}
	}

	// An image from a registry is only for runs that name the same repository, and needs the permission of
	// the registry.
	pulledAs := func(reference string) {
		t.Helper()
		images := []model.NodeImage{{Reference: reference, Digest: image, Pulled: true}}
		for _, node := range []string{testNode, "node-2"} {
			if err := c.server(node).Report(t.Context(),
				model.Report{Node: node, Stamp: model.BootTimestamp{BootID: "boot-1", BoottimeMS: 4}, Images: &images}); err != nil {
				t.Fatal(err)
			}
		}
	}
	pulledAs("registry.lab/secret:1")
	if _, err := read(testNode, "run-inst-0"); model.CodeOf(err) != model.CodeNotFound {
		t.Errorf("a run reads an image of another repository: %v", err)
	}
	pulledAs("docker.io/library/demo:2")
	for _, needsRegistry := range []bool{true, false} {
		part, err := c.server(testNode).ReadBlob(t.Context(), model.BlobRequest{Run: "run-inst-0", Digest: "layer"})
		if err != nil || part.NeedsRegistry != needsRegistry {
			t.Errorf("the image needs the registry: %t, %v", part.NeedsRegistry, err)
		}
		c.propose(&state.SetImageNames{Images: []state.NamedImage{{Reference: "docker.io/library/demo:latest", Digest: image}}}, admin)
	}
}

// TestReadBlobOfUnfinishedImage checks that of the nodes that need an image at the same time, the first
// asks the registry, and the others ask nodes whose runs were placed earlier.
func TestReadBlobOfUnfinishedImage(t *testing.T) {
	tier.Invariant(t)
	c := newCluster(t, 0)
	const image, other = "registry.lab/train:1", "registry.lab/other:1"
	start := func(node, image string) {
		t.Helper()
		c.join(node)
		cmd := createInstance("inst-"+node, nil)
		cmd.Spec.Image, cmd.Resources.GPUCount = image, 0
		c.start(node, cmd, admin)
	}
	start(testNode, image)
	start("node-a", other) // the same digest, but from another repository
	start("node-c", image)
	start("node-b", image)
	for node, want := range map[string][]string{testNode: nil, "node-a": nil, "node-c": {testNode}, "node-b": {testNode, "node-c"}} {
		var sources []string
		for _, source := range c.server(node).sourcesFor(t, c.View(), "run-inst-"+node) {
			sources = append(sources, source.node)
		}
		if slices.Sort(sources); !slices.Equal(sources, slices.Sorted(slices.Values(want))) {
			t.Errorf("%s gets the image from %v, want %v", node, sources, want)
		}
	}

	missing := model.Errorf(model.CodeNotFound, "none")
	for name, test := range map[string]struct {
		part oci.BlobPart
		err  error
		want string
		code model.Code
	}{
		"bytes":                       {part: oci.BlobPart{Size: 9, Data: []byte("x")}, want: "x"},
		"no bytes yet":                {part: oci.BlobPart{Size: 9}},
		"the pull hasn't begun":       {err: missing},
		"too many requests":           {err: model.Errorf(model.CodeUnavailable, "busy")},
		"the node has the files only": {part: oci.BlobPart{Size: 9, IsSkipped: true}, code: model.CodeNotFound},
	} {
		c.blobs = map[string]blobFunc{testNode: func(context.Context) (oci.BlobPart, error) { return test.part, test.err }}
		part, err := c.server("node-c").ReadBlob(t.Context(), model.BlobRequest{Run: "run-inst-node-c", Digest: "layer"})
		if string(part.Data) != test.want || model.CodeOf(err) != test.code && err != nil || (err != nil) != (test.code != "") || !part.NeedsRegistry {
			t.Errorf("%s: %+v, %v", name, part, err)
		}
	}
	c.propose(&state.StopInstance{ID: "inst-" + testNode}, admin)
	if _, err := c.server("node-c").ReadBlob(t.Context(), model.BlobRequest{Run: "run-inst-node-c", Digest: "layer"}); model.CodeOf(err) != model.CodeNotFound {
		t.Errorf("the first run is stopping, and the second node waits for its image: %v", err)
	}
}

// TestReadBlobFromBadNode checks that a run gets its image from good nodes although a bad node answers
// without content, or never.
func TestReadBlobFromBadNode(t *testing.T) {
	tier.Invariant(t)
	c := newCluster(t, 1)
	cmd := createInstance("inst-0", nil)
	cmd.Spec.ImageDigest = "sha256:" + strings.Repeat("1", 64)
	c.start(testNode, cmd, admin)
	report := func(pulled bool) {
		images := []model.NodeImage{{Reference: "docker.io/library/demo:latest", Digest: cmd.Spec.ImageDigest, Pulled: pulled}}
		for _, node := range []string{"node-2", "node-3"} {
			c.join(node)
			if err := c.server(node).Report(t.Context(),
				model.Report{Node: node, Stamp: model.BootTimestamp{BootID: "boot-1", BoottimeMS: 3}, Images: &images}); err != nil {
				t.Fatal(err)
			}
		}
	}
	report(false)
	c.propose(&state.SetImageNames{Images: []state.NamedImage{{Reference: "demo:latest", Digest: cmd.Spec.ImageDigest}}}, admin)
	sources := c.server(testNode).sourcesFor(t, c.View(), "run-inst-0")
	if len(sources) != 2 {
		t.Fatal(sources)
	}
	good := func(context.Context) (oci.BlobPart, error) { return oci.BlobPart{Size: 9, Data: []byte("x")}, nil }
	read := func(source int) (string, error) {
		part, err := c.server(testNode).ReadBlob(t.Context(), model.BlobRequest{Run: "run-inst-0", Digest: "layer", Source: source})
		return string(part.Data), err
	}
	c.blobs = map[string]blobFunc{
		sources[0].node: func(context.Context) (oci.BlobPart, error) { return oci.BlobPart{}, nil }, sources[1].node: good,
	}
	for source, want := range []string{"x", "", "x", ""} {
		if text, err := read(source); text != want || (err == nil) != (source < 3) {
			t.Errorf("source %d: %q, %v", source, text, err)
		}
	}

	// The registry has the image, so that no node has to wait for another.
	c = newCluster(t, 1)
	c.blobs = map[string]blobFunc{}
	c.start(testNode, cmd, admin)
	report(true)
	if text, err := read(2); model.CodeOf(err) != model.CodeNotFound {
		t.Errorf("a single node is asked for an image from a registry: %q, %v", text, err)
	}
	synctest.Test(t, func(t *testing.T) {
		c.blobs[sources[0].node] = func(ctx context.Context) (oci.BlobPart, error) {
			<-ctx.Done()
			return oci.BlobPart{}, ctx.Err()
		}
		began := time.Now()
		if text, err := read(0); model.CodeOf(err) != model.CodeConflict || time.Since(began) != maxBlobWait {
			t.Errorf("after %s: %q, %v", time.Since(began), text, err)
		}
	})
}

// TestReadBlobOfMembers checks that an image that a member has imported is copied only for the runs of this member.
func TestReadBlobOfMembers(t *testing.T) {
	tier.Invariant(t)
	c := newCluster(t, 1)
	cmd := createInstance("inst-0", nil)
	cmd.Spec.ImageDigest = "sha256:" + strings.Repeat("1", 64)
	c.start(testNode, cmd, admin)
	c.join("node-2")
	for scope, allowed := range map[oci.Scope]bool{
		{Workspace: "ws-default"}:                 true,
		{Workspace: "ws-default", Owner: "alice"}: true,
		{Workspace: "ws-default", Owner: "bob"}:   false,
		{Workspace: "ws-other"}:                   false,
	} {
		images := []model.NodeImage{{Reference: scope.StoredName("docker.io/library/demo:latest"), Digest: cmd.Spec.ImageDigest}}
		if err := c.server("node-2").Report(t.Context(),
			model.Report{Node: "node-2", Stamp: model.BootTimestamp{BootID: "boot-1", BoottimeMS: 3}, Images: &images}); err != nil {
			t.Fatal(err)
		}
		if _, err := c.server(testNode).ReadBlob(t.Context(), model.BlobRequest{Run: "run-inst-0", Digest: "layer"}); (err == nil) != allowed {
			t.Errorf("image of %+v: %v", scope, err)
		}
	}
	named := []state.NamedImage{{Reference: "demo:latest", Digest: cmd.Spec.ImageDigest}}
	c.propose(&state.SetWorkspaceImageNames{Workspace: "ws-default", Owner: "alice", Images: named}, admin)
	if a := assignments(t, c.server(testNode), gpu.Epoch{}).Upsert[0]; a.ImageScope != (oci.Scope{Workspace: "ws-default", Owner: "alice"}) {
		t.Errorf("the node stores the copy for %+v", a.ImageScope)
	}

	// The node of alice's run is still getting the image that alice has imported.
	for owner, want := range map[string][]blobSource{"alice": {{node: testNode, fetching: true}}, "bob": nil} {
		c.propose(&state.SetMember{Workspace: "ws-default", User: owner, Role: model.RoleMember, New: true}, admin)
		other := createInstance("inst-"+owner, nil)
		other.Spec.ImageDigest, other.Resources.GPUCount = cmd.Spec.ImageDigest, 0
		c.start("node-2", other, state.Caller{Role: model.RoleMember, Principal: owner})
		if sources := c.server("node-2").sourcesFor(t, c.View(), "run-inst-"+owner); !slices.Equal(sources, want) {
			t.Errorf("a run of %s gets the image from %v, want %v", owner, sources, want)
		}
		c.propose(&state.StopInstance{ID: "inst-" + owner}, admin)
	}
	c.propose(&state.SetImageNames{Images: named}, admin)
	if a := assignments(t, c.server(testNode), gpu.Epoch{}).Upsert[0]; a.ImageScope != (oci.Scope{}) {
		t.Errorf("the node stores the copy of an image for the whole cluster for %+v", a.ImageScope)
	}
}

// TestImagePass checks that a node can copy an image without a run only with its own pass, and only while
// the pass is valid.
func TestImagePass(t *testing.T) {
	tier.Invariant(t)
	c := newCluster(t, 0)
	c.join("node-2")
	c.blobs = map[string]blobFunc{testNode: func(context.Context) (oci.BlobPart, error) { return oci.BlobPart{Data: []byte("x")}, nil }}
	for name, test := range map[string]struct {
		pass    model.ImagePass
		allowed bool
	}{
		"own":     {model.ImagePass{Node: "node-2", ExpiresAt: time.Now().Add(time.Hour)}, true},
		"another": {model.ImagePass{Node: testNode, ExpiresAt: time.Now().Add(time.Hour)}, false},
		"expired": {model.ImagePass{Node: "node-2", ExpiresAt: time.Now()}, false},
	} {
		test.pass.Before, test.pass.Image, test.pass.Digest = []string{testNode, "removed"}, "demo", "sha256:0"
		text, err := json.Marshal(test.pass)
		if err != nil {
			t.Fatal(err)
		}
		sealed, err := c.Seal(model.NewSecret(string(text)))
		if err != nil {
			t.Fatal(err)
		}
		part, err := c.server("node-2").ReadBlob(t.Context(), model.BlobRequest{Pass: &sealed, Digest: "layer"})
		if (string(part.Data) == "x") != test.allowed || (err == nil) != test.allowed {
			t.Errorf("%s pass: %+v, %v", name, part, err)
		}
	}
	c.lostKey = true
	if _, err := c.server("node-2").ReadBlob(t.Context(), model.BlobRequest{Pass: &model.SealedSecret{}, Digest: "layer"}); model.CodeOf(err) != model.CodeDenied {
		t.Errorf("a forged pass: %v", err)
	}
}

// join adds a ready node without GPUs.
func (c *fakeCluster) join(node string) {
	c.t.Helper()
	if err := c.server(node).Report(c.t.Context(),
		model.Report{Node: node, Stamp: model.BootTimestamp{BootID: "boot-1", BoottimeMS: 2}, Ready: &model.Readiness{Ready: true},
			Facts: &model.NodeFacts{Name: node, BootID: "boot-1", CPUMilli: 64000, MemoryMiB: 1 << 20, StorageMiB: 1 << 20}}); err != nil {
		c.t.Fatal(err)
	}
}

// A part without bytes is an answer only at the end of a blob. Otherwise the node asks again, or asks the registry.
func TestPartsWithoutBytes(t *testing.T) {
	c := newCluster(t, 1)
	c.join("node-2")
	for name, test := range map[string]struct {
		offset   int64
		part     oci.BlobPart
		err      error
		wantSize int64
		wantCode model.Code
	}{
		"the end":        {offset: 5, part: oci.BlobPart{Size: 5}, wantSize: 5},
		"before the end": {offset: 4, part: oci.BlobPart{Size: 5}},
		"an empty blob":  {part: oci.BlobPart{IsSkipped: true}, wantCode: model.CodeNotFound},
		"a busy node":    {err: model.Errorf(model.CodeUnavailable, "busy")},
		"no such blob":   {err: model.Errorf(model.CodeNotFound, "none"), wantCode: model.CodeNotFound},
	} {
		c.blobs = map[string]blobFunc{"node-2": func(context.Context) (oci.BlobPart, error) { return test.part, test.err }}
		part, err := c.server(testNode).readFrom(t.Context(), []blobSource{{node: "node-2"}}, oci.Blob{}, test.offset)
		if part.Size != test.wantSize || model.CodeOf(err) != test.wantCode {
			t.Errorf("%s: %+v, %v", name, part, err)
		}
	}
}

func TestEndedRunGivesNoImage(t *testing.T) {
	c := newCluster(t, 1)
	c.start(testNode, createInstance("inst-0", nil), admin)
	c.report("run-inst-0", model.PhaseFailed)
	_, err := c.server(testNode).findNeededImage(c.View(), &model.BlobRequest{Run: "run-inst-0"})
	wantCode(t, err, model.CodeNotFound)
}
