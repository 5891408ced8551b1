package outputs

import (
	"context"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"berth/test/support/need"
	"berth/test/support/tier"
)

// testVolume is a directory with the layout of a volume. Names are relative to it.
type testVolume struct {
	t   *testing.T
	dir string
}

func newVolume(t *testing.T) testVolume {
	v := testVolume{t, t.TempDir()}
	v.must(os.Mkdir(v.path("results"), 0o755))
	return v
}

func expect[T comparable](t *testing.T, what string, got, want T) {
	t.Helper()
	if got != want {
		t.Errorf("%s: got %+v, want %+v", what, got, want)
	}
}

func (v testVolume) must(err error) {
	v.t.Helper()
	if err != nil {
		v.t.Fatal(err)
	}
}

func (v testVolume) path(name string) string { return filepath.Join(v.dir, name) }

// write creates files of one byte.
func (v testVolume) write(names ...string) {
	v.t.Helper()
	for _, name := range names {
		v.must(os.MkdirAll(filepath.Dir(v.path(name)), 0o755))
		v.must(os.WriteFile(v.path(name), []byte("x"), 0o644))
	}
}

func (v testVolume) writeSparse(name string, size int64) {
	v.t.Helper()
	v.write(name)
	v.must(os.Truncate(v.path(name), size))
}

func (v testVolume) symlink(name, target string) {
	v.t.Helper()
	v.must(os.MkdirAll(filepath.Dir(v.path(name)), 0o755))
	v.must(os.Symlink(target, v.path(name)))
}

// begin starts an attempt in /workspace/p, which is data/p on the volume.
func (v testVolume) begin(resultsDir string) {
	v.t.Helper()
	v.beginIn("/workspace/p", resultsDir)
}

func (v testVolume) beginIn(workDir, resultsDir string) {
	v.t.Helper()
	v.must(Unlink(v.t.Context(), v.dir, "" /* image */))
	v.must(Begin(v.dir, Job{Image: "old", DataDir: "/workspace", WorkDir: workDir, ResultsDir: resultsDir}))
}

func (v testVolume) link() Outcome {
	v.t.Helper()
	outcome, err := Link(v.t.Context(), v.dir)
	v.must(err)
	if outcome == nil {
		return Outcome{}
	}
	return *outcome
}

// wantResults checks the files in the results. A symlink is NAME@TARGET.
func (v testVolume) wantResults(want string) {
	v.t.Helper()
	var names []string
	v.must(fs.WalkDir(os.DirFS(v.path("results")), ".", func(name string, entry fs.DirEntry, err error) error {
		if target, err := os.Readlink(v.path("results/" + name)); err == nil {
			name += "@" + target
		}
		if err == nil && !entry.IsDir() {
			names = append(names, name)
		}
		return err
	}))
	expect(v.t, "results", strings.Join(names, " "), want)
}

func (v testVolume) wantDeclared(want string) {
	v.t.Helper()
	expect(v.t, "declared results", fmt.Sprint(Declared(v.dir)), want)
}

func (v testVolume) linkCount(name string) int {
	v.t.Helper()
	info, err := os.Lstat(v.path(name))
	v.must(err)
	return int(info.Sys().(*syscall.Stat_t).Nlink)
}

func TestNewAndChangedFilesBecomeResults(t *testing.T) {
	v := newVolume(t)
	v.write("data/p/train.py", "data/p/config.yaml", "data/p/out/uploaded")
	v.begin("")
	v.write("data/p/config.yaml", "data/p/out/model.pt", "data/p/.env", "data/p/env/pyvenv.cfg", "data/p/copied")
	v.write("results/metrics.json")
	v.must(os.Chtimes(v.path("data/p/copied"), time.Unix(1, 0), time.Unix(1, 0))) // as cp -p does
	v.must(syscall.Mkfifo(v.path("data/p/pipe"), 0o600))

	expect(t, "outcome", v.link(), Outcome{HasCollected: true})
	v.wantResults("config.yaml copied metrics.json out/model.pt")
	v.wantDeclared("[metrics.json] true")
	expect(t, "links to the model", v.linkCount("data/p/out/model.pt"), 2)
}

