package e2e

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"berth/model"
	testdaemon "berth/test/daemon"
)

// keeps is a shell script that prints the files in the data directory and in the root file system,
// and then writes one file there, one in the data directory, and one in the results directory.
const keeps = `cd /workspace; grep -r . . ; cat /etc/written 2>&1; echo weights >$BERTH_RESULTS/model; echo precious >kept; echo root >/etc/written`

// resultDirs returns the runs whose results are on the only volume of the host, which must not be
// mounted.
func (d *daemon) resultDirs() []string {
	d.T.Helper()
	images := testdaemon.Paths(d.T, filepath.Join(d.Data(), "volumes", "images", "*.img"))
	if len(images) != 1 {
		d.T.Fatalf("the volumes are %v", images)
	}
	out, err := exec.Command("/usr/sbin/debugfs", "-R", "ls -p /results", images[0]).Output()
	if err != nil {
		d.T.Fatal(err)
	}
	var runs []string
	for line := range strings.Lines(string(out)) { // /inode/mode/uid/gid/name/size/
		if fields := strings.Split(line, "/"); len(fields) > 5 && !strings.HasPrefix(fields[5], ".") {
			runs = append(runs, fields[5])
		}
	}
	slices.Sort(runs)
	return runs
}

// startDelayed starts the daemon with a clock that is ahead by the given duration, as if the
// host had been down for that time.
func (d *daemon) startDelayed(ahead string) {
	d.T.Helper()
	d.Signal(syscall.SIGTERM)
	d.Up("BERTH_CLOCK_AHEAD=" + ahead)
}

// restart runs a job again and returns the new run and its output.
func (d *daemon) restart(name string) (run, said string) {
	d.T.Helper()
	d.Run("instance", "start", name)
	d.Run("job", "wait", name)
	return testdaemon.RunJSON[model.Instance](d.Daemon, "instance", "get", name).Run, d.Run("logs", name)
}

// TestResultsAreDeleted checks that the results and the output of a run are deleted after the
// data retention period of the workspace. The leader orders the deletion and the agent confirms
// the deletion. Other files of the run on the volume and the results of a later run stay.
func TestResultsAreDeleted(t *testing.T) {
	t.Parallel()
	d := newDaemon(t)
	d.Up()
	d.Prepare()
	d.Run("workspace", "set", "default", "--retention", "1h")
	r := d.submitJob("train", keeps)
	equal(t, "exit code of the first run", r.Code, 0)
	first := testdaemon.RunJSON[model.Instance](d.Daemon, "instance", "get", "train").Run
	const missing = "cat: can't open '/etc/written': No such file or directory\n"
	equal(t, "what it found", r.Stdout, missing)
	wantText(t, d.Run("runs", "get", first), "kept until")

	d.startDelayed("40m")
	second, said := d.restart("train")
	equal(t, "what the second run found", said, "./kept:precious\n"+missing)
	equal(t, "results", strings.Join(d.resultDirs(), " "), first+" "+second)

	// If the daemon stops during the deletion, the restarted daemon completes the deletion.
	d.Signal(syscall.SIGTERM)
	d.Start("BERTH_CLOCK_AHEAD=70m", "BERTH_CRASH_AT=in-results")
	d.Wait()
	if !d.hasOutput(first) {
		t.Error("the output was deleted before the results on the volume")
	}
	d.Up("BERTH_CLOCK_AHEAD=70m")
	d.resultsGone("train", first)
	if kept := testdaemon.RunJSON[model.Run](d.Daemon, "runs", "get", second); kept.Results != model.ResultsKept || !d.hasOutput(second) {
		t.Errorf("the results of the second run are kept until %s and are %s; output: %v", kept.ResultsExpireAt, kept.Results, d.hasOutput(second))
	}
	equal(t, "results after the deletion", strings.Join(d.resultDirs(), " "), second)
	_, said = d.restart("train")
	equal(t, "what the third run found", said, "./kept:precious\n"+missing)
}

func (d *daemon) hasOutput(run string) bool {
	d.T.Helper()
	all, err := filepath.Glob(filepath.Join(d.Data(), "logs", run+".log*"))
	if err != nil {
		d.T.Fatal(err)
	}
	return len(all) > 0
}

// resultsGone waits until the agent has confirmed the deletion of a run's results, and checks
// the messages for users.
func (d *daemon) resultsGone(name, run string) {
	d.T.Helper()
	d.Eventually("the results of run "+run+" are deleted", func(ctx context.Context) error {
		r, err := d.Client.Runs.Get(ctx, run)
		if err == nil && r.Results != model.ResultsDeleted {
			err = fmt.Errorf("the results are %s, until %s", r.Results, r.ResultsExpireAt)
		}
		return err
	})
	if d.hasOutput(run) {
		d.T.Errorf("the output of run %s is still there", run)
	}
	wantText(d.T, d.Run("runs", "get", run), "deleted: the workspace's data retention ended at")
	r := d.RunWithInput("", "logs", name, "--run", run)
	equal(d.T, "exit code of berth logs", r.Code, 5)
	wantText(d.T, r.Stderr, "was deleted on", "retention time of 1 h")
	wantText(d.T, d.Run("events", "--last", "0", "-o", "json"), "the output and results of the run are deleted", run)
}

// TestJobResults checks that a user gets what a job has left in $BERTH_RESULTS: while the job runs, after
// its end, and after its deletion.
func TestJobResults(t *testing.T) {
	t.Parallel()
	d := newDaemon(t)
	d.Up()
	d.Prepare()
	d.Run("workspace", "set", "default", "--retention", "48h")
	dir := t.TempDir()
	fetch := func(name string) testdaemon.Result {
		r := d.RunWithInput("", "job", "results", "train", filepath.Join(dir, name))
		text, err := os.ReadFile(filepath.Join(dir, name, "deep/model"))
		if r.Code != 0 || string(text) != "weights\n" {
			t.Errorf("%s: %q, %v; %+v", name, text, err, r)
		}
		return r
	}
	d.Run("job", "submit", "train", "--var", "image="+testdaemon.ImageName, "--cpus", "0.5", "--memory", "128MiB", "--storage", "64MiB",
		"--", "mkdir $BERTH_RESULTS/deep && echo weights >$BERTH_RESULTS/deep/model && echo written && sleep 600")
	d.waitForOutput(testdaemon.RunJSON[model.Instance](d.Daemon, "instance", "get", "train").Run, "written")
	d.WaitFor("train", "running") // the output may be there before the cluster knows that the run has started
	fetch("running")
	d.Run("job", "cancel", "train", "--wait")
	r := fetch("ended")
	wantText(t, r.Stdout, "1 file (8B) copied to "+filepath.Join(dir, "ended"))
	wantText(t, r.Stderr, "berth keeps the results until 2")
	wantText(t, d.RunWithInput("", "job", "rm", "train", "--yes", "--wait").Stderr, "The files of train are kept until 2", "--volume train")
	fetch("deleted")
	equal(t, "the exit code for an unknown job", d.RunWithInput("", "job", "results", "none").Code, 3)
}
