package faults

import (
	"bytes"
	"cmp"
	"context"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"berth/api/client"
	"berth/model"
	"berth/test/support/hosts"
	"berth/test/support/ociarchive"
)

var failover = flag.Duration("failover", 0, "TestJobsSurviveLostHost waits for this failover time, and doesn't fence the node")

// TestJobsSurviveLostHost switches off the server that has received the upload, and that runs a single job, the member of
// an array and a rank of a gang. All start again on the other hosts with the uploaded files, without --retries.
func TestJobsSurviveLostHost(t *testing.T) {
	tr := newHosts(t, 0, servers)
	tr.must(nil, tr.rack.FormCluster(t.Context(), servers))
	lost, survivor, spare := tr.rack.Hosts[0], tr.rack.Hosts[1], tr.rack.Hosts[2]
	var image bytes.Buffer
	tr.must(nil, ociarchive.Write(&image, ociarchive.Options{}))
	for _, h := range tr.rack.Hosts {
		tr.awaitReady(h)
		tr.must(lost.Client().ImportImage(t.Context(), bytes.NewReader(image.Bytes()), client.ImportOptions{Node: h.Name}, nil))
	}
	dir := t.TempDir()
	tr.must(nil, os.WriteFile(filepath.Join(dir, "go.sh"), []byte("echo files: *; touch written; sync; echo working; exec sleep 100000\n"), 0o600))
	submit := func(name string, flags ...string) {
		tr.must(lost.Berth(t.Context(), slices.Concat([]string{"run", "-d", name, "--upload", dir, "--image", "demo:latest", "--cpus", "0.1", "--memory", "64MiB",
			"--storage", "64MiB", "--restart", "on-unreachable:" + cmp.Or(*failover, time.Hour).String()}, flags, []string{"--", "sh go.sh"})...))
	}
	for _, h := range []*hosts.Host{survivor, spare} {
		tr.must(lost.Berth(t.Context(), "admin", "node", "cordon", h.Name))
	}
	submit("single")
	submit("sweep", "--array", "0")
	tr.awaitWork(lost, "single", 1)
	tr.awaitWork(lost, "sweep_0", 1)
	tr.must(lost.Berth(t.Context(), "admin", "node", "uncordon", survivor.Name))
	submit("train", "--gang", "2", "--gpus", "2")
	tr.awaitWork(lost, "train-0", 1)
	tr.awaitWork(lost, "train-1", 1)
	tr.must(lost.Berth(t.Context(), "admin", "node", "uncordon", spare.Name))
	tr.awaitBackups(survivor, model.SubjectUpload, "single", 1)

	tr.must(nil, lost.PowerOff(t.Context()))
	began := time.Now()
	if *failover == 0 {
		tr.must(nil, hosts.Eventually(t.Context(), func(ctx context.Context) error {
			_, err := survivor.Berth(ctx, "admin", "node", "fence", lost.Name)
			return err
		}))
	}
	var outputs []string
	for _, name := range []string{"single", "sweep_0", "train-0", "train-1"} {
		outputs = append(outputs, tr.awaitWork(survivor, name, 2))
		t.Logf("%s works again %s after the power failure", name, time.Since(began).Round(time.Second))
	}
	slices.Sort(outputs[2:])
	fresh, kept := "files: go.sh\nworking", "files: go.sh written\nworking" // the surviving member has kept its volume
	if want := []string{fresh, fresh, fresh, kept}; !slices.Equal(outputs, want) {
		t.Errorf("the second runs print %q, want %q", outputs, want)
	}
	events, err := survivor.Berth(t.Context(), "events", "--last", "0", "-o", "json")
	if want := "single got a new volume on node"; err != nil || !strings.Contains(events, want) {
		t.Errorf("no event says %q: %s, %v", want, events, err)
	}
}

// awaitWork waits until a job has printed that it works in a run with the given number, and returns the output.
func (tr *faultTest) awaitWork(at *hosts.Host, job string, attempt int) (output string) {
	tr.Helper()
	tr.must(nil, hosts.Eventually(tr.Context(), func(ctx context.Context) error {
		inst, err := at.Client().Instances.Get(ctx, job)
		if err != nil {
			return err
		}
		if inst.Attempts != attempt || inst.Status != model.StatusRunning {
			return fmt.Errorf("run %d of %s is %s: %s", inst.Attempts, job, inst.Status, inst.Message)
		}
		if output, err = at.Berth(ctx, "logs", job); err == nil && !strings.HasSuffix(output, "working") {
			err = fmt.Errorf("%s has printed %q", job, output)
		}
		return err
	}))
	return output
}
