package e2e

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	v1 "github.com/google/go-containerregistry/pkg/v1"

	"berth/model"
	testdaemon "berth/test/support/daemon"
	"berth/test/support/ociarchive"
)

// resultsOf downloads a job's results, and returns the names of their files.
func (d *daemon) resultsOf(job string) string {
	d.T.Helper()
	dir := d.T.TempDir()
	d.Run("job", "results", job, dir)

	var names []string
	err := filepath.WalkDir(dir, func(path string, entry os.DirEntry, err error) error {
		if err == nil && !entry.IsDir() && entry.Name() != ".berth-results" {
			names = append(names, strings.TrimPrefix(path, dir+"/"))
		}
		return err
	})
	if err != nil {
		d.T.Fatal(err)
	}
	return strings.Join(names, " ")
}

// TestOutputsBecomeResults checks which of a job's files become results on a real volume, with its overlays.
func TestOutputsBecomeResults(t *testing.T) {
	t.Parallel()
	d := newDaemon(t)
	d.Up()
	d.Prepare()
	anna := d.newPerson("anna")
	for _, name := range []string{"train.py", "config", "obsolete", "out/uploaded"} {
		anna.write("lab/"+name, "uploaded")
	}
	project := filepath.Join(anna.home, "lab")

	// The results are the same while the job runs, and after berthd has missed its end.
	const train = "echo new >>config; rm obsolete; echo w >out/model; echo key >.env; ln -s $PWD/out/model best; echo written; " +
		"until [ -e /tmp/end ]; do sleep 0.1; done"
	d.submitJob("plain", train, "-d", "--upload", project)
	d.WaitFor("plain", "running")
	d.waitForOutput(d.runOf("plain"), "written")
	equal(t, "results of the running job", d.resultsOf("plain"), "best config out/model")
	d.Run("exec", "plain", "--", "sh", "-c", "(sleep 1; touch /tmp/end) >/dev/null 2>&1 &")
	d.Kill()
	d.Up()
	d.Run("wait", "plain")
	equal(t, "results of the finished job", d.resultsOf("plain"), "best config out/model")

	// The directory is plain, and deleting the first attempt's files frees their space.
	const replace = "test ! -L new && rm -rf new && mkdir tmp && head -c 35000000 /dev/zero >tmp/model && mv tmp new"
	equal(t, "exit code", d.submitJob("named", replace, "--upload", project, "--results", "new").Code, 0)
	d.restart("named")
	equal(t, "results of the named directory", d.resultsOf("named"), "model")

	// A job that takes over the volume doesn't take the earlier results away.
	d.Run("rm", "named", "--yes", "--wait")
	anna.write("lab/config", "edited")
	d.submitJob("heir", "true", "--upload", project, "--volume", "named")
	equal(t, "results after a takeover", d.resultsOf("heir"), "model")

	d.submitJob("full", "mkdir -p a/b; echo w >a/b/model; cat /dev/zero >a/torn", "--upload", project)
	equal(t, "results on a full volume", d.resultsOf("full"), "a/b/model a/torn")

	d.submitJob("bare", "echo w >model")
	equal(t, "results without an upload", d.resultsOf("bare"), "model")

	anna.importImage(ociarchive.Options{
		Name:   "baked:1",
		User:   "0",
		Files:  map[string][]byte{"app/train.py": nil},
		Config: func(c *v1.Config) { c.WorkingDir = "/app" },
	})
	anna.write("other/berth.yaml", smallSizes+"image: baked:1\n")
	const resume = "if [ -e out/first ]; then mv out/first out/second; else mkdir out; echo w >out/first; fi"
	anna.berth("other", "run", "baked", "--trust", "--results", "out", "--", resume)
	equal(t, "results in the image's directory", d.resultsOf("anna/baked"), "first")
	d.restart("anna/baked")
	equal(t, "results after resuming in the image's directory", d.resultsOf("anna/baked"), "second")

	// A restart also keeps the work that's saved anywhere else.
	for _, name := range []string{"/app/last.ckpt", "/output/last.ckpt", "/var/scratch"} {
		job := strings.Split(name, "/")[1]
		script := fmt.Sprintf("[ -e %s ] && exit; mkdir -p /%s; echo w >%[1]s; exit 3", name, job)
		anna.berth("other", "run", "-d", job, "--restart", "on-failure:1", "--trust", "--", script)
		equal(t, "exit code with "+name, d.RunWithInput("", "wait", "anna/"+job).Code, 0)
	}
}

func (d *daemon) runOf(job string) string {
	d.T.Helper()
	return testdaemon.RunJSON[model.Instance](d.Daemon, "get", job).Run
}

// TestTrimSparesOutputs runs a sweep whose tasks save their models where berth doesn't collect them.
func TestTrimSparesOutputs(t *testing.T) {
	t.Parallel()
	d := newDaemon(t)
	d.Up()
	d.Prepare()

	dirs := []string{"/output", "/tmp/.checkpoints", "/workspace/.checkpoints", "/workspace/out"}
	const train = `echo plot >$BERTH_RESULTS/plot.png; mkdir $0; echo w >$0/model.pt; echo $0`
	for i, dir := range dirs {
		sweep := fmt.Sprint("sweep", i)
		d.Run("run", "-d", sweep, "--array", "0-0", "--storage-policy", "delete", "--var", "image="+testdaemon.ImageName,
			"--cpus", "0.5", "--memory", "128MiB", "--storage", "64MiB", "--", "sh", "-c", train, dir)
		d.Run("wait", sweep)
	}

	for i, dir := range dirs {
		task := fmt.Sprint("sweep", i, "_0")
		d.Eventually("the node has handled the trim of "+task, func(ctx context.Context) error {
			volume, err := d.Client.Volumes.Get(ctx, d.runOf(task))
			if err == nil && volume.IdleMiB == 0 {
				return errors.New("the volume is still in use")
			}
			return err
		})

		wantText(t, d.Run("get", task), strings.TrimPrefix(dir, "/workspace/")+"/ (2 B)")
		wantText(t, d.Run("ls", task+":"+dir), "model.pt")
	}
}
