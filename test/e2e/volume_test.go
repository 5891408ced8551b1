package e2e

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"berth/api/client"
	"berth/model"
	testdaemon "berth/test/support/daemon"
	"berth/test/support/tier"
)

// images counts the disk image files of volumes in the daemon's directory.
func (d *daemon) images() int {
	d.T.Helper()
	all, err := filepath.Glob(filepath.Join(d.Data(), "volumes", "images", "*.img"))
	if err != nil {
		d.T.Fatal(err)
	}
	return len(all)
}

func (d *daemon) volumes() []model.Volume {
	d.T.Helper()
	page, err := d.Client.Volumes.List(d.T.Context(), client.ListOptions{})
	if err != nil {
		d.T.Fatal(err)
	}
	return page.Items
}

// TestVolumeKeepsData checks that a full volume affects only its own container, and that the
// data survives stops, a killed daemon and the growth of the volume.
func TestVolumeKeepsData(t *testing.T) {
	tier.MainPath(t)
	tier.Invariant(t)
	t.Parallel()
	d := newDaemon(t)
	d.Up()
	d.Prepare()
	d.CreateTemplate(model.Template{Name: "lab", Spec: model.Spec{VolumePath: "/data"}})
	d.CreateInstance("box", "lab", nil)
	d.WaitFor("box", "running")

	d.Execute("box", "echo precious >/data/kept; sync")
	code, said := d.Inside("box", "dd if=/dev/urandom of=/data/fill bs=1M count=200")
	if code == 0 {
		t.Error("200 MiB were written to a volume of 64 MiB")
	}
	wantText(t, said, "No space left")
	sum := d.Execute("box", "sync; md5sum /data/kept /data/fill")
	if _, err := d.Client.Status(t.Context()); err != nil {
		t.Errorf("the daemon after a volume ran full: %v", err)
	}
	d.Kill()
	d.Up()
	if again := d.Execute("box", "md5sum /data/kept /data/fill"); again != sum {
		t.Errorf("after the daemon was killed:\n%s\nbefore:\n%s", again, sum)
	}
	d.StopInstance("box")
	d.StartInstance("box") // with the full volume
	if again := d.Execute("box", "md5sum /data/kept /data/fill"); again != sum {
		t.Errorf("after a stop and a start:\n%s\nbefore:\n%s", again, sum)
	}
	d.StopInstance("box")
	d.Run("set", "box", "--storage", "160MiB", "--name", "large")
	d.StartInstance("large")
	d.Run("set", "large", "--access", "web=members") // doesn't disturb the container
	equal(t, "after the volume has grown", d.Execute("large", "md5sum /data/kept /data/fill"), sum)
	d.Execute("large", "dd if=/dev/zero of=/data/second bs=1M count=60 && rm /data/fill && echo more >/data/more")
}

// TestDiskOfAnInstance checks that everything a user changes is there after a stop and a start, that
// a fresh root keeps only the data directory, and that writes anywhere end at the size of the disk.
func TestDiskOfAnInstance(t *testing.T) {
	t.Parallel()
	d := newDaemon(t)
	d.Up()
	d.Prepare()
	d.CreateTemplate(model.Template{Name: "lab", Spec: model.Spec{VolumePath: "/data"}})
	d.CreateInstance("box", "lab", nil)
	d.WaitFor("box", "running")
	d.Execute("box", "set -e; echo tool >/etc/tool; echo data >/data/file; chown -R 33:33 /data; rm -rf /data/*; echo data >/data/file")
	d.StopInstance("box")
	d.StartInstance("box")
	equal(t, "after a stop and a start", d.Execute("box", "cat /etc/tool /data/file"), "tool\ndata")
	if code, said := d.Inside("box", "dd if=/dev/zero of=/tmp/fill bs=1M count=200"); code == 0 || !strings.Contains(said, "No space left") {
		t.Errorf("200 MiB were written to /tmp of an instance with 64 MiB: %s", said)
	}
	d.StopInstance("box")
	d.Run("start", "box", "--fresh-root", "--wait")
	equal(t, "after a fresh start", d.Execute("box", "ls /etc/tool /tmp/fill 2>/dev/null; cat /data/file"), "data")
	wantText(t, d.Run("events", "--last", "0"), "reset are in /.berth/previous")
}

