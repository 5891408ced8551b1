package faults

import (
	"bytes"
	"context"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"berth/agent"
	"berth/api/client"
	"berth/test/support/ociarchive"
)

// fitAndSave runs the demo's trainer, and saves weights that take several seconds to cross the link.
const fitAndSave = `./fit.awk {lr} && cd $BERTH_RESULTS && head -c 10000000 /dev/urandom >model.pt && md5sum model.pt`

// awaitNewObject calls cause, and waits until a store has a new object whose name matches a pattern.
func (v *volumeTest) awaitNewObject(store, pattern string, cause func()) {
	v.Helper()
	before, err := fs.Glob(os.DirFS(store), pattern)
	v.must(nil, err)

	cause()
	v.eventually(func(context.Context) error {
		after, err := fs.Glob(os.DirFS(store), pattern)
		if err != nil {
			return err
		}
		for _, name := range after {
			if !slices.Contains(before, name) {
				return nil
			}
		}
		return fmt.Errorf("%s has no new %s", store, pattern)
	})
}

// TestSweepOutlivesTheServerBehindASlowLink runs the demo's sweep on the server of two machines, and follows
// docs/runbooks/restore.md on the worker.
func TestSweepOutlivesTheServerBehindASlowLink(t *testing.T) {
	tr := newHosts(t, 0, 2)
	server, worker := tr.rack.Hosts[0], tr.rack.Hosts[1]
	v := &volumeTest{faultTest: tr, server: server}
	v.must(nil, v.rack.FormCluster(v.Context(), 1))
	v.awaitReady(server)

	var image bytes.Buffer
	v.must(nil, ociarchive.Write(&image, ociarchive.Options{}))
	v.must(server.Client().ImportImage(v.Context(), &image, client.ImportOptions{Node: server.Name}, nil))
	key := filepath.Join(t.TempDir(), "secret.key")
	v.must(server.Berthd(v.Context(), "save-key", key))
	v.must(worker.ThrottleLink(v.Context(), linkMbit))

	project := filepath.Join(t.TempDir(), "project")
	v.must(nil, os.CopyFS(project, os.DirFS("../tools/demo/project")))
	v.must(server.Berth(v.Context(), "run", "tune", "--image", "demo:latest", "--on", server.Name, "--storage", "64MiB", "--gpus", "1",
		"--upload", project, "--sweep", "lr=0.001,0.01,0.1", "--", "sh", "-c", fitAndSave))
	want := filepath.Join(t.TempDir(), "results")
	v.berth("job results tune", want)

	// The last snapshot is one in which backups are still running.
	store := agent.BackupsDir(worker.Data())
	v.awaitNewObject(store, "outputs/*/*/part-1", func() {})
	v.awaitNewObject(store, "snapshots/*/*/head", func() { v.berth("workspace create marker") })
	for _, task := range []string{"tune_0", "tune_1", "tune_2"} {
		v.await("results backed up", "get", task)
	}
	v.must(nil, server.PowerOff(v.Context()))

	v.must(nil, worker.Stop())
	v.must(worker.Berthd(v.Context(), "restore", store, "--key-file", key, "--yes", "--wait", "1s"))
	v.must(nil, worker.Start())
	v.server = worker
	v.await("was lost|is lost", "status")

	got := filepath.Join(t.TempDir(), "results")
	v.berth("job results tune", got)
	for _, file := range []string{"0/model.pt", "1/model.pt", "2/model.pt", "2/metrics.json"} {
		before, err := os.ReadFile(filepath.Join(want, file))
		v.must(nil, err)
		after, err := os.ReadFile(filepath.Join(got, file))
		v.must(nil, err)
		if !bytes.Equal(before, after) {
			t.Errorf("%s differs after the restore", file)
		}
	}
	if ranking := v.berth("job metrics tune --sort loss"); !strings.Contains(strings.Split(ranking, "\n")[1], "lr=0.1") {
		t.Errorf("the best task isn't first:\n%s", ranking)
	}
}
