package gpuhistory

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"berth/gpu"
	"berth/model"
	"berth/model/timeline"
	"berth/state"
	"berth/test/support/tier"
)

func fileSize(t testing.TB, dir string) int64 {
	t.Helper()
	info, err := os.Stat(filepath.Join(dir, FileName))
	if err != nil {
		t.Fatal(err)
	}
	return info.Size()
}

func pastRun(name string, length time.Duration) Run {
	return Run{Node: "a", LaneRun: timeline.LaneRun{Run: name, Name: name, Workspace: "lab", GPUs: []int{0}, From: start, Until: start.Add(length)}}
}

func TestThinning(t *testing.T) {
	l := newLab(t, "a")
	midnight := start.Add(24 * time.Hour)
	l.history.AddLoad(Load{Node: "a", From: midnight.Add(-2 * time.Minute), Percent: []byte{10, 30, 0, 50}})
	l.history.AddRun(pastRun("old", time.Hour))
	l.history.AddIdle(Idle{Run: "old", From: start, Until: start.Add(time.Hour)})
	l.history.AddOutage(Outage{Node: "a", Outage: timeline.Outage{Kind: timeline.Broken, GPUs: []int{1}, From: start, Until: start.Add(time.Hour)}})
	loadAt := func(now time.Time) []byte {
		l.now = now
		l.history.prune(now)
		l.history.file.appendBudget = -1
		l.restart()
		return l.ask(timeline.Query{From: midnight.Add(-3 * time.Minute), To: midnight.Add(3 * time.Minute), StepSeconds: 60}).Nodes[0].Lanes[0].Load
	}
	same(t, []byte{unknown, 10, 30, 0, 50}, loadAt(midnight.Add(fineRetention)))
	same(t, []byte{20, 20, 20, 0, 50}, loadAt(midnight.Add(fineRetention+time.Second)))
	same(t, []byte{20, 20, 20, 25, 25, 25}, loadAt(start.Add(time.Hour+Retention)))
	l.expect("a [0] 0s-1h0m0s old", "  idle [0] 0s-1h0m0s 0", "a [1] 0s-1h0m0s broken:  0")
	same(t, []byte{20, 20, 20, 25, 25, 25}, loadAt(start.Add(time.Hour+Retention+time.Second)))
	l.expect()
	same(t, []byte{}, loadAt(midnight.Add(24*time.Hour+Retention+time.Second)))
	same(t, 0, fileSize(t, l.dir))
}

func TestFloodOfShortRunsKeepsLongRuns(t *testing.T) {
	tier.Invariant(t)
	l := newLab(t, "a")
	l.history.limits.runs = 2
	l.run("young", "a", 1)
	l.history.AddRun(pastRun("long", time.Hour))
	for i := range 5 {
		l.history.AddRun(pastRun(fmt.Sprint("short-", i), time.Duration(i+1)*time.Second))
	}
	l.history.prune(l.now)
	l.expect("a [0] 0s-1h0m0s long", "a [1] 0s- young", "a [0] 0s-5s short-4")
}

func TestFileIsBounded(t *testing.T) {
	l := newLab(t, "a")
	for i := range 40 { // 4 MB of changes of one run
		r := pastRun("nb", time.Duration(i+1)*time.Hour)
		r.NodeName = string(bytes.Repeat([]byte("x"), 100_000))
		l.history.AddRun(r)
		if err := l.history.Save(); err != nil {
			t.Fatal(err)
		}
		if size := fileSize(t, l.dir); size > minGrowth+300_000 {
			t.Fatalf("the file has %d bytes after %d changes", size, i)
		}
	}
	l.restart()
	l.expect("a [0] 0s-40h0m0s nb")
}

func TestDamageCostsOnlyTheDamagedLines(t *testing.T) {
	l := newLab(t, "a")
	for _, name := range []string{"first", "flipped", "kept", "torn"} {
		l.history.AddRun(pastRun(name, time.Hour))
		if err := l.history.Save(); err != nil {
			t.Fatal(err)
		}
	}
	path := filepath.Join(l.dir, FileName)
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	text = bytes.ReplaceAll(text, []byte("flipped"), []byte("flopped"))
	if err := os.WriteFile(path, slices.Concat(make([]byte, 2*maxLineBytes+1), []byte("\n"), text[:len(text)-20]), 0o600); err != nil {
		t.Fatal(err)
	}
	l.history = Open(l.dir, discard)
	l.history.AddRun(pastRun("later", time.Hour))
	l.restart()
	l.expect("a [0] 0s-1h0m0s first", "a [0] 0s-1h0m0s kept", "a [0] 0s-1h0m0s later")
}