// TestVolumePolicies checks that the deletion of an instance keeps or deletes its volume as the
// volume's policy says.
func TestVolumePolicies(t *testing.T) {
	t.Parallel()
	d := newDaemon(t)
	d.Up()
	d.Prepare()
	d.CreateTemplate(model.Template{Name: "lab", Spec: model.Spec{VolumePath: "/data"}})
	d.CreateInstance("short", "lab", func(n *model.CreateInstanceRequest) { n.StoragePolicy = "delete" })
	d.CreateInstance("long", "lab", nil)
	d.WaitFor("short", "running")
	d.WaitFor("long", "running")
	d.Execute("long", "echo results >/data/kept")
	if n := d.images(); n != 2 {
		t.Fatalf("the disk has %d volumes, want 2", n)
	}
	out, err := d.Berth("rm", "short", "--yes", "--wait")
	if err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	d.Eventually("the volume is deleted", func(context.Context) error {
		if n := d.images(); n != 1 {
			return fmt.Errorf("%d volumes are on the disk", n)
		}
		return nil
	})

	id := d.remove("long")
	if out, err := d.Berth("volume", "ls", "-o", "wide"); err != nil || !strings.Contains(out, id) {
		t.Errorf("berth volume ls doesn't list %s (%v):\n%s", id, err, out)
	}
	// The owner can attach the volume to a new instance.
	out, err = d.Berth("up", "-d", "again", "--template", "lab", "--volume", id,
		"--cpus", "0.5", "--memory", "128MiB", "--storage", "64MiB", "--gpus", "0")
	if err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	d.WaitFor("again", "running")
	if said := d.Execute("again", "cat /data/kept"); said != "results" {
		t.Errorf("the volume has %q", said)
	}
	out, err = d.Berth("volume", "rm", id, "--yes")
	if exitCode(err) != 5 {
		t.Errorf("a volume in use is removed (%v): %s", err, out)
	}
	wantText(t, out, id, "again")
	d.remove("again")
	if out, err := d.Berth("volume", "rm", id, "--yes"); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	d.Eventually("the removed volume is gone", func(context.Context) error {
		if n, rows := d.images(), len(d.volumes()); n+rows != 0 {
			return fmt.Errorf("%d are on the disk, %d listed", n, rows)
		}
		return nil
	})
}

// remove deletes an instance, waits until the instance's volume is detached, and returns the
// volume's ID.
func (d *daemon) remove(name string) (id string) {
	d.T.Helper()
	inst, err := d.Client.DeleteInstance(d.T.Context(), name)
	if err != nil {
		d.T.Fatal(err)
	}
	d.WaitFor(inst.ID, "deleted")
	list := d.volumes()
	if len(list) != 1 || !list[0].Detached {
		d.T.Fatalf("the volumes: %+v", list)
	}
	v := list[0]
	if left := time.Until(v.PurgeAt); v.Policy != "retain:45" || left < 44*24*time.Hour || left > 45*24*time.Hour {
		d.T.Errorf("the volume is kept for %s (%s)", left, v.Policy)
	}
	return v.ID
}

// TestVolumeLargerThanTheDisk checks that berthd refuses a volume that is larger than the disk,
// that the error has the sizes, and that no file is left.
func TestVolumeLargerThanTheDisk(t *testing.T) {
	t.Parallel()
	d := newDaemon(t)
	d.Up()
	d.Prepare()
	d.CreateTemplate(model.Template{Name: "lab", Spec: model.Spec{VolumePath: "/data"}})
	huge := int64(1) << 30 // the largest allowed size
	larger := func(n *model.CreateInstanceRequest) { n.Resources.StorageMiB = &huge }
	request := testdaemon.NewInstance("huge", "lab", 0)
	larger(&request)
	_, err := d.Client.Instances.Create(t.Context(), request)
	if model.CodeOf(err) != model.CodeResourcesImpossible {
		t.Fatalf("an instance with a volume larger than the disk: %v", err)
	}
	wantText(t, err.Error(), "1 PiB", "storage", "(max ")
	// The configuration now claims a larger disk than the host has.
	d.Signal(15)
	d.Args = []string{"--node-storage-mib", fmt.Sprint(huge), "--gpu-node-percent", "0"}
	d.Up()
	d.Eventually("the cluster knows the new disk size of the node", func(ctx context.Context) error {
		nodes, err := d.Client.Nodes.List(ctx, client.ListOptions{})
		if err == nil && nodes.Items[0].Facts.StorageMiB != huge {
			err = fmt.Errorf("%d MiB", nodes.Items[0].Facts.StorageMiB)
		}
		return err
	})
	d.CreateInstance("lied", "lab", larger)
	waiting := d.WaitStatus("lied", model.StatusPending, "no_space")
	wantText(t, waiting.Message, "no space", "1 PiB", "the disk at", "B: ")
	left, err := os.ReadDir(filepath.Join(d.Data(), "volumes", "images"))
	// After a failed start, the agent tests the host with a volume of its own, which exists for a moment.
	left = slices.DeleteFunc(left, func(file os.DirEntry) bool { return strings.Contains(file.Name(), "start-test") })
	if err != nil || len(left) != 0 {
		t.Errorf("the refused volume left these files: %v (%v)", left, err)
	}
}
