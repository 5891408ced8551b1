package results

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sys/unix"

	"berth/model"
	"berth/model/jobmetrics"
	"berth/runtime"
	"berth/test/support/tier"
)

// testVolume is the volume of run "r".
type testVolume struct {
	t          *testing.T
	dir, code  string
	store      *Store
	job        model.Assignment
	startOvers []string
	clock      time.Time // the time of the last write
}

func newVolume(t *testing.T) *testVolume {
	logs := t.TempDir()
	v := &testVolume{t: t, dir: t.TempDir(), code: t.TempDir(), clock: time.Now().Add(-time.Hour)}
	v.job = model.Assignment{Run: "r", Instance: "job", Spec: model.RunSpec{WorkDir: "/workspace"}}
	v.store = New(
		func(run string) string { return filepath.Join(logs, run+".log") },
		func(_, after string) { v.startOvers = append(v.startOvers, after) },
	)
	v.must(os.Mkdir(filepath.Join(v.dir, "results"), 0o700))
	return v
}

func (v *testVolume) must(err error) {
	v.t.Helper()
	if err != nil {
		v.t.Fatal(err)
	}
}

// begin starts an attempt. Earlier writes seem an hour old, and later ones are dated after it.
func (v *testVolume) begin() {
	v.t.Helper()
	v.must(v.store.Begin(v.t.Context(), &v.job, v.dir, v.code))
	if now := time.Now(); now.After(v.clock) {
		v.clock = now.Add(time.Hour)
	}
}

func (v *testVolume) path(name string) string {
	if inCode, ok := strings.CutPrefix(name, "code/"); ok {
		return filepath.Join(v.code, inCode)
	}
	return filepath.Join(v.dir, name)
}

func (v *testVolume) write(name, text string) {
	v.t.Helper()
	v.clock = v.clock.Add(time.Second)
	v.must(os.MkdirAll(filepath.Dir(v.path(name)), 0o700))
	v.must(os.WriteFile(v.path(name), []byte(text), 0o600))
	v.must(os.Chtimes(v.path(name), v.clock, v.clock))
}

func (v *testVolume) summary() jobmetrics.Summary {
	request := jobmetrics.Request{Runs: []string{"r"}, Curve: jobmetrics.Everything}
	found := v.store.Get(v.t.Context(), request, map[string]string{"r": v.dir})
	if len(found) == 0 {
		return jobmetrics.Summary{}
	}
	return found[0]
}

// want checks the metrics other than the step. Each is described by its name, its steps and whether it's private.
func (v *testVolume) want(want ...string) {
	v.t.Helper()
	var got []string
	for _, m := range v.summary().Metrics {
		text := m.Name
		if m.Curve != nil {
			text += fmt.Sprint(m.Curve.Steps)
		}
		if m.IsPrivate {
			text += " private"
		}
		if m.Name != "step" {
			got = append(got, text)
		}
	}

	slices.Sort(got)
	if !slices.Equal(got, want) {
		v.t.Errorf("got %q, want %q", got, want)
	}
}

func csvLog(metric string) string { return "step," + metric + "\n1,2\n2,1\n" }

func TestWhereLogsAreFound(t *testing.T) {
	v := newVolume(t)
	v.job.Spec.WorkDir = "/workspace/project"
	v.job.Spec.ResultsDir = ".out"
	v.begin()

	v.write("data/project/logs/a.csv", csvLog("found"))
	v.write("data/project/.cache/a.csv", csvLog("cached"))
	v.write("data/project/.out/logs/b.csv", csvLog("named"))
	v.write("data/project/.out/metrics.json", `{"live": 1}`)
	v.write("results/c.csv", csvLog("result"))
	want := []string{"found[1 2] private", "live", "named[1 2]", "result[1 2]"}
	v.want(want...)

	// At the end of an attempt, outputs are linked into the results.
	v.must(os.Link(v.path("data/project/logs/a.csv"), v.path("results/a.csv")))
	v.must(os.Link(v.path("data/project/.out/logs/b.csv"), v.path("results/b.csv")))
	v.must(os.Link(v.path("data/project/.out/metrics.json"), v.path("results/metrics.json")))
	v.must(v.store.Save("r", v.dir))
	v.want(want...)
}

