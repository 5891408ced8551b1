package e2e

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"berth/model"
	testdaemon "berth/test/support/daemon"
	"berth/test/support/ociarchive"
)

// keeps is a shell script that prints the files in the data directory, the root file system and the results,
// and then writes one file there, one in the data directory, and one in the results directory.
const keeps = `cd /workspace; grep -r . . ; cat /etc/written 2>&1; grep -rh . ` +
	`$BERTH_RESULTS; echo weights >$BERTH_RESULTS/model; echo precious >kept; echo root >/etc/written`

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
	d.Run("start", name, "--yes")
	d.Run("wait", name)
	return testdaemon.RunJSON[model.Instance](d.Daemon, "get", name).Run, d.Run("logs", name)
}

// TestResultsAreDeleted checks that the attempts of a job share the results, and that the job, its disk and all its logs
// are deleted together, after the retention has passed since the last attempt.
func TestResultsAreDeleted(t *testing.T) {
	t.Parallel()
	d := newDaemon(t)
	d.Up()
	d.Prepare()
	d.Run("workspace", "set", "default", "--retention", "1h")
	r := d.submitJob("train", keeps)
	equal(t, "exit code of the first run", r.Code, 0)
	first := testdaemon.RunJSON[model.Instance](d.Daemon, "get", "train").Run
	const missing = "cat: can't open '/etc/written': No such file or directory\n"
	equal(t, "what it found", r.Stdout, missing)
	wantText(t, d.Run("get", first), "kept as long as the job")

	d.startDelayed("40m")
	second, said := d.restart("train")
	equal(t, "what the second run found", said, "./kept:precious\nroot\nweights\n")

	d.startDelayed("90m")
	d.Eventually("the owner is warned", func(context.Context) error {
		if out := d.RunWithInput("", "status").Stdout; !strings.Contains(out, "berth keep train") {
			return errors.New(out)
		}
		return nil
	})
	equal(t, "the first log exists", d.hasOutput(first), true)

	// If the daemon stops during the deletion, the restarted daemon completes the deletion.
	d.Signal(syscall.SIGTERM)
	d.Start("BERTH_CLOCK_AHEAD=120m", "BERTH_CRASH_AT=after-logs")
	d.Wait()
	d.Up("BERTH_CLOCK_AHEAD=120m")
	d.resultsGone(first)
	d.resultsGone(second)
	equal(t, "exit code of berth get", d.RunWithInput("", "get", "train").Code, 3)
	equal(t, "disks", len(testdaemon.Paths(t, filepath.Join(d.Data(), "volumes", "images", "*.img"))), 0)
}

func (d *daemon) hasOutput(run string) bool {
	d.T.Helper()
	all, err := filepath.Glob(filepath.Join(d.Data(), "logs", run+".log*"))
	if err != nil {
		d.T.Fatal(err)
	}
	return len(all) > 0
}

// resultsGone waits until the agent has confirmed the deletion of a run's log, and checks
// the messages for users.
func (d *daemon) resultsGone(run string) {
	d.T.Helper()
	d.Eventually("the results of run "+run+" are deleted", func(ctx context.Context) error {
		r, err := d.Client.Runs.Get(ctx, run)
		if err == nil && r.Log != model.LogDeleted {
			err = fmt.Errorf("the results are %s, until %s", r.Log, r.LogExpiresAt)
		}
		return err
	})
	if d.hasOutput(run) {
		d.T.Errorf("the output of run %s is still there", run)
	}
	wantText(d.T, d.Run("get", run), "expired at 2")
}

