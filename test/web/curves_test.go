package web

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"berth/test/support/browser"
	"berth/test/support/daemon"
)

// TestCurvesAcrossRestarts runs a sweep whose tasks replay the event files of a real Lightning project. After a failure,
// task 0 resumes from its checkpoint, and task 1 starts over.
func TestCurvesAcrossRestarts(t *testing.T) {
	t.Parallel()
	d := daemon.New(t)
	d.Up()
	d.Prepare()

	dir := filepath.Join(t.TempDir(), "project")
	if err := os.CopyFS(dir, os.DirFS("../../runtime/metricsfile/testdata/lightning")); err != nil {
		t.Fatal(err)
	}
	const script = `if [ ! -e lightning_logs ]; then cp -r 1/lightning_logs .; exit 1; fi
cp -r $1/lightning_logs .
exec sleep 100000`
	d.Run("run", "-d", "grid", "--sweep", "next=2,3", "--restart", "on-failure:1", "--upload", dir,
		"--image", daemon.ImageName, "--cpus", "0.25", "--memory", "128MiB", "--storage", "64MiB", "--stop-grace", "1s",
		"--", "sh", "-c", script, "sh", "{next}")

	p := newPage(t, d)
	p.signIn(d.Client, "jobs/grid")
	p.do("the sweep", browser.SeeText("Best so far: val loss"), browser.SeeText("Rings mark restarts"),
		browser.SeeText("Task 1: training started over after step 7"), browser.SeeText("Resume after a restart"))
	p.do("the task that resumed", browser.Open(p.address("jobs/grid_0")), browser.SeeText("at step 15"),
		browser.WaitFor(`document.querySelectorAll(".metric-curves .restart").length === 2`))
	p.do("the task that started over", browser.Open(p.address("jobs/grid_1")),
		browser.SeeText("Training started over after step 7"))

	for _, command := range []string{"get grid_1", "job metrics grid", "ps -a --array grid"} {
		text, err := d.Berth(strings.Fields(command)...)
		if err != nil || !strings.Contains(text, "training started over after step 7") ||
			!strings.Contains(text, "#resume-after-a-restart") {
			t.Errorf("berth %s: %v\n%s", command, err, text)
		}
	}
}
