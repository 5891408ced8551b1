package agent

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"berth/agent/gc"
	"berth/model"
	"berth/model/jobmetrics"
	"berth/runtime"
	"berth/runtime/archive"
)

// waitFinished returns when run-1 has ended and left output, results on a volume,
// and a file of its user.
func (h *host) waitFinished(t *testing.T) {
	t.Helper()
	d := h.startPrepared(t, nil)
	h.write(t, h.volumeDir(t, "volume-1"), "results/model", "data/file")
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

// expire orders the deletion of logs.
func (c *fakeCluster) expire(runs ...string) {
	c.applyEntry(func() { c.expiries, c.purgeIndex = append(c.expiries, runs...), c.at.Index })
}

func (c *fakeCluster) expiredResults() []string {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.Clone(c.expired)
}

// The node deletes the log of a run and nothing else. After a crash, the next daemon reports the deletion.
func TestLogIsDeletedAsOrdered(t *testing.T) {
	for _, crashPoint := range []string{"", gc.CrashAfterLogs} {
		inSynctest(t, func(t *testing.T, h *host) {
			h.waitFinished(t)
			d := h.startDaemon(crashPoint)
			waitIdle()
			h.cluster.expire("run-1")
			waitIdle()
			if crashPoint != "" {
				<-d.done
				d = h.startDaemon("")
			}
			advance(gc.Interval)
			volume, logs := h.files(t)
			want := [][]string{{"data/file", "results/model"}, {"run-1.logs", "run-10.log"}, {"run-1"}}
			if diff := cmp.Diff(want, [][]string{volume, logs, h.cluster.expiredResults()}); diff != "" {
				t.Error(diff)
			}
			d.stop(t)
			h.cluster.check(t)
		})
	}
}

// A missing log counts as deleted, and a live run keeps its log.
func TestLogOfLiveRunStays(t *testing.T) {
	inSynctest(t, func(t *testing.T, h *host) {
		d := h.startPrepared(t, nil)
		h.cluster.expire("run-0", "run-1")
		advance(gc.Interval)
		if diff := cmp.Diff([]string{"run-0"}, h.cluster.expiredResults()); diff != "" {
			t.Error(diff)
		}
		if _, err := os.Stat(d.LogPath("run-1")); err != nil {
			t.Error(err)
		}
		d.stop(t)
		h.cluster.check(t)
	})
}

// The owner hears that training started over even if nobody is looking at the job's metrics, and only once.
func TestStartOverIsReported(t *testing.T) {
	inSynctest(t, func(t *testing.T, h *host) {
		asJob := func(a *model.Assignment) {
			a.Kind = model.KindJob
			a.Instance = "train"
		}
		write := func(name, text string) {
			path := filepath.Join(h.volumeDir(t, "volume-1"), "results", name)
			if err := os.WriteFile(path, []byte(text), 0o644); err != nil {
				t.Fatal(err)
			}
		}

		d := h.startPrepared(t, asJob)
		write("log.csv", "step,loss\n100,2\n700,1\n")
		h.cluster.stop("run-1", "preempted")
		advance(time.Minute)

		h.networks.Serve("run-2", 8888, answerStatus(200))
		h.cluster.place("run-2", all(withEverything, asJob, func(a *model.Assignment) { a.Volume.OnDisk = true }), uuid(1))
		advance(time.Minute)
		write("log.csv", "step,loss\n100,2\n")
		advance(time.Minute)
		write("log.csv", "step,loss\n100,2\n200,1\n")
		advance(time.Minute)

		d.stop(t)
		if got := h.cluster.startOvers; len(got) != 1 || got[0].Run != "run-2" || got[0].After != "step 700" {
			t.Errorf("got the reports %+v", got)
		}
	})
}

// TestMetricsOutliveTheRun checks that the metrics of a job can be read while the job runs and after each kind of end, and
// that they are deleted with the log.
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
				path := filepath.Join(h.volumeDir(t, "volume-1"), "results/metrics.json")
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
				h.cluster.expire("run-1")
				advance(time.Minute)
				want("")
				d.stop(t)
			})
		})
	}
}

func (h *host) wantInLog(t *testing.T, want string) {
	t.Helper()
	if log, err := os.ReadFile(filepath.Join(h.dir, "logs", "run-1.log")); bytes.Count(log, []byte(want)) != 1 {
		t.Errorf("want %q once in the log: %q, %v", want, log, err)
	}
}

func TestLogNamesLinksThatLeaveTheResults(t *testing.T) {
	inSynctest(t, func(t *testing.T, h *host) {
		d := h.startPrepared(t, func(a *model.Assignment) { a.Kind = model.KindJob })
		dir := h.volumeDir(t, "volume-1")
		h.write(t, dir, "results/9.pt")
		for link, target := range map[string]string{"best.pt": "/home/user/best.pt", "last.pt": runtime.ResultsPath + "/9.pt", "near.pt": "9.pt"} {
			if err := os.Symlink(target, filepath.Join(dir, "results", link)); err != nil {
				t.Fatal(err)
			}
		}
		h.Exit("run-1", 0)
		advance(time.Minute)
		h.wantInLog(t, `berth: warning: symlink "best.pt" points outside $BERTH_RESULTS`)
		d.stop(t)
	})
}

func TestLogNamesSkippedInputs(t *testing.T) {
	inSynctest(t, func(t *testing.T, h *host) {
		var inputs bytes.Buffer
		bundle := archive.NewBundle(&inputs, "")
		if err := errors.Join(bundle.AddFile("skipped.txt", []byte(strings.Repeat("\"prep/x\": why\n", 7))), bundle.Close()); err != nil {
			t.Fatal(err)
		}
		h.cluster.inputs = inputs.Bytes()
		d := h.startPrepared(t, func(a *model.Assignment) { a.Kind, a.InputsMiB = model.KindJob, 1 })
		h.wantInLog(t, `berth: warning: $BERTH_INPUTS is missing "prep/x": why (and more; see $BERTH_INPUTS/skipped.txt)`)
		d.stop(t)
	})
}
