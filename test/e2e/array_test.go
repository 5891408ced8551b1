package e2e

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"testing/fstest"

	"berth/model"
	testdaemon "berth/test/support/daemon"
)

// TestArray runs a sweep with uploaded files, one task at a time, through a crash of the daemon. One task fails until
// it has more storage, and one task has no results. The failed task finds its checkpoint again. With the storage
// policy delete, the disks have only the results in the end.
func TestArray(t *testing.T) {
	t.Parallel()
	d := newDaemon(t)
	d.Up()
	d.Prepare()
	dir, out := filepath.Join(t.TempDir(), "project"), filepath.Join(t.TempDir(), "out")
	const script = `echo "$BERTH_ARRAY_INDEX $1 $BERTH_SWEEP_LR"; [ -s checkpoint ] && echo continued
dd if=/dev/urandom of=checkpoint bs=1M count=24 2>/dev/null
[ $1 = none ] && rm checkpoint && exit 0
echo $1 > $BERTH_RESULTS/lr
printf '{"step": 1, "loss": 9}\n{"step": 2, "loss": %s}\n' $1 > $BERTH_RESULTS/metrics.json
[ $1 != 0.01 ] || [ $(df -m . | awk 'END { print $2 }') -gt 64 ] || exit 7
`
	if err := os.CopyFS(dir, fstest.MapFS{"t.sh": {Data: []byte(script)}}); err != nil {
		t.Fatal(err)
	}
	d.Run("run", "-d", "sweep", "--sweep", "lr=0.1,0.01,none", "--array", "%1", "--upload", dir, "--gpus", "1", "--storage-policy", "delete",
		"--var", "image="+testdaemon.ImageName, "--cpus", "0.5", "--memory", "128MiB", "--storage", "64MiB", "--", "sh", "t.sh", "{lr}")
	if err := os.RemoveAll(dir); err != nil {
		t.Fatal(err)
	}
	d.Kill()
	d.Up()
	equal(t, "the exit code of the array", d.RunWithInput("", "wait", "sweep").Code, 7)
	equal(t, "the output of a member", d.Run("logs", "sweep_1"), "1 0.01 0.01\n")
	d.Run("start", "sweep", "--storage", "128MiB")
	wantText(t, d.Run("wait", "sweep"), "3 of 3 succeeded")
	wantText(t, d.Run("logs", "sweep_1"), "continued")

	volumeOf := func(task string) (*model.Volume, error) {
		return d.Client.Volumes.Get(t.Context(), testdaemon.RunJSON[model.Instance](d.Daemon, "get", task).Run)
	}
	d.Eventually("only the results are on the disks", func(context.Context) error {
		kept, err := volumeOf("sweep_0")
		_, missing := volumeOf("sweep_2")
		if err != nil || kept.IdleMiB == 0 || kept.IdleMiB > 16 || model.CodeOf(missing) != model.CodeNotFound {
			return fmt.Errorf("the disk with results is %+v (%w), the disk without results gives %w", kept, err, missing)
		}
		return nil
	})
	d.Run("job", "results", "sweep", out)
	for name, want := range map[string]string{
		"0/lr": "0.1\n", "1/lr": "0.01\n", "jobs.csv": "folder,status,exit_code,index,lr,step,loss\n" +
			"0,SUCCEEDED,0,0,0.1,2,0.1\n1,SUCCEEDED,0,1,0.01,2,0.01\n2,SUCCEEDED,0,2,none,,\n",
	} {
		got, err := os.ReadFile(filepath.Join(out, name))
		if err != nil || string(got) != want {
			t.Errorf("%s has %q (%v), want %q", name, got, err, want)
		}
	}
	wantText(t, d.Run("ps", "-a", "--array", "sweep"), "STEP  LOSS")
	d.Run("run", "--like", "sweep_0", "--", "sh", "t.sh", "0.5")
	equal(t, "the metrics of a member that ran again", d.Run("job", "metrics", "sweep-0"), "NAME     STEP  LOSS\nsweep-0  2     0.5\n")
	kept, err := volumeOf("sweep_0")
	if err != nil {
		t.Fatal(err)
	}
	d.Run("rm", "sweep", "--wait", "--yes")
	d.Eventually("the results are deleted with the array", func(ctx context.Context) error {
		if v, err := d.Client.Volumes.Get(ctx, kept.ID); model.CodeOf(err) != model.CodeNotFound {
			return fmt.Errorf("the disk is %+v (%w)", v, err)
		}
		return nil
	})
}
