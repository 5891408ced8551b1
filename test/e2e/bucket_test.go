package e2e

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"berth/model"
	testdaemon "berth/test/daemon"
	"berth/test/seaweed"
	"berth/test/tier"
)

// TestBucketAndKeyBringLabBack runs the commands of "Recover from a bucket" in docs/operators/backup.md.
func TestBucketAndKeyBringLabBack(t *testing.T) {
	tier.Full(t, "hosts")
	bucket, stopBucket := seaweed.Start(t, "../../build")
	t.Setenv("AWS_ACCESS_KEY_ID", seaweed.AccessKey)
	t.Setenv("AWS_SECRET_ACCESS_KEY", seaweed.SecretKey)
	old, d := newDaemon(t), newDaemon(t)
	volume := old.copyThesisTo(bucket)
	key, berthd := filepath.Join(d.Data(), "secret.key"), testdaemon.Binary("berthd")
	d.Up() // as after the installation of the package
	d.Signal(syscall.SIGTERM)
	d.runOnHost("install", "-m", "0600", filepath.Join(old.Data(), "secret.key"), key)
	old.Kill()

	listing := d.runOnHost(berthd, "backups", "ls", bucket, "--key-file", key)
	backupID := strings.Fields(strings.Split(listing, "\n")[1])[0]
	d.runOnHost(berthd, "backups", "extract", bucket, backupID, "nb.img", "--key-file", key)
	d.runOnHost("sh", "-c", `mkdir files && mv nb.img files && chown -R 65533 files && cd files
		unshare --net --pid --fork setpriv --reuid 65533 --regid 65533 --clear-groups --no-new-privs \
			sh -c 'e2fsck -p nb.img; debugfs -R "rdump /data ." nb.img'`)
	thesis, _ := os.ReadFile(filepath.Join(d.Dir, "files/data/thesis"))
	equal(t, "the extracted file", string(thesis), "precious\n")

	d.Up()
	d.runOnHost(berthd, "backups", "snapshot", bucket, "lab.snapshot", "--key-file", key)
	d.Run("admin", "cluster", "snapshot", "restore", filepath.Join(d.Dir, "lab.snapshot"), "--yes")
	d.awaitBerthOutput("unreachable", "admin", "node", "ls")
	d.Run("admin", "node", "fence", volume.Node)
	d.Run("admin", "node", "remove", volume.Node, "--lose-volumes")
	d.WaitReady()
	equal(t, "the log of the job", strings.TrimSpace(d.RunWithInput("", "logs", "train").Stdout), "weights")
	d.awaitBerthOutput("weights", "job", "results", "train", "-")
	d.Prepare() // imports the image again
	d.Run("volume", "restore", "nb", "--start")
	d.WaitFor("nb", "running")
	equal(t, "the restored file", strings.TrimSpace(d.Execute("nb", "cat /data/thesis")), "precious")
	d.Run("volume", "backup", "nb")

	stopBucket()
	d.Kill()
	d.Up()
	d.awaitBerthOutput("snapshot_not_stored", "status", "-o", "json")
}

// copyThesisTo starts the daemon, and returns when the bucket has backups of instance nb and job train, and a snapshot with them.
func (d *daemon) copyThesisTo(bucket string) model.Volume {
	awaitSnapshots := func(want int) {
		d.Eventually("the bucket has a new snapshot", func(context.Context) error {
			if got := strings.Count(d.Log(), "bucket="+bucket+" index="); got < want {
				return fmt.Errorf("%d of %d are written", got, want)
			}
			return nil
		})
	}
	d.Up()
	d.Prepare()
	d.Run("admin", "cluster", "set", "--bucket", bucket)
	awaitSnapshots(1)
	d.CreateTemplate(model.Template{Name: "lab", Spec: model.Spec{VolumePath: "/data"}})
	d.CreateInstance("nb", "lab", nil)
	d.WaitFor("nb", "running")
	d.Execute("nb", "echo precious >/data/thesis")
	d.Run("volume", "backup", "nb")
	awaitSnapshots(2)
	volume := d.volumes()[0]
	d.Run("run", "train", "--image", "demo:latest", "--storage", "128MiB", "--", "sh", "-c", "echo weights | tee $BERTH_RESULTS/model.pt")
	d.awaitBerthOutput("of the results", "get", "train")
	d.Run("admin", "cluster", "set", "--bucket", bucket) // otherwise the next snapshot would follow after ten minutes
	awaitSnapshots(3)
	return volume
}

// runOnHost runs a program in the daemon's directory, and returns its output.
func (d *daemon) runOnHost(name string, args ...string) string {
	d.T.Helper()
	cmd := exec.CommandContext(d.T.Context(), name, args...)
	cmd.Dir = d.Dir
	out, err := cmd.CombinedOutput()
	if err != nil {
		d.T.Fatalf("%s: %v\n%s", cmd, err, out)
	}
	return string(out)
}

// awaitBerthOutput repeats a command of berth until its output has a text.
func (d *daemon) awaitBerthOutput(text string, args ...string) {
	d.T.Helper()
	d.Eventually(fmt.Sprintf("berth %v shows %q", args, text), func(context.Context) error {
		if r := d.RunWithInput("", args...); !strings.Contains(r.Stdout, text) {
			return errors.New(r.Stdout + r.Stderr)
		}
		return nil
	})
}
