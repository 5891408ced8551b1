package e2e

import (
	"bytes"
	"context"
	"crypto/rand"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"berth/api/client"
	"berth/model"
	testdaemon "berth/test/support/daemon"
	"berth/test/support/ociarchive"
	"berth/test/support/tier"
)

// onSmallDisk mounts a new file system of the given size in MiB on a directory, and counts the
// host's resources again. The returned function unmounts the file system.
func (d *daemon) onSmallDisk(dir string, mib int) (away func()) {
	d.T.Helper()
	if err := os.MkdirAll(dir, 0o700); err != nil {
		d.T.Fatal(err)
	}
	if err := unix.Mount("tmpfs", dir, "tmpfs", 0, fmt.Sprintf("size=%dm,mode=700", mib)); err != nil {
		d.T.Fatal(err)
	}
	d.Before = d.Leftovers()
	return func() {
		if err := unix.Unmount(dir, 0); err != nil {
			d.T.Errorf("unmount %s: %v", dir, err)
		}
	}
}

// fill writes a file that leaves only the given number of bytes of the disk free, and returns
// the path of the file.
func fill(t *testing.T, dir string, leave int64) (path string) {
	t.Helper()
	var disk unix.Statfs_t
	if err := unix.Statfs(dir, &disk); err != nil {
		t.Fatal(err)
	}
	path = filepath.Join(dir, "filler")
	if err := os.WriteFile(path, make([]byte, int64(disk.Bavail)*disk.Bsize-leave), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

// TestFullDiskOfLogs checks that a container neither blocks nor ends when the disk of its log
// is full.
func TestFullDiskOfLogs(t *testing.T) {
	t.Parallel()
	d := newDaemon(t)
	defer d.onSmallDisk(filepath.Join(d.Data(), "logs"), 1)()
	defer d.CleanUp()
	d.Up()
	d.Prepare()
	d.Template("talks", "fill-log", "6")
	d.CreateInstance("box", "talks", nil)
	run := d.WaitFor("box", "running").Run
	d.Eventually("the container has written more than its log can hold, and continues", func(context.Context) error {
		if code, said := d.Inside("box", "cat /tmp/filled /tmp/counter"); code != 0 {
			return fmt.Errorf("exit code %d: %s", code, said)
		}
		return nil
	})
	var out bytes.Buffer
	if err := d.Client.Logs(t.Context(), "box", client.LogOptions{}, &out); err != nil || !strings.Contains(out.String(), "xxx") {
		t.Errorf("berth logs: %d bytes (%v)", out.Len(), err)
	}
	if again := d.WaitFor("box", "running"); again.Run != run {
		t.Error("the instance has a new run")
	}
	d.StopInstance("box")
}

// TestHostDiskIsFull fills the host's disk while an instance runs. The instance can still write as much
// as its own disk can store, and finds the synced files after a stop and a start.
func TestHostDiskIsFull(t *testing.T) {
	tier.Invariant(t)
	t.Parallel()
	d := newDaemon(t, "--reserve-storage-mib", "16", "--gpu-node-percent", "0")
	volumes := filepath.Join(d.Data(), "volumes")
	defer d.onSmallDisk(volumes, 192)()
	defer d.CleanUp()
	d.Up()
	d.Prepare()
	d.createServer("web", "count")
	d.Create("box", "web")
	d.WaitFor("box", "running")
	filler := fill(t, volumes, 0)
	const files = "/data/large /etc/small"
	code, said := d.Inside("box", "dd if=/dev/urandom of=/data/large bs=1M count=40 conv=fsync && dd if=/dev/urandom of=/etc/small bs=1M count=4 conv=fsync")
	if code != 0 {
		t.Fatalf("a write while the host's disk is full: exit code %d: %s", code, said)
	}
	_, before := d.Inside("box", "sha256sum "+files)
	d.StopInstance("box")
	if err := os.Remove(filler); err != nil {
		t.Fatal(err)
	}
	d.StartInstance("box")
	if _, after := d.Inside("box", "sha256sum "+files); after != before || len(before) < 2*64 {
		t.Errorf("the files were\n%s\nand are\n%s", before, after)
	}
	d.StopInstance("box")
}

// TestFullDiskOfRaft checks that a daemon ends with an error when the disk of its Raft log is
// full, that the containers continue, and that every acknowledged write is present once the
// disk has free space.
func TestFullDiskOfRaft(t *testing.T) {
	tier.Invariant(t)
	t.Parallel()
	d := newDaemon(t)
	raft := filepath.Join(d.Data(), "raft")
	defer d.onSmallDisk(raft, 16)()
	defer d.CleanUp()
	d.Up()
	d.Prepare()
	d.Create("box", "demo")
	run := d.WaitFor("box", "running").Run
	before := pid(t, run)

	filler := fill(t, raft, 64<<10)
	var acknowledged []string
	for n := 0; ; n++ {
		slug, long := fmt.Sprintf("w-%d", n), strings.Repeat("long ", 12)
		_, err := d.Client.Workspaces.Create(t.Context(), model.CreateWorkspaceRequest{Slug: slug, Name: &long})
		if err != nil {
			break
		}
		acknowledged = append(acknowledged, slug)
	}
	d.Wait()
	if d.Cmd.ProcessState.Success() {
		t.Errorf("berthd ended with %s", d.Cmd.ProcessState)
	}
	wantText(t, testdaemon.FinalError(d.Log()), "no space left on device", d.Data(), "Raft log", "restart berthd")
	if pid(t, run) != before {
		t.Error("the container ended with the daemon")
	}
	// A restarted daemon ends with the same error while the disk is full.
	wantText(t, d.RunFailing(), "no space left on device", d.Data())
	if err := os.Remove(filler); err != nil {
		t.Fatal(err)
	}
	d.Up()
	if again := d.WaitFor("box", "running"); again.Run != run || pid(t, run) != before {
		t.Errorf("run %s, then %s", run, again.Run)
	}
	there := map[string]bool{}
	for w, err := range client.All(t.Context(), d.Client.Workspaces, client.ListOptions{}) {
		if err != nil {
			t.Fatal(err)
		}
		there[w.Slug] = true
	}
	for _, slug := range acknowledged {
		if !there[slug] {
			t.Errorf("the acknowledged workspace %s is lost", slug)
		}
	}
	t.Logf("%d writes were acknowledged on the full disk", len(acknowledged))
}

// TestFullDiskOfImages checks that import and pull refuse an image that is too large for
// containerd's disk, and that later requests work.
func TestFullDiskOfImages(t *testing.T) {
	t.Parallel()
	t.Run("disk", fullOfImages)
	if os.Getenv("BERTH_TORTURE") != "" {
		t.Run("bomb", bomb)
	}
}

func fullOfImages(t *testing.T) {
	l := newLab(t)
	d := newDaemon(t)
	disk := filepath.Join(d.Dir, "disk")
	own := filepath.Join(disk, "c")
	defer d.onSmallDisk(disk, 24)()
	spawn, end := containerdOf(t, own)
	d.Args = []string{"--containerd-address", spawn(), "--config", l.config(d)}
	defer end()
	defer d.CleanUp()
	d.Up()
	if _, err := d.Client.Registries.Put(t.Context(), l.host, model.SetRegistryLoginRequest{Username: "ada", Password: labPassword}); err != nil {
		t.Fatal(err)
	}
	noise := make([]byte, 32<<20)
	_, _ = rand.Read(noise)
	var archive bytes.Buffer
	if err := ociarchive.Write(&archive, ociarchive.Options{Name: "large:latest", Files: map[string][]byte{"opt/noise": noise}}); err != nil {
		t.Fatal(err)
	}
	_, err := d.Client.ImportImage(t.Context(), &archive, client.ImportOptions{}, nil)
	if model.CodeOf(err) != model.CodeConflict {
		t.Errorf("import: %v", err)
	}
	wantText(t, fmt.Sprint(err), "not enough disk space", own, "B free", "berth image rm")

	large, _ := l.push("team/large", "1", demo(t, "amd64", fileLayer(t, "opt/noise", noise)))
	_, err = d.Client.PullImage(t.Context(), model.PullImageRequest{Reference: large}, nil)
	if model.CodeOf(err) != model.CodeConflict {
		t.Errorf("pull: %v", err)
	}
	wantText(t, fmt.Sprint(err), "no space", large, "berth image rm")
	if err := d.fromLab("large", large); err != nil {
		t.Fatal(err)
	}
	wantText(t, d.WaitStatus("large", model.StatusPending, "no_space").Message, "no space", large, "berth image rm")

	d.Prepare()
	d.CreateInstance("box", "demo", nil)
	d.WaitFor("box", "running")
}

// bomb checks that berthd refuses a small compressed layer that unpacks to more than the size
// limit of images. The lowest limit is 1 GiB, so this test is slow; the tests of package
// runtime use lower limits.
func bomb(t *testing.T) {
	l := newLab(t)
	d := newDaemon(t)
	d.Args = []string{"--config", l.config(d), "--images-max-gib", "1"}
	d.Up()
	if _, err := d.Client.Registries.Put(t.Context(), l.host, model.SetRegistryLoginRequest{Username: "ada", Password: labPassword}); err != nil {
		t.Fatal(err)
	}
	large, _ := l.push("team/bomb", "1", demo(t, "amd64", fileLayer(t, "opt/zeros", make([]byte, 5<<28))))
	if err := d.fromLab("bomb", large); err != nil {
		t.Fatal(err)
	}
	wantText(t, d.WaitStatus("bomb", model.StatusFailed, "image_invalid").Message, large, "unpacked", "(1 GiB)")
}