func TestOnlySymlinksInsideAreCollected(t *testing.T) {
	v := newVolume(t)
	v.begin("")
	v.write("data/p/out/9.pt")
	v.symlink("data/p/out/last", "9.pt")
	v.symlink("data/p/best", "/workspace/p/out/9.pt")
	v.symlink("data/p/out/debug.log", "/root/.cache/wandb/debug.log")
	v.symlink("data/p/up", "../../upload.tar.gz")

	expect(t, "outcome", v.link(), Outcome{HasCollected: true})
	v.wantResults("best@out/9.pt out/9.pt out/last@9.pt")

	v.begin("")
	v.wantResults("")
}

func TestOwnResultsTurnCollectingOff(t *testing.T) {
	v := newVolume(t)
	v.begin("")
	v.write("results/model.pt", "data/p/scratch/a")

	expect(t, "outcome", v.link(), Outcome{LeftOut: "scratch/ (1 B)"})
	v.wantResults("model.pt")
	v.wantDeclared("[] false")
}

func TestOwnMetricsAreNeverReplaced(t *testing.T) {
	v := newVolume(t)
	v.begin("")
	v.write("results/metrics.json", "data/p/metrics.json")

	expect(t, "left out", v.link().LeftOut, "metrics.json (1 B)")
	expect(t, "links", v.linkCount("results/metrics.json"), 1)
}

func TestSizeDoesNotLimitResults(t *testing.T) {
	v := newVolume(t)
	v.begin("")
	v.write("data/p/z.log")
	v.writeSparse("data/p/checkpoints/1.pt", 100*gib)

	running, err := Measure(t.Context(), v.dir)
	v.must(err)
	expect(t, "size while it runs", running, Size{Collected: 100*gib + 1})

	expect(t, "outcome", v.link(), Outcome{HasCollected: true})
	v.wantResults("checkpoints/1.pt z.log")
	finished, err := Measure(t.Context(), v.dir)
	v.must(err)
	expect(t, "size at the end", finished, running)

	// A later attempt's outcome replaces this one, even if it has nothing to say.
	v.begin("")
	v.must(os.RemoveAll(v.path("data/p")))
	cleared, err := Link(t.Context(), v.dir)
	v.must(err)
	expect(t, "cleared", cleared != nil && *cleared == Outcome{}, true)
}

// fill gives a directory many files. Links are the quickest to make.
func (v testVolume) fill(dir string, count int) {
	v.t.Helper()
	v.write(dir + "/0")
	for i := 1; i < count; i++ {
		v.must(os.Link(v.path(dir+"/0"), v.path(fmt.Sprint(dir, "/", i))))
	}
}

func TestCountDoesNotLimitResults(t *testing.T) {
	const files = 10_001
	v := newVolume(t)
	v.begin("")
	v.fill("data/p/images", files)
	preview, err := ReadPreview(v.dir)
	v.must(err)
	expect(t, "files while it runs", len(preview.Files), files)

	expect(t, "outcome", v.link(), Outcome{HasCollected: true})
	expect(t, "links", v.linkCount("data/p/images/0"), 2*files)
}

func TestUnsearchableDirectoryIsTakenInPart(t *testing.T) {
	v := newVolume(t)
	v.begin("")
	v.write("data/p/out/run/model.pt", "data/p/out/run/tb/events", "data/p/out/log")
	v.write("data/p/out/run/deep" + strings.Repeat("/d", maxDepth))
	v.symlink("data/p/out/run/log", "../log")

	preview, err := ReadPreview(v.dir)
	v.must(err)
	expect(t, "files while it runs", len(preview.Files), 4)
	expect(t, "missing while it runs", preview.Missing, "out/run/deep/")

	outcome := v.link()
	v.wantResults("out/log out/run/log@../log out/run/model.pt out/run/tb/events")
	expect(t, "left out", outcome.LeftOut, "out/run/deep/")
	expect(t, "incomplete", outcome.Incomplete && !outcome.HasAllChosen, true)
}

