package e2e

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"berth/model"
	testdaemon "berth/test/support/daemon"
)

// TestUpload checks that jobs run with the uploaded files of their user: after a wait in the queue, in each
// rank of a gang, at each attempt, and in a chain of jobs that goes on after a failure.
func TestUpload(t *testing.T) {
	t.Parallel()
	d := newDaemon(t)
	d.Up()
	d.Prepare()
	dir := filepath.Join(t.TempDir(), "project")
	for name, content := range map[string]string{
		"train.sh": "pwd; ls -A; cat lib/step; [ $BERTH_RANK = 0 ] || [ -e second ] || { touch second; exit 1; }\n",
		"lib/step": "step\n", ".gitignore": "*.bin\n", "big.bin": "x", ".git/config": "x",
	} {
		path := filepath.Join(dir, name)
		if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o755), os.WriteFile(path, []byte(content), 0o600)); err != nil {
			t.Fatal(err)
		}
	}
	d.CreateInstance("first", "demo", func(r *model.CreateInstanceRequest) { *r.Resources.GPUCount = 8 })
	r := d.RunWithInput("", "run", "-d", "gang", "--gang", "2", "--restart", "on-failure:1", "--upload", dir, "--gpus", "1",
		"--var", "image="+testdaemon.ImageName, "--cpus", "0.5", "--memory", "128MiB", "--storage", "64MiB", "--", "sh train.sh")
	wantText(t, r.Stdout, "is pending")
	wantText(t, r.Stderr, "Uploaded 3 files from "+dir)
	next := func(name, after, line string) string {
		return d.Run("run", "-d", name, "--after", after, "--upload", dir,
			"--image", testdaemon.ImageName, "--cpus", "0.5", "--memory", "128MiB", "--storage", "64MiB", "--", line)
	}
	wantText(t, next("flaky", "gang", "[ -e second ] || { touch second; exit 4; }"), "waiting for gang to succeed")
	next("last", "afterok:flaky", "cat lib/step")
	if err := os.RemoveAll(dir); err != nil {
		t.Fatal(err)
	}
	d.Run("rm", "first", "--yes", "--wait")
	d.Run("wait", "gang")
	wantText(t, d.Run("logs", "gang"), "[0] /workspace/project\n", "[1] second\n")
	equal(t, "the output of the second attempt", d.Run("logs", "gang-1"), "/workspace/project\n.gitignore\nlib\nsecond\ntrain.sh\nstep\n")
	equal(t, "the attempts", testdaemon.RunJSON[model.Instance](d.Daemon, "get", "gang-0").Attempts, 2)

	r = d.RunWithInput("", "wait", "last")
	equal(t, "the exit code of a job that can never start", r.Code, 5)
	wantText(t, r.Stderr, "last depends on flaky, which failed with exit code 4", "run berth start flaky")
	d.Run("start", "flaky")
	equal(t, "the output of the last job of the chain", d.Run("wait", "last", "--logs"), "step\n")
}