// TestJobResults checks that a user gets what a job has left in $BERTH_RESULTS: while the job runs, after
// its end, and after its deletion. Dependent jobs get the results too.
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
	d.Run("run", "-d", "train", "--var", "image="+testdaemon.ImageName, "--cpus", "0.5", "--memory", "128MiB", "--storage", "64MiB",
		"--", "mkdir $BERTH_RESULTS/deep && echo weights >$BERTH_RESULTS/deep/model && echo written && sleep 600")
	d.waitForOutput(testdaemon.RunJSON[model.Instance](d.Daemon, "get", "train").Run, "written")
	d.WaitFor("train", "running") // the output may be there before the cluster knows that the run has started
	fetch("running")
	d.Run("stop", "train", "--wait")
	r := fetch("ended")
	wantText(t, r.Stdout, "Copied 1 file (8 B) to "+filepath.Join(dir, "ended"))
	wantText(t, r.Stderr, "Results are kept until 2")
	d.checkInputs()
	wantText(t, d.RunWithInput("", "rm", "train", "--yes", "--wait").Stderr, "Keeping volume train until 2", "--volume train")
	fetch("deleted")
	equal(t, "the exit code for an unknown job", d.RunWithInput("", "job", "results", "none").Code, 3)
}

// checkInputs checks that a job reads the results of the jobs before it, and no other file of their disks.
func (d *daemon) checkInputs() {
	d.T.Helper()
	r := d.submitJob("links", `cd $BERTH_RESULTS; echo code >/workspace/own; ln /workspace/own hard; ln -s /workspace/own soft; `+
		`umask 077; head -c 30000000 /dev/urandom >big`)
	equal(d.T, "exit code of the job with links", r.Code, 0)
	wantText(d.T, r.Stdout, `berth: warning: symlink "soft" points outside $BERTH_RESULTS`)
	r = d.submitJob("report", `cd $BERTH_INPUTS; cat train/deep/model; wc -c <links/big; ls links; cut -d: -f1 skipped.txt; touch x 2>/dev/null || echo read-only`,
		"--after", "train:any,links")
	equal(d.T, "what the dependent found", r.Stdout,
		`berth: warning: $BERTH_INPUTS is missing "links/soft": symlink target "/workspace/own" is outside the copied directory`+
			"\nweights\n30000000\nbig\n\"links/soft\"\nread-only\n")
	wantText(d.T, d.submitJob("small", "true", "--after", "links", "--storage", "24MiB").Stderr, "again with --storage 1GiB")
}

// TestImageIsImportedAgain checks that a waiting job keeps the image with which it was submitted, that the old image is
// deleted after the job, and that the results can be read without the image.
func TestImageIsImportedAgain(t *testing.T) {
	t.Parallel()
	d := newDaemon(t)
	d.Up()
	d.Prepare()
	importVersion := func(version string) {
		var archive bytes.Buffer
		path := filepath.Join(t.TempDir(), "image.tar")
		err := ociarchive.Write(&archive, ociarchive.Options{Name: "train:1", User: "berth", Files: map[string][]byte{"version": []byte(version)}})
		if err := errors.Join(err, os.WriteFile(path, archive.Bytes(), 0o600)); err != nil {
			t.Fatal(err)
		}
		d.Run("image", "import", path)
	}
	d.Run("workspace", "kill-switch", "on", "default", "--yes")
	for _, version := range []string{"old", "new"} {
		importVersion(version)
		d.Run("run", "-d", version, "--array", "0", "--image", "train:1", "--cpus", "0.5", "--memory", "128MiB", "--storage", "64MiB",
			"--", "umask 077; cp /version $BERTH_RESULTS")
	}
	wantText(t, d.RunWithInput("", "image", "rm", "train:1").Stderr, "is in use by new (owned by root)")
	d.Run("workspace", "kill-switch", "off", "default")
	wantResult := func(job, version string) {
		t.Helper()
		d.Run("wait", job)
		d.Eventually("the old image is deleted", func(context.Context) error {
			if out := d.Run("image", "ls"); strings.Contains(out, "replaced") {
				return errors.New(out)
			}
			return nil
		})
		dir := t.TempDir()
		d.Run("job", "results", job, dir)
		text, _ := os.ReadFile(filepath.Join(dir, "0/version"))
		equal(t, "the image of "+job, string(text), version)
	}
	wantResult("old", "old")
	wantResult("new", "new")
	wantText(t, d.RunWithInput("", "start", "old_0", "--yes").Stderr, "--pull")
	d.Run("start", "old_0", "--pull", "--yes")
	wantResult("old", "new")
}
