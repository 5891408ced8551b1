package e2e

import (
	"strings"
	"testing"

	"berth/model"
	testdaemon "berth/test/support/daemon"
	"berth/test/support/ociarchive"
	"berth/test/support/tier"
)

// submitJob runs a shell command as a job of the built-in template and waits for the end of the
// job.
func (d *daemon) submitJob(name, line string, more ...string) testdaemon.Result {
	d.T.Helper()
	args := append([]string{"run", name, "--image", testdaemon.ImageName, "--cpus", "0.5", "--memory", "128MiB",
		"--storage", "64MiB"}, more...)
	return d.RunWithInput("", append(args, "--", line)...)
}

// TestJob checks that berth returns the output and the exit code of a job's command, also after
// retries.
func TestJob(t *testing.T) {
	tier.MainPath(t)
	tier.Invariant(t)
	t.Parallel()
	d := newDaemon(t)
	d.Up()
	d.Prepare()

	r := d.submitJob("good", "echo kept >$BERTH_RESULTS/out && cat $BERTH_RESULTS/out", "--gpus", "1")
	equal(t, "exit code of a job that succeeds", r.Code, 0)
	equal(t, "its output", r.Stdout, "kept\n")
	wantText(t, r.Stderr, "good succeeded: exit code 0")

	r = d.submitJob("bad", "echo attempt; exit 7", "--restart", "on-failure:1")
	equal(t, "exit code of a job that fails", r.Code, 7)
	equal(t, "output of its attempts", r.Stdout, "attempt\nattempt\n")
	wantText(t, r.Stderr, "restart 1 of 1", "bad failed: exit code 7")
	equal(t, "its attempts", testdaemon.RunJSON[model.Instance](d.Daemon, "get", "bad").Attempts, 2)

	d.checkLogs()
	d.checkContainerLimits()

	r = d.submitJob("many", "true", "--gpus", "100")
	equal(t, "exit code of a job that is refused", r.Code, 2)
	r = d.submitJob("most", "true", "--gpus", "64")
	equal(t, "exit code of a job that can't run here", r.Code, 5)
	wantText(t, r.Stderr, "no node has 64 GPUs")

	var saved strings.Builder
	if err := ociarchive.WriteDocker(&saved, ociarchive.Options{Name: "saved:1", Files: map[string][]byte{"opt/note": []byte("from docker save")}}); err != nil {
		t.Fatal(err)
	}
	wantText(t, d.RunWithInput(saved.String(), "image", "import", "-").Stdout, "saved:1 imported")
	r = d.submitJob("other", "cat /opt/note", "--image", "saved:1")
	equal(t, "output of a job with another image", r.Stdout, "from docker save")

	if left := d.RunWithInput("", "wait", "good"); left.Code != 0 || strings.Contains(left.Stderr, "is running") {
		t.Errorf("a second wait: %+v", left)
	}
	d.Run("rm", "good", "bad", "shared", "forks", "other", "silent", "--yes", "--wait")
	equal(t, "jobs left", d.Run("ps", "-a", "--kind", "job", "-o", "name"), "")
	d.allFree()
}

// TestJobOfAMaxDuration checks that a job is stopped after its maximum duration and isn't
// retried.
func TestJobOfAMaxDuration(t *testing.T) {
	t.Parallel()
	d := newDaemon(t)
	d.Up()
	d.Prepare()
	r := d.submitJob("long", "echo begun; sleep 300", "--max-duration", "3s", "--restart", "on-failure:3")
	if r.Code == 0 {
		t.Error("the job that exceeded its maximum duration has succeeded")
	}
	equal(t, "its output", r.Stdout, "begun\n")
	wantText(t, r.Stderr, "long failed", "max duration (3s)")
	equal(t, "its attempts", testdaemon.RunJSON[model.Instance](d.Daemon, "get", "long").Attempts, 1)
}

// TestChangeOfARunningInstance checks that new resources apply only after a restart, and that the restart keeps the files.
func TestChangeOfARunningInstance(t *testing.T) {
	t.Parallel()
	d := newDaemon(t)
	d.Up()
	d.Prepare()
	d.createByCommand("nb", "shell", "--gpus", "1")
	const limit = "cat /sys/fs/cgroup/memory.max 2>/dev/null || cat /sys/fs/cgroup/memory/memory.limit_in_bytes"
	d.Execute("nb", "echo kept >/note")
	wantText(t, d.Run("set", "nb", "--gpus", "2", "--memory", "256MiB", "--idle-timeout", "2h"), "now: idle-timeout 2h", "gpus 1 → 2, memory 128MiB → 256MiB")
	equal(t, "the memory before the restart", d.Execute("nb", limit), "134217728")
	d.Run("restart", "nb", "--wait")
	equal(t, "the memory after the restart", d.Execute("nb", limit), "268435456")
	equal(t, "the file", d.Execute("nb", "cat /note"), "kept")
	run := testdaemon.RunJSON[model.Run](d.Daemon, "get", d.WaitFor("nb", "running").Run)
	equal(t, "the number of GPUs", len(run.Devices), 2)
}
