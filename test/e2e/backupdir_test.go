package e2e

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"

	"berth/runtime/crilog"
	"berth/test/support/images"
	"berth/test/support/tier"
)

// backupDisk is a second disk, and the place where it belongs.
type backupDisk struct {
	*testing.T
	image      string
	mountPoint string
}

func newBackupDisk(t *testing.T) *backupDisk {
	disk := &backupDisk{T: t, image: filepath.Join(t.TempDir(), "disk"), mountPoint: t.TempDir()}
	disk.format()
	t.Cleanup(func() { _ = syscall.Unmount(disk.mountPoint, syscall.MNT_DETACH) }) // it may not be mounted
	return disk
}

func (b *backupDisk) run(args ...string) {
	b.Helper()
	if out, err := exec.Command(args[0], args[1:]...).CombinedOutput(); err != nil {
		b.Fatalf("%v: %v\n%s", args, err, out)
	}
}

// format replaces the disk with an empty one.
func (b *backupDisk) format() {
	b.run("rm", "-f", b.image)
	b.run("/usr/sbin/mkfs.ext4", "-q", b.image, "512M")
}

func (b *backupDisk) mount() { b.run("mount", "-o", "loop", b.image, b.mountPoint) }

func (b *backupDisk) unmount() { b.run("umount", "--lazy", b.mountPoint) }

// wantUntouchedMountPoint checks that nothing was written to the disk below the mount point.
func (b *backupDisk) wantUntouchedMountPoint() {
	b.Helper()
	if entries, err := os.ReadDir(b.mountPoint); err != nil || len(entries) > 0 {
		b.Fatalf("the mount point has %v (%v)", entries, err)
	}
}

// TestSingleNodeBacksUpToDirectory follows "Back up a single node" in docs/operators/backup.md.
func TestSingleNodeBacksUpToDirectory(t *testing.T) {
	tier.Gate(t)
	disk := newBackupDisk(t)
	dir := filepath.Join(disk.mountPoint, "berth")
	key := filepath.Join(t.TempDir(), "secret.key")
	old := newDaemon(t, "--backups-dir", dir)
	next := newDaemon(t, "--backups-dir", dir)

	// The operator has forgotten to mount the disk.
	old.Up()
	old.Prepare()
	old.awaitBerthOutput("isn't mounted", "status")
	disk.wantUntouchedMountPoint()
	disk.mount()
	old.awaitBerthOutput(dir, "admin", "cluster", "get")
	old.berthd("save-key", key)

	anna := old.newPerson("anna")
	anna.write("lab/berth.yaml", smallSizes+"image: demo:latest\n")
	anna.inLab("up", "--trust")
	anna.inLab("exec", "lab", "--", "sh", "-c", "echo precious >~/notes")
	anna.inLab("stop", "lab", "--wait")

	// The disk goes away later.
	disk.unmount()
	wantText(t, old.RunWithInput("", "volume", "backup", "anna/lab").Stderr, "isn't mounted")
	old.awaitBerthOutput("isn't mounted", "status")
	disk.wantUntouchedMountPoint()

	// It's replaced with an empty one.
	disk.format()
	disk.mount()
	old.awaitBerthOutput("If you replaced the disk", "status")
	old.Run("admin", "cluster", "set", "--take-over")
	anna.inLab("volume", "backup", "lab")
	anna.inLab("run", "train", "--trust", "--", "sh", "-c", "echo weights >$BERTH_RESULTS/model.pt")
	old.Run("workspace", "create", "marker") // a snapshot follows at once
	old.awaitBerthOutput("results backed up", "get", "anna/train")

	// The node's own disk dies. A fresh installation leaves the backups alone until they are restored.
	old.Kill()
	next.Up()
	next.awaitBerthOutput("belongs to another cluster", "status")
	next.Signal(syscall.SIGTERM)
	next.berthd("restore", "--key-file", key, "--take-over", "--yes", "--wait", "1s")
	next.Up()
	next.Prepare()

	anna.daemon = next
	wantText(t, anna.inLab("job", "results", "train", "-"), "weights")
	anna.inLab("start", "lab", "--wait")
	wantText(t, anna.inLab("exec", "lab", "--", "sh", "-c", "cat ~/notes"), "precious")
	anna.inLab("volume", "backup", "lab")
}

// A frozen filesystem blocks writes as a hard NFS mount does when its server is down.
func TestHungBackupDirectoryDoesNotDelayShutdown(t *testing.T) {
	tier.Gate(t)
	disk := newBackupDisk(t)
	disk.mount()
	d := newDaemon(t, "--backups-dir", filepath.Join(disk.mountPoint, "berth"))
	if err := os.WriteFile(filepath.Join(d.Dir, "systemctl"), []byte("#!/bin/sh\necho stopping\n"), 0o755); err != nil {
		t.Fatal(err)
	}
	d.Up("PATH=" + d.Dir + ":" + os.Getenv("PATH"))
	d.importImage(images.NoHome)
	d.awaitBerthOutput(disk.mountPoint, "admin", "cluster", "get")

	const script = "trap 'echo saved; exit' TERM; echo working; while :; do sleep 1; done"
	job := d.submitSmall("train", images.NoHome, "--", script)
	d.waitForOutput(job.Run, "working")

	disk.run("fsfreeze", "--freeze", disk.mountPoint)
	thaw := sync.OnceFunc(func() { disk.run("fsfreeze", "--unfreeze", disk.mountPoint) })
	defer thaw()
	d.Run("workspace", "create", "marker") // a snapshot follows at once
	d.Eventually("a write that hangs", func(context.Context) error { return findBlockedThread(d.Cmd.Process.Pid) })

	if err := d.Cmd.Process.Signal(syscall.SIGTERM); err != nil {
		t.Fatal(err)
	}
	d.Eventually("the job to save its work", func(context.Context) error {
		log, err := crilog.ReadFile(filepath.Join(d.Data(), "logs", job.Run+".log"))
		if !strings.Contains(string(log), "saved") {
			return errors.Join(err, fmt.Errorf("its log is %q", log))
		}
		return nil
	})
	thaw() // a process can't exit while it writes to a frozen filesystem
	d.Wait()
}

// findBlockedThread returns an error unless a thread of a process is in an uninterruptible wait.
func findBlockedThread(pid int) error {
	files, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/status", pid)) // the pattern is valid
	for _, file := range files {
		if status, _ := os.ReadFile(file); strings.Contains(string(status), "State:\tD") {
			return nil
		}
	}
	return errors.New("no thread is blocked")
}
