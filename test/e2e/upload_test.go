package e2e

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"berth/model"
	testdaemon "berth/test/support/daemon"
	"berth/test/support/tier"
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

// TestEditLoop syncs to a running and a stopped container, and follows a link to a result.
func TestEditLoop(t *testing.T) {
	tier.Full(t, "clients")
	t.Parallel()
	d := newDaemon(t)
	d.Up()
	d.Prepare()
	anna := d.newPerson("anna")
	berth := func(code int, args ...string) string {
		t.Helper()
		r := anna.berth("train", args...)
		if r.Code != code {
			t.Fatalf("berth %q: %+v", args, r)
		}
		return r.Stdout + r.Stderr
	}
	inside := func(line string) string { return berth(0, "exec", "train", "--", "sh", "-c", line) }
	anna.write("train/berth.yaml", cloned)
	anna.write("train/a", "1")
	anna.write("train/b", "1")
	berth(0, "up", "--trust")
	inside("printf 9 >b; printf alive >/dev/shm/kernel")
	anna.write("train/a", "2")
	anna.write("train/b", "2")
	wantText(t, berth(0, "up"), "Synced 1 file to train: a\n", "and in train: b\n")
	equal(t, "the files", inside("cat a b /dev/shm/kernel; rm -r ../.berth-sync"), "29alive")
	wantText(t, berth(5, "sync"), "and in train: b\n")
	berth(0, "stop", "train", "--wait")
	berth(0, "sync", "--force")
	anna.write("train/a", "3")
	berth(0, "up")
	equal(t, "the files after a stop", inside("cat a b"), "32")
	inside("exec 3>>a; setsid sleep 600 </dev/null >/dev/null 2>&1 &")
	anna.write("train/a", "4")
	wantText(t, berth(5, "sync"), "and in train: a\n")

	berth(0, "run", "fit", "--trust", "--", "cd $BERTH_RESULTS; echo weights >9.pt; ln -s $BERTH_RESULTS/9.pt best.pt")
	berth(0, "job", "results", "fit")
	if _, err := os.Stat(filepath.Join(anna.home, "train/fit-results/best.pt")); err != nil {
		t.Error(err)
	}
	wantText(t, berth(0, "run", "next", "--trust", "--after", "fit", "--", "test ! -e fit-results && cat $BERTH_INPUTS/fit/best.pt"),
		"weights", "Skipping downloaded results")
}

// A service that crashes while it loads has never been ready, but its files are on its volume.
func TestUpSyncsAfterFailedFirstStart(t *testing.T) {
	tier.Gate(t)
	t.Parallel()
	d := newDaemon(t)
	d.Up()
	d.Prepare()
	anna := d.newPerson("anna")
	anna.write("train/berth.yaml", cloned)

	anna.write("train/serve.sh", "echo version 1; exit 1")
	first := anna.berth("train", "up", "--trust", "--serve", "8000", "--", "sh", "serve.sh")
	wantText(t, first.Stderr, "version 1")

	anna.write("train/serve.sh", "echo version 2; exit 1")
	second := anna.berth("train", "up")
	wantText(t, second.Stderr, "Synced 1 file to train: serve.sh", "version 2")
}

// TestSharedCode follows a sweep's code through edits, a berthd restart, and the jobs and copies that come after it.
func TestSharedCode(t *testing.T) {
	tier.Full(t, "clients")
	t.Parallel()
	d := newDaemon(t)
	d.Up()
	d.Prepare()
	dir := t.TempDir()
	submit := func(name, version, script string, flags ...string) {
		if err := os.WriteFile(filepath.Join(dir, "version"), []byte(version), 0o600); err != nil {
			t.Fatal(err)
		}
		d.Run(slices.Concat([]string{"run", "-d", name, "--upload", dir, "--image", testdaemon.ImageName,
			"--cpus", "0.5", "--memory", "128MiB", "--storage", "64MiB"}, flags, []string{"--", script})...)
	}
	submit("sweep", "v1", "printf +{index} >>version; cp version $BERTH_RESULTS", "--array", "0-2")
	d.Run("wait", "sweep")
	used, _ := filepath.Glob(filepath.Join(d.Data(), "code/*/users")) // a spare has never had any
	equal(t, "the unpacked copies that the tasks used", len(used), 1)

	submit("long", "v2", "sleep 1000")
	d.WaitFor("long", "running")
	const describe = "cat version; stat -c %Y version"
	before := d.Execute("long", describe)
	d.Kill()
	d.Up()
	submit("next", "v3", "cat version $(find $BERTH_INPUTS -name version | sort); echo", "--after", "sweep")
	equal(t, "the next job's code and inputs", d.Run("wait", "next", "--logs"), "v3v1+0v1+1v1+2\n")
	equal(t, "the running job's code", d.Execute("long", describe), before)

	d.Run("stop", "long", "--wait")
	copied := filepath.Join(t.TempDir(), "version")
	d.Run("cp", "long:version", copied)
	content, _ := os.ReadFile(copied)
	equal(t, "the stopped job's code", string(content), "v2")
	d.StartInstance("long")
	equal(t, "the restarted job's code", d.Execute("long", describe), before)
}
