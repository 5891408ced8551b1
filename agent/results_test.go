package agent

import (
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"berth/agent/gc"
	"berth/agent/retry"
	"berth/model"
	"berth/runtime"
	"berth/runtime/jobmetrics"
)

// waitFinished returns when run-1 has ended and left output, results on a volume,
// and a file of its user.
func (h *host) waitFinished(t *testing.T) {
	t.Helper()
	d := h.startPrepared(t, nil)
	h.write(t, h.volumeDir(t, "volume-1"), "results/run-1/deep/model", "results/other/model", "data/file")
	h.write(t, filepath.Join(h.dir, "logs"), "run-1.log", "run-1.log.1", "run-10.log", "run-1.logs")
	h.cluster.stop("run-1", "user_stop")
	advance(time.Minute)
	d.stop(t)
}

func (h *host) write(t *testing.T, dir string, names ...string) {
	t.Helper()
	for _, name := range names {
		path := filepath.Join(dir, name)
		if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, []byte(name), 0o644); err != nil {
			t.Fatal(err)
		}
	}
}

// files returns the files of the volume and the logs.
func (h *host) files(t *testing.T) (volume, logs []string) {
	t.Helper()
	dir, err := h.volumes.Mount(t.Context(), runtime.VolumeSpec{ID: "volume-1", SizeMiB: 64})
	if err != nil {
		t.Fatal(err)
	}
	volume = filesIn(t, dir)
	return volume, filesIn(t, filepath.Join(h.dir, "logs"))
}

