package e2e

import (
	"archive/tar"
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"berth/api/client"
	"berth/model"
	testdaemon "berth/test/support/daemon"
	"berth/test/support/tier"
)

// wantText checks that a message has all of the given texts.
func wantText(t *testing.T, message string, want ...string) {
	t.Helper()
	for _, w := range want {
		if !strings.Contains(message, w) {
			t.Errorf("%q doesn't say %q", message, w)
		}
	}
}

func TestBadConfig(t *testing.T) {
	t.Parallel()
	d := newDaemon(t)
	path := filepath.Join(d.Dir, "berthd.toml")
	for content, want := range map[string]string{"data_dri = \"/x\"": "data_dri", "[node": "line 1"} {
		if err := os.WriteFile(path, []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
		wantText(t, d.RunFailing("--config", path), path, want)
	}
}

func TestSecondDaemon(t *testing.T) {
	t.Parallel()
	d := newDaemon(t)
	d.Up()
	wantText(t, d.RunFailing(), d.Data(), "in use", "--data-dir")
	// The second daemon has another data directory, but the same socket.
	wantText(t, d.RunFailing("--data-dir", filepath.Join(d.Dir, "other")), d.Socket(), "--socket")
	if _, err := d.Client.Status(t.Context()); err != nil {
		t.Errorf("the first daemon was disturbed: %v", err)
	}
}

func TestSocketPathHoldsAFile(t *testing.T) {
	t.Parallel()
	d := newDaemon(t)
	if err := os.WriteFile(d.Socket(), []byte("precious"), 0o600); err != nil {
		t.Fatal(err)
	}
	wantText(t, d.RunFailing(), d.Socket(), "isn't a socket")
	if raw, _ := os.ReadFile(d.Socket()); string(raw) != "precious" {
		t.Error("the file is gone")
	}
}

func TestNoContainerd(t *testing.T) {
	t.Parallel()
	d := newDaemon(t)
	nowhere := filepath.Join(d.Dir, "nowhere.sock")
	wantText(t, d.RunFailing("--containerd-address", nowhere), nowhere, "containerd.address")

	// berthd can't start containerd, because neither its directory nor PATH has the program.
	cmd := exec.Command(testdaemon.Binary("berthd"), d.CommandLine()...)
	cmd.Args = append(cmd.Args, "--containerd-address", "")
	cmd.Env = []string{"PATH=" + t.TempDir()}
	out, err := cmd.CombinedOutput()
	if err == nil {
		t.Fatalf("berthd ran without containerd:\n%s", out)
	}
	wantText(t, string(out), "can't find containerd", "make build")
}

// TestTornRaftLog checks that berthd refuses a damaged Raft log and doesn't change the file, so
// that an operator can repair the log.
func TestTornRaftLog(t *testing.T) {
	tier.Invariant(t)
	t.Parallel()
	d := newDaemon(t)
	d.Up()
	d.Prepare()
	d.Signal(15)
	logs, err := filepath.Glob(filepath.Join(d.Data(), "raft", "*.db"))
	if err != nil || len(logs) != 1 {
		t.Fatalf("raft log: %v %v", logs, err)
	}
	whole, err := os.ReadFile(logs[0])
	if err != nil {
		t.Fatal(err)
	}
	records := bytes.TrimRight(whole, "\x00") // without the reserved space
	for name, torn := range map[string][]byte{
		"truncated": records[:len(records)/3],
		"garbage":   bytes.Repeat([]byte("torn"), 8192),
	} {
		if err := os.WriteFile(logs[0], torn, 0o600); err != nil {
			t.Fatal(err)
		}
		wantText(t, d.RunFailing(), logs[0])
		if after, _ := os.ReadFile(logs[0]); !bytes.Equal(after, torn) {
			t.Errorf("%s: the file was changed", name)
		}
	}
	if err := os.WriteFile(logs[0], whole, 0o600); err != nil {
		t.Fatal(err)
	}
	d.Up()
	if _, err := d.Client.Templates.Get(t.Context(), "demo"); err != nil {
		t.Errorf("the repaired log lost a write: %v", err)
	}
}

func TestSimulationLimits(t *testing.T) {
	t.Parallel()
	d := newDaemon(t)
	wantText(t, d.RunFailing("--simulate-gpus", "B9000:2"), "B9000", "A100-SXM4-80GB")
	wantText(t, d.RunFailing("--simulate-gpus", "", "--node-cpu-milli", "9000000"), "9000 CPUs", "simulate_gpus")
	d.Args = []string{"--node-cpu-milli", "9000000"}
	d.Up()
	s, err := d.Client.Status(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	wantText(t, fmt.Sprint(s.Warnings), "9000 CPUs")
}

func TestBadImages(t *testing.T) {
	t.Parallel()
	d := newDaemon(t)
	d.Up()
	stored := testdaemon.ReadLines(t, d.Ctr("images", "ls", "-q"))
	for name, archive := range map[string][]byte{
		"not an archive": []byte("hello"),
		"not OCI":        tarOf(t, "readme.txt"),
		"climbs out":     tarOf(t, "../../etc/passwd"),
		"truncated":      testdaemon.Archive()[:len(testdaemon.Archive())/2],
	} {
		_, err := d.Client.ImportImage(t.Context(), bytes.NewReader(archive), client.ImportOptions{}, nil)
		if model.CodeOf(err) != model.CodeInvalid {
			t.Errorf("%s: %v", name, err)
		}
	}
	if n := testdaemon.ReadLines(t, d.Ctr("images", "ls", "-q")); n != stored {
		t.Errorf("%d images are stored, want %d as before", n, stored)
	}
}

func tarOf(t *testing.T, name string) []byte {
	t.Helper()
	var b bytes.Buffer
	w := tar.NewWriter(&b)
	if err := w.WriteHeader(&tar.Header{Name: name, Mode: 0o644, Size: 2}); err != nil {
		t.Fatal(err)
	}
	if _, err := w.Write([]byte("hi")); err != nil {
		t.Fatal(err)
	}
	if err := w.Close(); err != nil {
		t.Fatal(err)
	}
	return b.Bytes()
}

func TestBadInstances(t *testing.T) {
	t.Parallel()
	d := newDaemon(t)
	d.Up()
	d.Prepare()
	if _, err := d.Client.PutTemplate(t.Context(), model.Template{
		Name: "asks", Spec: model.Spec{Image: testdaemon.ImageName}, Kind: model.KindInteractive,
		Variables: []model.Variable{{Name: "port", Type: model.VarInt, Required: true}},
	}); err != nil {
		t.Fatal(err)
	}
	if _, err := d.Client.PutTemplate(t.Context(), model.Template{
		Name: "absent", Spec: model.Spec{Image: "nowhere:1"}, Kind: model.KindInteractive,
	}); err != nil {
		t.Fatal(err)
	}
	for _, tc := range []struct {
		name, template string
		variables      map[string]string
		want           []string
	}{
		{"unknown template", "none", nil, []string{"none"}},
		{"missing variable", "asks", nil, []string{"port", "required"}},
		{"wrong variable", "asks", map[string]string{"port": "many"}, []string{"port", "many", "integer"}},
		{"unknown variable", "asks", map[string]string{"port": "1", "colour": "red"}, []string{"colour", "port"}},
		{"image missing", "absent", nil, []string{"nowhere:1", "berth image import"}},
	} {
		n := testdaemon.NewInstance("bad", tc.template, 1)
		n.Template.Variables = tc.variables
		_, err := d.Client.Instances.Create(t.Context(), n)
		if err == nil {
			t.Errorf("%s: accepted", tc.name)
			continue
		}
		wantText(t, err.Error(), tc.want...)
		if _, err := d.Client.Instances.Get(t.Context(), "bad"); model.CodeOf(err) != model.CodeNotFound {
			t.Errorf("%s: something was stored: %v", tc.name, err)
		}
	}
}

// TestImpossibleRequests checks that a request that no node could ever run is refused, that the error
// shows the capacity of the cluster, and that the name stays free.
func TestImpossibleRequests(t *testing.T) {
	t.Parallel()
	d := newDaemon(t)
	d.Up()
	d.Prepare()
	kind := "H100"
	for name, change := range map[string]func(*model.ResourceRequest){
		"gpu_count_impossible": func(r *model.ResourceRequest) { *r.GPUCount = 9 },
		"gpu_kind_absent":      func(r *model.ResourceRequest) { r.GPUType = &kind },
		"resources_impossible": func(r *model.ResourceRequest) { *r.CPUMilli = 900000 },
	} {
		n := testdaemon.NewInstance(strings.ReplaceAll(name, "_", "-"), "demo", 1)
		change(&n.Resources)
		_, err := d.Client.Instances.Create(t.Context(), n)
		if model.CodeOf(err) != model.Code(name) {
			t.Errorf("%s: %v", name, err)
			continue
		}
		if name != "resources_impossible" {
			wantText(t, err.Error(), "8", "A100-SXM4-80GB")
		}
		if _, err := d.Client.Instances.Get(t.Context(), n.Name); model.CodeOf(err) != model.CodeNotFound {
			t.Errorf("%s: something was stored: %v", name, err)
		}
	}
}
