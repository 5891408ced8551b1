package server

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"

	"berth/api"
	"berth/gpu"
	"berth/internal/secretscan"
	"berth/model"
	"berth/model/jobmetrics"
	"berth/model/listing"
	"berth/model/oci"
	"berth/model/process"
)

// testAgent is a node's agent whose methods tests can replace.
type testAgent struct {
	model.NodeService
	read     atomic.Int64
	needed   atomic.Pointer[[]string] // of the latest import
	images   []model.NodeImage
	err      error
	giveUpAt int64 // number of bytes after which err is returned; 0: at the end of the archive
	imported func()
	removed  string
	opened   []model.StoredDisk

	exec     func(context.Context, process.ExecSpec, process.ExecStreams) (int, error)
	logs     func(context.Context, string, model.LogSpec, io.Writer) error
	dial     func(context.Context, int) (model.Stream, error)
	copyFrom func(string, io.Writer) error
	copyTo   func(string, io.Reader) error
	list     func(run, path string) (*listing.Listing, error)
	pull     func(context.Context, model.ImageSource, func(oci.PullProgress)) (model.NodeImage, error)
	resolve  func(model.ImageSource) (string, error)
	samples  func(context.Context) ([]gpu.Sample, error)
	pulling  map[string]oci.PullProgress
	runs     func(context.Context) ([]model.RunSample, error)
	metrics  func(jobmetrics.Request) ([]jobmetrics.Summary, error)
	history  func(id string) (model.MetricsHistory, error)
}

func (a *testAgent) Exec(ctx context.Context, _ string, spec process.ExecSpec, streams process.ExecStreams) (int, error) {
	return a.exec(ctx, spec, streams)
}

func (a *testAgent) Logs(ctx context.Context, run string, spec model.LogSpec, w io.Writer) error {
	return a.logs(ctx, run, spec, w)
}

func (a *testAgent) Dial(ctx context.Context, _ string, port int, _ model.PortUse) (model.Stream, error) {
	return a.dial(ctx, port)
}

func (a *testAgent) OpenDisk(_ context.Context, disk model.StoredDisk) (string, error) {
	a.opened = append(a.opened, disk)
	return "files-" + disk.Volume, nil
}

func (a *testAgent) FindSecrets(context.Context, model.SecretSearch) ([]secretscan.Finding, error) {
	return nil, nil
}

func (a *testAgent) StoreUpload(_ context.Context, prefix string, archive io.Reader) (model.Upload, error) {
	text, err := io.ReadAll(archive)
	return model.Upload{ID: fmt.Sprintf("%s%064x", prefix, len(text)), Size: int64(len(text)), Node: nodeID}, err
}

func (a *testAgent) ReadUpload(_ context.Context, id string, _ int64) ([]byte, error) {
	if strings.HasSuffix(id, strings.Repeat("f", 64)) {
		return nil, model.Errorf(model.CodeNotFound, "the uploaded files no longer exist")
	}
	return nil, nil
}

func (a *testAgent) CopyFrom(_ context.Context, _, path string, w io.Writer) error {
	return a.copyFrom(path, w)
}

func (a *testAgent) ListFiles(_ context.Context, run, path string) (*listing.Listing, error) {
	return a.list(run, path)
}

func (a *testAgent) CopyTo(_ context.Context, _, dir string, r io.Reader) (string, error) {
	return "", a.copyTo(dir, r)
}

func (a *testAgent) PullImage(ctx context.Context, source model.ImageSource, progress func(oci.PullProgress)) (model.NodeImage, error) {
	return a.pull(ctx, source, progress)
}

func (a *testAgent) ResolveImage(_ context.Context, source model.ImageSource) (string, error) {
	if a.resolve == nil {
		return "", model.Errorf(model.CodeNotFound, "it has no such image")
	}
	return a.resolve(source)
}

func (a *testAgent) Samples(ctx context.Context) ([]gpu.Sample, error) { return a.samples(ctx) }