func filesIn(t *testing.T, dir string) (names []string) {
	t.Helper()
	err := filepath.WalkDir(dir, func(path string, entry os.DirEntry, err error) error {
		if err == nil && entry.Type().IsRegular() {
			name, _ := filepath.Rel(dir, path)
			names = append(names, name)
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return names
}

// expire orders the deletion of results.
func (c *fakeCluster) expire(claims ...model.RunResults) {
	c.applyEntry(func() { c.expiries, c.purgeIndex = append(c.expiries, claims...), c.at.Index })
}

func (c *fakeCluster) expiredResults() []string {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.Clone(c.expired)
}

var (
	resultsOfRun1 = model.RunResults{Run: "run-1", Volume: "volume-1"}
	volumeWithout = []string{"data/file", "results/other/model"}
	logsWithout   = []string{"run-1.logs", "run-10.log"}
)

// checkOnlyResultsDeleted checks that all results and nothing else were deleted.
func (h *host) checkOnlyResultsDeleted(t *testing.T) {
	t.Helper()
	volume, logs := h.files(t)
	if diff := cmp.Diff([][]string{volumeWithout, logsWithout}, [][]string{volume, logs}); diff != "" {
		t.Error(diff)
	}
	if diff := cmp.Diff([]string{"run-1"}, h.cluster.expiredResults()); diff != "" {
		t.Error("reported: " + diff)
	}
}

func TestResultsAreDeletedAsOrdered(t *testing.T) {
	for _, test := range []struct {
		name  string
		order func(h *host)
	}{
		{"at once", func(*host) {}},
		{"the volume can't be mounted at first", func(h *host) { h.volumes.FailNext("Mount", runtime.ErrUnavailable) }},
		{"the volumes can't be listed at first", func(h *host) { repeat(3, func() { h.volumes.FailNext("List", runtime.ErrUnavailable) }) }},
	} {
		t.Run(test.name, func(t *testing.T) {
			inSynctest(t, func(t *testing.T, h *host) {
				h.waitFinished(t)
				d := h.startDaemon("")
				waitIdle()
				test.order(h)
				h.cluster.expire(resultsOfRun1)
				advance(3 * gc.Interval)
				if left := h.leftovers(); len(left) > 0 {
					t.Errorf("left: %v", left)
				}
				h.checkOnlyResultsDeleted(t)
				d.stop(t)
				h.cluster.check(t)
			})
		})
	}
}

// After a crash during or right after the deletion, the next daemon completes and
// reports it.
func TestACrashWhileResultsAreDeleted(t *testing.T) {
	for _, point := range []string{gc.CrashDuringResults, gc.CrashAfterResults} {
		t.Run(point, func(t *testing.T) {
			inSynctest(t, func(t *testing.T, h *host) {
				h.waitFinished(t)
				first := h.startDaemon(point)
				waitIdle()
				h.cluster.expire(resultsOfRun1)
				waitIdle()
				<-first.done
				d := h.startDaemon("")
				advance(gc.Interval)
				h.checkOnlyResultsDeleted(t)
				d.stop(t)
				h.cluster.check(t)
			})
		})
	}
}

// The volume stays mounted if another run of the instance uses it.
func TestResultsOfAnEarlierRunAreDeletedBesideALiveOne(t *testing.T) {
	inSynctest(t, func(t *testing.T, h *host) {
		c := h.cluster
		h.waitFinished(t)
		d := h.startDaemon("")
		waitIdle()
		h.networks.Serve("run-2", 8888, answerStatus(200))
		c.place("run-2", all(withEverything, func(a *model.Assignment) { a.Volume.OnDisk = true }), uuid(1))
		advance(time.Second)
		c.expire(resultsOfRun1)
		advance(gc.Interval)
		c.checkPhase(t, "run-2", model.PhaseRunning, "running")
		if diff := cmp.Diff([]string{"network run-2", "volume volume-1"}, h.leftovers()); diff != "" {
			t.Error(diff)
		}
		volume := filesIn(t, h.volumeDir(t, "volume-1"))
		if diff := cmp.Diff(volumeWithout, volume); diff != "" || len(c.expiredResults()) != 1 {
			t.Error(diff, c.expiredResults())
		}
		d.stop(t)
		c.check(t)
	})
}

// A new run waits for its volume while results are deleted.
func TestARunWaitsForTheDeletionOfResults(t *testing.T) {
	inSynctest(t, func(t *testing.T, h *host) {
		c := h.cluster
		h.waitFinished(t)
		d := h.startDaemon("")
		waitIdle()
		release := h.volumes.Block("Mount")
		c.expire(resultsOfRun1)
		waitIdle()
		h.networks.Serve("run-2", 8888, answerStatus(200))
		c.place("run-2", all(withEverything, func(a *model.Assignment) { a.Volume.OnDisk = true }), uuid(1))
		advance(time.Second)
		c.checkPhase(t, "run-2", model.PhasePulling, "in_use")
		release()
		advance(retry.MaxBackoff)
		c.checkPhase(t, "run-2", model.PhaseRunning, "running")
		if len(c.expiredResults()) != 1 {
			t.Errorf("gone: %v", c.expiredResults())
		}
		d.stop(t)
		c.check(t)
	})
}

// Missing results count as deleted, and a live run keeps its results.
func TestNothingButResultsIsDeleted(t *testing.T) {
	inSynctest(t, func(t *testing.T, h *host) {
		c := h.cluster
		d := h.startPrepared(t, nil)
		dir := h.volumeDir(t, "volume-1")
		h.write(t, dir, "data/run-0/model")
		c.expire(
			model.RunResults{Run: "run-0", Volume: "volume-1"}, model.RunResults{Run: "run-00", Volume: "no-such-volume"},
			model.RunResults{Run: "run-000"}, resultsOfRun1, model.RunResults{Run: "../logs"},
		)
		advance(gc.Interval)
		if diff := cmp.Diff([]string{"run-0", "run-00", "run-000"}, c.expiredResults()); diff != "" {
			t.Error(diff)
		}
		if got := filesIn(t, dir); !slices.Equal(got, []string{"data/run-0/model"}) {
			t.Errorf("left: %v", got)
		}
		if _, err := os.Stat(d.LogPath("run-1")); err != nil {
			t.Error(err)
		}
		d.stop(t)
		c.check(t)
	})
}

// TestMetricsOutliveTheRun checks that the metrics of a job can be read while the job runs and after each kind of end, and
// that they are deleted with the results.
func TestMetricsOutliveTheRun(t *testing.T) {
	for name, end := range map[string]func(*host){
		"stop": func(h *host) { h.cluster.stop("run-1", "user_stop") },
		"reboot": func(h *host) {
			h.Vanish("run-1")
			h.volumes.Reboot()
			h.conf = func(conf *Config) { conf.BootID = "boot-2" }
			h.cluster.markLost("run-1", true)
		},
	} {
		t.Run(name, func(t *testing.T) {
			inSynctest(t, func(t *testing.T, h *host) {
				d := h.startPrepared(t, func(a *model.Assignment) { a.Kind = model.KindJob })
				want := func(loss string) {
					t.Helper()
					got, err := d.RunMetrics(t.Context(), jobmetrics.Request{Runs: []string{"run-1"}})
					if got = append(got, jobmetrics.Summary{}); err != nil || got[0].Format("loss", -1) != loss {
						t.Errorf("got %+v and %v, want the loss %q", got, err, loss)
					}
				}
				path := filepath.Join(h.volumeDir(t, "volume-1"), "results/run-1/metrics.json")
				write := func(text string) {
					if err := os.WriteFile(path, []byte(text), 0o644); err != nil {
						t.Fatal(err)
					}
				}
				write(`{"loss": 2}`)
				want("2")
				write(`{"loss": 1.5}`)
				d.stop(t)
				end(h)
				d = h.startDaemon("")
				advance(time.Minute)
				want("1.5")
				if left := h.leftovers(); len(left) > 0 {
					t.Errorf("left: %v", left)
				}
				h.cluster.expire(model.RunResults{Run: "run-1", Volume: "volume-1"})
				advance(time.Minute)
				want("")
				d.stop(t)
			})
		})
	}
}