func TestNothingIsLostWhileTheFileFails(t *testing.T) {
	l := newLab(t, "a")
	path := filepath.Join(l.dir, FileName)
	if err := os.Mkdir(path, 0o700); err != nil {
		t.Fatal(err)
	}
	l.history = Open(l.dir, discard)
	l.history.AddRun(pastRun("nb", time.Hour))
	if l.history.Save() == nil {
		t.Error("a directory was replaced")
	}
	if err := os.Remove(path); err != nil {
		t.Fatal(err)
	}
	l.restart()
	l.expect("a [0] 0s-1h0m0s nb")
}

// server is a recorder in a lab. The agent of the host "hangs" never answers; all other agents report a load of 50 %.
type server struct {
	lab   *lab
	other *Store // of the only server that answers; may be nil
}

func (s server) View() state.View { return s.lab.View() }

func (server) Node(id string) (model.NodeService, error) { return agent{host: id}, nil }

func (s server) GPUHistoryOf(_ context.Context, _ string, day model.Day) (json.RawMessage, error) {
	if s.other == nil {
		return nil, errors.New("not connected")
	}
	return s.other.Export(day)
}

type agent struct {
	model.NodeService
	host string
}

func (a agent) Samples(ctx context.Context) ([]gpu.Sample, error) {
	if a.host == "hangs" {
		<-ctx.Done()
		return nil, ctx.Err()
	}
	return []gpu.Sample{{UUID: uuid(a.host, 0), At: time.Now(), Values: map[gpu.Quantity]float64{gpu.Utilization: 0.5}}}, nil
}

// record runs a recorder with the lab's store for a time.
func (l *lab) record(d time.Duration, other *Store) {
	ctx, cancel := context.WithTimeout(context.Background(), d-time.Second)
	defer cancel()
	if err := (&Recorder{Store: l.history, Cluster: server{l, other}, NodeID: "a", Now: time.Now, Log: discard}).Run(ctx); err != nil {
		l.t.Error(err)
	}
	time.Sleep(time.Second)
	l.now = time.Now()
}

func TestUnusedGPUsAreRarelySaved(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir := t.TempDir()
		l := newLab(t)
		recorder := Recorder{Store: Open(dir, discard), Cluster: server{lab: l}, Now: time.Now, Log: discard}
		go recorder.saveRegularly(t.Context())
		synctest.Wait()

		savesInHour := func(percent byte) (saves int) {
			for range 60 {
				before := fileSize(t, dir)
				recorder.Store.AddLoad(Load{Node: "a", From: time.Now(), Percent: []byte{percent}})
				time.Sleep(time.Minute)
				synctest.Wait()
				if fileSize(t, dir) != before {
					saves++
				}
			}
			return saves
		}
		same(t, 6, savesInHour(0))
		same(t, 60, savesInHour(1))
	})
}

func TestRecorder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newLab(t, "a", "hangs", "z")
		loads := func() (all [][]byte) {
			for _, h := range l.ask(timeline.Query{From: start, StepSeconds: 60}).Nodes {
				all = append(all, h.Lanes[0].Load)
			}
			return all
		}
		l.record(2*time.Minute, nil)
		l.history = Open(l.dir, discard)
		same(t, [][]byte{{50, 50}, {}, {50, 50}}, loads())

		// Only another server sees a run, its idle time, and an outage.
		l.history = New()
		l.run("nb", "z", 0)
		l.do(system, &state.SetReachable{Node: "hangs"})
		l.measure("z", 2*time.Minute, map[string]float64{uuid("z", 0): 0})
		l.end("nb", time.Minute)
		l.admin(&state.DeleteInstance{ID: "id-nb"})
		l.do(system, &state.SetReachable{Node: "hangs", Reachable: true})
		other := l.history
		time.Sleep(2 * time.Minute)

		l.history = Open(l.dir, discard)
		l.record(time.Minute, other)
		l.history = Open(l.dir, discard)
		same(t, [][]byte{{50, 50, unknown, unknown, 50}, {}, {50, 50, 0, 0, 50}}, loads())
		l.expect("hangs [0 1 2 3] 2m0s-4m0s down: node unreachable 480000", "z [0] 2m0s-4m0s nb", "  idle [0] 2m0s-4m0s 60000")
	})
}