func (a *testAgent) Warnings(context.Context) ([]model.StatusWarning, error) { return nil, nil }

func (a *testAgent) RunSamples(ctx context.Context) ([]model.RunSample, error) { return a.runs(ctx) }

func (a *testAgent) MetricsHistory(_ context.Context, id string) (model.MetricsHistory, error) {
	return a.history(id)
}

func (a *testAgent) RunMetrics(_ context.Context, request jobmetrics.Request) ([]jobmetrics.Summary, error) {
	if a.metrics == nil {
		return nil, nil
	}
	return a.metrics(request)
}

func (a *testAgent) Pulling(run string) (oci.PullProgress, bool) {
	p, ok := a.pulling[run]
	return p, ok
}

func (a *testAgent) ImportImage(_ context.Context, archive io.Reader, name string, needed ...string) ([]model.NodeImage, error) {
	a.needed.Store(&needed)
	buf := make([]byte, 64<<10)
	for {
		n, err := archive.Read(buf)
		a.read.Add(int64(n))
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			return nil, err
		}
		if a.giveUpAt > 0 && a.read.Load() >= a.giveUpAt {
			break
		}
	}
	if a.err != nil {
		return nil, a.err
	}
	if _, reference := oci.CutScope(name); reference != "" {
		a.images[0].Reference = name
	}
	a.imported()
	return slices.Clone(a.images), nil
}

func (a *testAgent) RemoveImage(_ context.Context, reference string, _ ...string) error {
	a.removed = reference
	return a.err
}

func (r *rig) withAgent() *testAgent {
	agent := &testAgent{images: []model.NodeImage{{Reference: "docker.io/library/new:latest", Digest: digest, Size: 5}}}
	agent.imported = func() { r.Report(model.Report{Images: &agent.images}) }
	r.Agent = agent
	return agent
}

// The node receives the first bytes of an archive before the client has sent the rest.
func TestImportStreams(t *testing.T) {
	r := newRig(t)
	agent := r.withAgent()
	s := r.serve(t)
	body, send := io.Pipe()
	req, err := http.NewRequest("POST", s.url+api.BasePath+"/images?name=mine:v1&node=host1", body)
	if err != nil {
		t.Fatal(err)
	}
	req.Header.Set("Content-Type", api.BinaryType)
	done := make(chan testResponse, 1)
	go func() {
		res, err := http.DefaultClient.Do(req)
		if err != nil {
			t.Error(err)
			done <- testResponse{}
			return
		}
		defer res.Body.Close()
		text, _ := io.ReadAll(res.Body)
		done <- testResponse{Status: res.StatusCode, Header: res.Header, Body: text}
	}()
	chunk := make([]byte, 1<<20)
	for i := range 4 { // far over the limit of ordinary bodies
		if _, err := send.Write(chunk); err != nil {
			t.Fatal(err)
		}
		for deadline := time.Now().Add(time.Minute); agent.read.Load() < int64(i+1)<<20-64<<10; {
			if time.Now().After(deadline) {
				t.Fatalf("the node has %d bytes of %d MiB sent", agent.read.Load(), i+1)
			}
			time.Sleep(time.Millisecond)
		}
	}
	send.Close()
	got := decode[api.Page[model.NodeImage]](t, <-done, 201)
	if len(got.Items) != 1 || got.Items[0].Reference != "mine:v1" || agent.read.Load() != 4<<20 {
		t.Errorf("imported %+v of %d bytes", got, agent.read.Load())
	}
	list := decode[api.Page[model.ImageOnNode]](t, r.request("GET", "images?node=host1", ""), 200)
	want := &model.ImageOnNode{Node: nodeID, NodeName: "host1", NodeImage: *got.Items[0]}
	if diff := cmp.Diff([]*model.ImageOnNode{want}, list.Items); diff != "" {
		t.Error(diff)
	}
}