func TestCollectedFilesStayPrivate(t *testing.T) {
	v := newVolume(t)
	v.begin()
	v.write("data/metrics.json", `{"score": 1}`)
	v.want("score private")

	v.write("data/.unsearched/a.csv", csvLog("loss"))
	v.must(os.Link(v.path("data/.unsearched/a.csv"), v.path("results/a.csv")))
	v.must(os.Link(v.path("data/metrics.json"), v.path("results/metrics.json")))
	v.want("loss[1 2] private", "score private")

	// The link is all that's left once the next attempt has deleted the original.
	v.begin()
	v.must(os.RemoveAll(v.path("data")))
	v.want("loss[1 2] private", "score private")
}

func TestJobWithoutDataDirectory(t *testing.T) {
	v := newVolume(t)
	v.job.Spec = model.RunSpec{ResultsDir: "out"}
	v.begin()
	v.write("root/upper/app/logs/a.csv", csvLog("loss"))
	v.write("root/upper/app/out/metrics.json", `{"score": 1}`)
	v.write("root/upper/lib/site-packages/a.csv", csvLog("installed"))
	v.want("loss[1 2] private", "score")
}

func TestUploadedFilesGiveNoCurves(t *testing.T) {
	for _, upload := range []string{"data/", "code/"} { // a private copy, and shared code
		v := newVolume(t)
		v.job.Spec.ResultsDir = "out"
		v.write(upload+"old.csv", csvLog("old"))
		v.write(upload+"log.csv", "step,loss\n7,1\n8,1\n")
		v.write(upload+"out/metrics.json", `{"laptop": 1}`)
		v.clock = v.clock.Add(24 * time.Hour)
		v.write(upload+"ahead.csv", csvLog("ahead"))
		v.begin()
		v.want()

		// A setup's files appear after the start, with their original times.
		v.clock = time.Now().Add(-time.Hour)
		v.write("data/setup.csv", csvLog("setup"))
		v.want()

		v.write("data/log.csv", "step,loss\n7,1\n8,1\n1,2\n2,1\n") // appended
		v.want("loss[1 2] private")
	}
}

func TestOldMetricsFileInResultsIsRead(t *testing.T) {
	v := newVolume(t)
	v.begin()
	v.clock = time.Unix(1, 0)
	v.write("results/metrics.json", `{"copied": 1}`)
	v.want("copied")
}

func TestHistoryBelongsToOneJob(t *testing.T) {
	v := newVolume(t)
	v.begin()
	v.write("data/a.csv", csvLog("loss"))
	v.begin()
	v.want("loss[1 2] private")

	v.job.Instance = "another"
	v.begin()
	v.want()
}

// A short attempt can end before anybody reads its metrics.
func TestStartOverIsNoticedAtTheEnd(t *testing.T) {
	v := newVolume(t)
	v.begin()
	v.write("data/a.csv", csvLog("loss"))
	v.begin()
	v.write("data/a.csv", "step,loss\n1,2\n")
	v.must(v.store.Save("r", v.dir))
	if !slices.Equal(v.startOvers, []string{"step 2"}) {
		t.Errorf("got %q", v.startOvers)
	}
}

func TestHostileVolume(t *testing.T) {
	tier.Invariant(t)
	v := newVolume(t)
	v.begin()
	v.write("data/a.csv", csvLog("loss"))
	v.write("code/host.csv", csvLog("host"))
	v.must(os.Symlink(v.path("code/host.csv"), v.path("data/link.csv")))
	v.must(os.Symlink(v.code, v.path("data/directory")))
	v.must(unix.Mkfifo(v.path("data/a.tfevents.1"), 0o600))
	v.want("loss[1 2] private")

	// A volume from another node can have any history.
	for _, history := range []string{
		`{"logged": [{"name": "loss", "curve": {"axis": "step", "steps": [], "values": []}}]}`,
		`{"ends": {"data/a.csv": {"size": -1}}}`,
		`{"work_dir": "data", "results_dir": "../../` + filepath.Base(v.code) + `"}`,
	} {
		v.store.Forget("r")
		v.write(runtime.DiskMetrics, history)
		v.want("loss[1 2] private")
	}
}