func TestChosenResultsAreCompleteUnlessTheyLackAModel(t *testing.T) {
	for name, want := range map[string]bool{"notes.txt": true, "model.pt": false} {
		v := newVolume(t)
		v.begin("out")
		v.write("data/p/out/plot.png", rootLayer+"/output/"+name)

		outcome := v.link()
		expect(t, "complete without "+name, !outcome.Incomplete || outcome.HasAllChosen, want)
	}
}

func TestUnsearchableEntryHidesNoOthers(t *testing.T) {
	v := newVolume(t)
	v.begin("")
	v.write("data/p/a"+strings.Repeat("/d", maxDepth), "data/p/model.pt")

	outcome := v.link()
	expect(t, "left out", outcome.LeftOut, "a/")
	expect(t, "incomplete", outcome.Incomplete, true)
	v.wantResults("model.pt")
}

func TestFilesOutsideTheWorkingDirectoryAreNamed(t *testing.T) {
	v := newVolume(t)
	v.write("data/from-setup")
	v.begin("")
	v.write("data/out/model.pt", "data/.cache/x", "data/p/log")

	outcome := v.link()
	expect(t, "left out", outcome.LeftOut, "/workspace/out/ (1 B)")
	expect(t, "incomplete", outcome.Incomplete, true)
}

func TestNamedDirectoryIsTakenWhole(t *testing.T) {
	v := newVolume(t)
	v.begin("runs/out")
	v.writeSparse("data/p/runs/out/model.pt", 3*gib)
	v.write("data/p/runs/out/.hidden", "data/p/runs/scratch", "results/own")
	v.symlink("data/p/runs/out/best", "/workspace/p/runs/out/model.pt")

	expect(t, "outcome", v.link(), Outcome{LeftOut: "runs/scratch (1 B)"})
	v.wantResults(".hidden best@model.pt model.pt own")
	v.wantDeclared("[] false")

	v.begin("runs/out")
	v.wantResults("own")
}

func TestNamedSymlinkIsResolvedAsInTheContainer(t *testing.T) {
	for _, target := range []string{"../real", "/workspace/real"} {
		v := newVolume(t)
		v.begin("out")
		v.write("data/real/model.pt")
		v.symlink("data/p/out", target)

		expect(t, "outcome", v.link(), Outcome{})
		v.wantResults("model.pt")
	}
}

// The directory may be misspelled or on a share. Its symlink may also point at berth's own files on the volume.
func TestNamedDirectoryWithoutFiles(t *testing.T) {
	for _, target := range []string{"missing", "/shares/data", "../../inputs", "out", "empty"} {
		v := newVolume(t)
		v.begin("out")
		v.write("inputs/x", "data/p/output/model.pt")
		v.must(os.Mkdir(v.path("data/p/empty"), 0o755))
		v.symlink("data/p/out", target)

		outcome := v.link()
		expect(t, target+" has a warning", strings.Contains(outcome.Warning, `"out" has no files`), true)
		expect(t, "links to the model", v.linkCount("data/p/output/model.pt"), 2)
		expect(t, "links to the input", v.linkCount("inputs/x"), 1)
		v.wantDeclared("[] true")
	}
}

func TestSymlinkInTheResultsIsNeverFollowed(t *testing.T) {
	v := newVolume(t)
	v.begin("out")
	v.write("data/p/out/sub/planted", "data/p/out/model.pt")
	v.symlink("results/sub", "..")

	expect(t, "incomplete", v.link().Incomplete, true)
	expect(t, "links", v.linkCount("data/p/out/sub/planted"), 1)
	v.wantResults("model.pt sub@..")
}

func TestNextAttemptCanFreeSpace(t *testing.T) {
	v := newVolume(t)
	v.begin("")
	v.write("data/p/out/1.pt", "data/p/log", "data/p/gone/only-copy")
	v.link()
	v.must(os.RemoveAll(v.path("data/p/gone")))

	v.begin("")
	expect(t, "links", v.linkCount("data/p/out/1.pt"), 1)
	v.wantResults("gone/only-copy")

	// The first attempt's files are still outputs, and what stayed is still private.
	v.must(os.Remove(v.path("data/p/out/1.pt")))
	v.write("data/p/out/2.pt")
	v.link()
	v.wantResults("gone/only-copy log out/2.pt")

	v.begin("")
	v.write("results/log")
	v.link()
	v.wantDeclared("[log] true")
}