func TestImportRefusals(t *testing.T) {
	r := newRig(t)
	tar := []string{"Content-Type", api.BinaryType}
	wantProblem(t, r.request("POST", "images", "x", tar...), 503, model.CodeUnavailable, "can't be reached")
	agent := r.withAgent()
	wantProblem(t, r.request("POST", "images?node=host2", "x", tar...), 404, model.CodeNotFound, "host2")
	wantProblem(t, r.request("POST", "images", "{}"), 415, model.CodeMalformed, api.BinaryType)
	if agent.read.Load() != 0 {
		t.Errorf("%d bytes of refused archives were read", agent.read.Load())
	}
	agent.err = model.Errorf(model.CodeInvalid, "the archive isn't an OCI image layout")
	wantProblem(t, r.request("POST", "images", "x", tar...), 422, model.CodeInvalid, "OCI image layout")
}

// When the node stops reading an archive, the client gets the error and not a broken
// connection.
func TestImportGivenUp(t *testing.T) {
	r := newRig(t)
	agent := r.withAgent()
	agent.giveUpAt, agent.err = 1<<20, model.Errorf(model.CodeConflict, "no room")
	s := r.serve(t)
	conn, err := net.Dial("tcp", strings.TrimPrefix(s.url, "http://"))
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	const size = 64 << 20
	if _, err := fmt.Fprintf(conn, "POST %s/images HTTP/1.1\r\nHost: x\r\nContent-Type: %s\r\nContent-Length: %d\r\n\r\n",
		api.BasePath, api.BinaryType, size); err != nil {
		t.Fatal(err)
	}
	sent := 0
	for chunk := make([]byte, 1<<20); sent < size; sent += len(chunk) {
		if _, err := conn.Write(chunk); err != nil {
			t.Fatalf("after %d bytes: %v", sent, err)
		}
	}
	res, err := http.ReadResponse(bufio.NewReader(conn), nil)
	if err != nil {
		t.Fatal(err)
	}
	defer res.Body.Close()
	text, _ := io.ReadAll(res.Body)
	wantProblem(t, testResponse{Status: res.StatusCode, Header: res.Header, Body: text}, 409, model.CodeConflict, "no room")
}

// The response comes when instances can use the image.
func TestImportWaitsForTheReport(t *testing.T) {
	for _, late := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			r := newRig(t)
			agent := r.withAgent()
			report := agent.imported
			agent.imported = func() {}
			done := make(chan testResponse)
			go func() { done <- r.request("POST", "images", "x", "Content-Type", api.BinaryType) }()
			synctest.Wait()
			if late {
				wantProblem(t, <-done, 503, model.CodeUnavailable, "didn't report")
				return
			}
			report()
			decode[api.Page[model.NodeImage]](t, <-done, 201)
		})
	}
}

func TestRemoveImage(t *testing.T) {
	r := newRig(t)
	agent := r.withAgent()
	for _, stored := range []string{"docker.io/library/demo:latest", "demo"} {
		r.Report(model.Report{Images: &[]model.NodeImage{{Reference: stored, Digest: digest}}})
		for _, typed := range []string{"demo", "demo:latest", "docker.io/library/demo"} {
			a := r.request("DELETE", "images?reference="+typed+"&node=host1", "")
			if a.Status != 204 || agent.removed != stored {
				t.Errorf("%s: status %d, removed %q, want %q", typed, a.Status, agent.removed, stored)
			}
		}
	}
	wantProblem(t, r.request("DELETE", "images", ""), 422, model.CodeInvalid, "reference")
	agent.err = model.Errorf(model.CodeConflict, "image demo is in use by run 1")
	wantProblem(t, r.request("DELETE", "images?reference=demo", ""), 409, model.CodeConflict, "in use")
}

// ReadBlob fails: the images of the test have made-up digests.
func (a *testAgent) ReadBlob(context.Context, oci.Blob, int64) (oci.BlobPart, error) {
	return oci.BlobPart{}, model.Errorf(model.CodeNotFound, "no such blob")
}
