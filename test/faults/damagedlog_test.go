package faults

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"berth/api/client"
	"berth/model"
	"berth/test/support/hosts"
	"berth/test/support/ociarchive"
)

// advisedCommand is the command of berthd that an error message tells an operator to run.
var advisedCommand = regexp.MustCompile(`[Rr]un berthd ([a-z]+)`)

// The Raft log of a server is damaged while an instance with a volume runs there. berthd refuses to start and names a
// command. After exactly that command, the server votes again, and the container has never stopped.
func TestDamagedLogKeepsVolumes(t *testing.T) {
	tr := newHosts(t, 0, servers)
	tr.cut = true
	ctx, first := tr.Context(), tr.rack.Hosts[0]
	if err := tr.rack.FormCluster(ctx, servers); err != nil {
		t.Fatal(err)
	}
	damaged := tr.rack.Hosts[1]
	tr.startLab(damaged)
	before := damaged.Containers()
	if len(before) != 1 {
		t.Fatalf("containers on %s: %v", damaged.Name, before)
	}

	damaged.Kill()
	flipBytes(t, filepath.Join(damaged.Data(), "raft", "raft.db"))
	if err := damaged.Start(); err != nil {
		t.Fatal(err)
	}
	if err := hosts.Eventually(ctx, func(context.Context) error {
		if damaged.IsRunning() {
			return fmt.Errorf("berthd runs with a damaged log")
		}
		return nil
	}); err != nil {
		t.Fatal(err)
	}
	said := lastLines(damaged.Log(), 1)
	command := advisedCommand.FindStringSubmatch(said)
	if command == nil {
		t.Fatalf("berthd names no command: %s", said)
	}
	out, err := damaged.Berthd(ctx, command[1])
	if err != nil {
		t.Fatalf("the advised command: %v\n%s", err, out)
	}
	t.Log(said, "\n", out)
	if err := damaged.Start(); err != nil {
		t.Fatal(err)
	}
	if err := damaged.WaitReady(ctx); err != nil { // before, the leader may not know yet that the server was off
		t.Fatal(err)
	}
	if err := tr.rack.WaitVoters(ctx, servers); err != nil {
		t.Error(err)
	}
	status, err := first.Berth(ctx, "admin", "cluster", "status")
	if err != nil || strings.Count(status, " ok ") != servers {
		t.Errorf("%v\n%s", err, status)
	}
	tr.awaitReady(damaged)
	inst, err := first.Client().Wait(ctx, "lab", "running", time.Minute, nil)
	if err != nil {
		t.Fatal(err)
	}
	if after := damaged.Containers(); len(after[inst.Run]) == 0 || after[inst.Run][0] != before[inst.Run][0] {
		t.Errorf("the processes of run %s were %v and are %v", inst.Run, before, after)
	}
	if text, err := first.Berth(ctx, "exec", "lab", "--", "cat", "/data/thesis"); err != nil || text != "thesis" {
		t.Errorf("the file on the volume has %q, %v", text, err)
	}
}

// startLab starts the instance lab with a volume on a host, and writes a file to the volume. All other hosts get no
// new runs.
func (tr *faultTest) startLab(h *hosts.Host, ports ...model.Port) {
	tr.Helper()
	ctx, first := tr.Context(), tr.rack.Hosts[0]
	tr.awaitReady(h)
	var archive bytes.Buffer
	if err := ociarchive.Write(&archive, ociarchive.Options{Name: "demo:latest"}); err != nil {
		tr.Fatal(err)
	}
	tr.must(first.Client().ImportImage(ctx, &archive, client.ImportOptions{Node: h.Name}, nil))
	tr.must(first.Client().PutTemplate(ctx, model.Template{Name: "lab",
		Spec: model.Spec{Image: "demo:latest", VolumePath: "/data", Ports: ports, StopGrace: new(int64(1))}, Kind: model.KindInteractive}))
	for _, other := range tr.rack.Hosts {
		if other != h {
			tr.must(first.Client().Nodes.Do(ctx, other.Name, "cordon"))
		}
	}
	tr.must(first.Berth(ctx, "up", "lab", "--template", "lab", "--gpus", "1", "--storage", "16MiB"))
	tr.must(first.Berth(ctx, "exec", "lab", "--", "sh", "-c", "echo thesis >/data/thesis && sync"))
}

// A host with a volume is removed. The operator reads which volume is lost, and the files of the volume stay on the disk
// of the host, also when the host joins as a new node.
func TestRemovedHostJoinsAgain(t *testing.T) {
	tr := newHosts(t, 0, 2)
	tr.cut = true
	ctx, first, removed := tr.Context(), tr.rack.Hosts[0], tr.rack.Hosts[1]
	if err := tr.rack.FormCluster(ctx, 1); err != nil {
		t.Fatal(err)
	}
	tr.startLab(removed)
	removed.Kill()
	if err := hosts.Eventually(ctx, func(ctx context.Context) error {
		_, err := first.Berth(ctx, "admin", "node", "fence", removed.Name, "--yes")
		return err
	}); err != nil {
		t.Fatal(err)
	}
	if _, err := first.Berth(ctx, "admin", "node", "remove", removed.Name, "--yes"); err == nil ||
		!strings.Contains(err.Error(), "lab (16 MiB)") || !strings.Contains(err.Error(), "berthd rejoin") {
		t.Errorf("the refusal doesn't say what would be lost, and how to keep it: %v", err)
	}
	if out, err := first.Berth(ctx, "admin", "node", "remove", removed.Name, "--yes", "--lose-volumes"); err != nil ||
		!strings.HasSuffix(out, "removed, along with the data in lab (16 MiB)") {
		t.Errorf("%q, %v", out, err)
	}
	out, err := removed.Berthd(ctx, "clear", "--move-files")
	if err != nil {
		t.Fatal(err)
	}
	t.Log(out)
	if images, err := filepath.Glob(filepath.Join(removed.Data(), "before-clear-*", "volumes", "images", "*.img")); err != nil || len(images) != 1 {
		t.Errorf("the volumes of the removed node: %v, %v", images, err)
	}
	if err := tr.rack.Join(ctx, first, model.NodeWorker, []*hosts.Host{removed}, func(*hosts.Host, string) {}); err != nil {
		t.Fatal(err)
	}
	tr.awaitReady(removed)
}

// flipBytes damages the first half of a file.
func flipBytes(t *testing.T, path string) {
	t.Helper()
	content, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	content = bytes.TrimRight(content, "\x00")
	for i := range content[:len(content)/2] {
		content[i] ^= 0x55
	}
	f, err := os.OpenFile(path, os.O_WRONLY, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	if _, err := f.WriteAt(content, 0); err != nil {
		t.Fatal(err)
	}
}