func TestLinksComeBackIfTheAttemptNeverStarts(t *testing.T) {
	v := newVolume(t)
	v.begin("")
	v.write("data/p/model.pt")
	v.link()

	v.must(Unlink(t.Context(), v.dir, "" /* image */))
	v.link()
	v.wantResults("model.pt")
}

func TestResetForgetsEarlierFiles(t *testing.T) {
	v := newVolume(t)
	v.begin("")
	v.write("data/p/old")
	v.must(Reset(v.dir))
	v.link()
	v.wantResults("")

	v.begin("")
	v.write("data/p/new")
	v.link()
	v.wantResults("new")
}

// Without an upload, a job starts in its image's WORKDIR. Each attempt gets a new root layer.
func TestWorkingDirectoryInTheImage(t *testing.T) {
	v := newVolume(t)
	v.beginIn("/app", "out")
	v.write("root/upper/app/out/first", "root/upper/app/out/model.pt", "root/upper/tmp/x")
	expect(t, "outcome", v.link(), Outcome{})

	v.beginIn("/app", "out")
	v.must(os.RemoveAll(v.path("root")))
	v.write("root/upper/app/out/model.pt")
	v.link()
	v.wantResults("first model.pt")
	expect(t, "links to the new model", v.linkCount("root/upper/app/out/model.pt"), 2)

	v = newVolume(t)
	v.beginIn("/app", "")
	v.write("data/model.pt")
	v.link()
	v.wantResults("model.pt")
}

func TestInterruptedLinkContinues(t *testing.T) {
	v := newVolume(t)
	v.begin("")
	v.write("data/p/a", "data/p/b")
	canceled, cancel := context.WithCancel(t.Context())
	cancel()

	outcome, err := Link(canceled, v.dir)
	expect(t, "failed", err != nil && outcome.Incomplete, true)

	// Pretend that one link was made before a crash. It must not look like the job's own result.
	v.must(os.Link(v.path("data/p/a"), v.path("results/a")))
	v.wantDeclared("[] true")
	expect(t, "outcome", v.link(), Outcome{HasCollected: true})
	v.wantResults("a b")
	expect(t, "pending", IsPending(v.dir), false)
}

func TestDamagedRecordKeepsEverythingPrivate(t *testing.T) {
	v := newVolume(t)
	v.write("results/model.pt", recordFile)
	v.wantDeclared("[] true")
}

func TestOutputsOnAFullVolume(t *testing.T) {
	tier.Gate(t)
	need.Root(t)
	v := testVolume{t, t.TempDir()}
	v.must(syscall.Mount("tmpfs", v.dir, "tmpfs", 0, "size=2m"))
	t.Cleanup(func() { v.must(syscall.Unmount(v.dir, 0)) })
	v.must(os.Mkdir(v.path("results"), 0o755))

	v.begin("")
	v.write("data/p/out/model.pt")
	if os.WriteFile(v.path("data/p/out/torn.pt"), make([]byte, 2<<20), 0o644) == nil {
		t.Fatal("the volume isn't full")
	}

	expect(t, "outcome", v.link(), Outcome{HasCollected: true})
	v.wantResults("out/model.pt out/torn.pt")
}

func TestLinkGivesUpOnEndlessResults(t *testing.T) {
	v := newVolume(t)
	v.begin("out")
	v.write("data/p/out/model.pt")

	outcome, err := linkWithin(t.Context(), v.dir, 0)
	v.must(err)
	if !outcome.Incomplete || IsPending(v.dir) {
		t.Errorf("outcome = %+v, pending = %t; want an incomplete outcome that's final", outcome, IsPending(v.dir))
	}
}

// With another image, the next attempt gets a new root layer even if it asks for the old one.
func TestResultsInTheRootLayerOutliveTheirImage(t *testing.T) {
	v := newVolume(t)
	v.beginIn("/app", "")
	v.write("root/upper/app/model.pt")
	v.link()

	v.must(Unlink(t.Context(), v.dir, "new"))
	v.wantResults("model.pt")
	v.must(Unlink(t.Context(), v.dir, "old"))
	v.wantResults("")
}
