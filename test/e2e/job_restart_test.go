package e2e

import (
	"testing"

	"berth/model"
	testdaemon "berth/test/support/daemon"
)

// TestRestartedJobKeepsItsChanges runs jobs that fail until they find what an earlier attempt has saved, in places and
// under names that don't look like checkpoints.
func TestRestartedJobKeepsItsChanges(t *testing.T) {
	t.Parallel()
	d := newDaemon(t)
	d.Up()
	d.Prepare()

	submit := func(name, script string, flags ...string) {
		args := []string{"run", "-d", name, "--var", "image=" + testdaemon.ImageName,
			"--cpus", "0.5", "--memory", "128MiB", "--storage", "64MiB"}
		args = append(args, flags...)
		d.Run(append(args, "--", "sh", "-c", script)...)
	}
	const resume = `cat ~/.progress /tmp/progress && exit; echo home >~/.progress; echo tmp >/tmp/progress; exit 1`
	const resumeOutput = `cat /output/table.csv && exit; mkdir -p /output; echo rows >/output/table.csv; exit 1`

	submit("policy", resumeOutput, "--restart", "on-failure:1")
	submit("manual", resume)
	submit("sweep", resume, "--array", "0-0")
	submit("silent", "echo hello")

	d.Run("wait", "policy")
	for _, job := range []string{"manual", "sweep"} {
		d.RunFailing("wait", job)
		d.Run("start", job)
		d.Run("wait", job)
	}

	// Only the job that made no files expires.
	d.Run("wait", "silent")
	for name, expires := range map[string]bool{"policy": false, "manual": false, "sweep": false, "silent": true} {
		job := testdaemon.RunJSON[model.Instance](d.Daemon, "get", name)
		if job.ExpiresAt.IsZero() == expires {
			t.Errorf("job %s expires at %s", name, job.ExpiresAt)
		}
	}
}