// fill creates count empty files, named by format and their number. Links are quicker to create than files.
func (v *testVolume) fill(format string, count int) {
	v.t.Helper()
	v.write("empty", "")
	for i := range count {
		name := v.path(fmt.Sprintf(format, i))
		v.must(os.MkdirAll(filepath.Dir(name), 0o700))
		v.must(os.Link(v.path("empty"), name))
	}
}

func TestDatasetHidesNoLogs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		v := newVolume(t)
		v.begin()
		v.fill("data/outputs/run1/samples/%d/a.png", maxTurnsPerPlace)
		v.write("data/outputs/run1/tb/version_0/a.csv", csvLog("loss"))
		v.want("loss[1 2] private")
		if problem := v.summary().Problem; problem != "" {
			t.Errorf("a job with metrics has the problem %q", problem)
		}

		// Searching so many files is expensive, so it isn't repeated for each request.
		v.write("data/outputs/run1/tb/version_0/a.csv", csvLog("later"))
		v.want("loss[1 2] private")
		time.Sleep(time.Minute)
		v.want("later[1 2] private")

		// A job that replaces its log empties it first.
		v.write("data/outputs/run1/tb/version_0/a.csv", "")
		time.Sleep(time.Minute)
		v.want("later[1 2] private")

		v.store.Forget("r")
		v.wantSearchNotice()
	})
}

// wantSearchNotice checks that the user hears of the skipped files, both before and after the end of the run.
func (v *testVolume) wantSearchNotice() {
	v.t.Helper()
	live := v.summary()
	v.must(v.store.Save("r", v.dir))
	if !v.store.IsSaved("r") {
		v.t.Error("nothing was saved")
	}

	for _, s := range []jobmetrics.Summary{live, v.summary()} {
		if !strings.Contains(s.Problem, "too many files to search") {
			v.t.Errorf("got the problem %q", s.Problem)
		}
	}
}

func TestNewerCSVFilesHideNoLogs(t *testing.T) {
	v := newVolume(t)
	v.begin()
	v.write("data/logs/a.csv", csvLog("loss"))
	v.write("results/b.csv", csvLog("score"))
	for i := range 2500 {
		v.write(fmt.Sprintf("data/predictions/%d.csv", i), "")
	}
	v.want("loss[1 2] private", "score[1 2]")

	v.must(os.Remove(v.path("data/logs/a.csv")))
	v.must(os.Remove(v.path("results/b.csv")))
	v.store.Forget("r")
	v.wantSearchNotice()
}

// Only what's read counts toward the pause between reads.
func TestLargeFilesAreReadLessOften(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		v := newVolume(t)
		v.begin()
		padding := strings.Repeat("\n", 2*bytesPerSecond)
		v.write("data/predictions.csv", "id,label\n"+padding)
		v.write("data/a.csv", csvLog("first"))
		v.want("first[1 2] private")

		v.write("data/a.csv", csvLog("second")+padding)
		v.want("second[1 2] private")

		v.write("data/a.csv", csvLog("third"))
		v.want("second[1 2] private")
		time.Sleep(2 * time.Second)
		v.want("third[1 2] private")
	})
}

func TestLogsOutsideTheDataDirectory(t *testing.T) {
	v := newVolume(t)
	v.begin()
	v.write("root/upper/root/ray_results/trial/progress.csv", csvLog("loss"))
	v.want("loss[1 2] private")
}

// MLflow's copy of a log is in a directory with a random name, which would give each task of a sweep its own metrics.
func TestCopiesOfLogsAreSkipped(t *testing.T) {
	v := newVolume(t)
	v.begin()
	v.write("data/runs/train/results.csv", csvLog("loss"))
	v.write("data/mlruns/1/9665140d/artifacts/results.csv", csvLog("loss"))
	v.want("loss[1 2] private")
}
