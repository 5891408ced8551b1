package eventlog

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"berth/model"
	"berth/state"
	"berth/state/statetest"
)

var noon = time.Date(2026, 1, 1, 12, 0, 0, 0, time.UTC)

// server is an export whose steps the test takes, and the cluster around the export.
type server struct {
	exporter
	t      *testing.T
	store  *statetest.Store
	logged bytes.Buffer
	peers  map[string]*server // by node id; nil: the server doesn't answer
}

func newServer(t *testing.T, dir string) *server {
	s := &server{t: t, store: statetest.New(), peers: map[string]*server{}}
	s.exporter = exporter{Log: New(dir, slog.New(slog.NewTextHandler(&s.logged, nil))), cluster: s, node: "self"}
	s.propose(&state.InitCluster{ID: "c1", Name: "test", Workspace: "w1"}, state.Caller{Role: model.RoleSystem})
	return s
}

func (s *server) View() state.View { return s.store.View() }

func (s *server) EventsOf(_ context.Context, node string, from uint64) ([]state.EventRecord, error) {
	if s.peers[node] == nil {
		return nil, errors.New("not connected")
	}
	return s.peers[node].Read(from)
}

func (s *server) propose(cmd state.Command, by state.Caller) {
	s.t.Helper()
	s.store.MustPropose(s.t, cmd, by, noon)
}

func (s *server) report(node string, runs ...model.RunReport) {
	s.t.Helper()
	s.propose(&state.Report{Report: model.Report{
		Node: node, Stamp: model.BootTimestamp{BootID: "boot", BoottimeMS: 1}, Ready: &model.Readiness{Ready: true}, Runs: runs,
		Facts: &model.NodeFacts{Name: "host-" + node, BootID: "boot", CPUMilli: 8000, MemoryMiB: 1 << 20, StorageMiB: 1 << 20},
	}}, statetest.Node(node))
}

func (s *server) addPeer(node string, peer *server) {
	s.report(node)
	s.peers[node] = peer
}

// add queues the events with the numbers first to last.
func (s *server) add(first, last int) *server {
	var events []state.EventRecord
	for n := first; n <= last; n++ {
		events = append(events, state.EventRecord{Seq: uint64(n), Event: model.Event{ID: fmt.Sprint(n, ".0"), At: noon.Add(time.Duration(n)), Type: "node.ready"}})
	}
	s.Add(events)
	return s
}

// settle takes steps at a time until the export pauses.
func (s *server) settle(now time.Time) *server {
	for pause := time.Duration(0); pause == 0; {
		pause = s.step(s.t.Context(), now)
	}
	return s
}

func (s *server) text() (all []byte) {
	names, _ := filepath.Glob(filepath.Join(s.files.dir, "events-*.jsonl"))
	for _, name := range names {
		text, err := os.ReadFile(name)
		if err != nil {
			s.t.Fatal(err)
		}
		all = append(all, text...)
	}
	return all
}

// want compares the files with ranges of numbers, such as "1-5 gap:6-7 8-8".
func (s *server) want(want string) {
	s.t.Helper()
	var ranges []string
	first, last := 0, 0
	for line := range bytes.Lines(s.text()) {
		var l struct {
			Seq   int
			First int `json:"first_seq"`
			Last  int `json:"last_seq"`
		}
		if err := json.Unmarshal(line, &l); err != nil {
			s.t.Fatalf("line %q: %v", line, err)
		}
		switch {
		case l.Seq == 0:
			ranges = append(ranges, fmt.Sprintf("gap:%d-%d", l.First, l.Last))
		case last > 0 && l.Seq == last+1:
			ranges[len(ranges)-1] = fmt.Sprintf("%d-%d", first, l.Seq)
		default:
			first, ranges = l.Seq, append(ranges, fmt.Sprintf("%d-%d", l.Seq, l.Seq))
		}
		last = l.Seq
	}
	if got := strings.Join(ranges, " "); got != want {
		s.t.Fatalf("the files have %q, want %q", got, want)
	}
}

func TestStoryOfARun(t *testing.T) {
	s, anna := newServer(t, t.TempDir()), statetest.Admin("anna")
	s.store.OnEvents(s.Add)
	s.report("n1")
	s.propose(&state.CreateInstance{ID: "i1", Workspace: "w1", Name: "train", Template: model.TemplateRef{Name: "plain"}, Kind: model.KindInteractive,
		Resources: model.Resources{CPUMilli: 1000, MemoryMiB: 512}, Start: true,
		Run: "r1", Spec: model.RunSpec{Image: "demo:latest", ImageDigest: "sha256:0", Stoppable: true}}, anna)
	s.propose(statetest.PlaceRun("r1", state.Suggestion{Node: "n1"}), state.Caller{Role: model.RoleSystem})
	s.report("n1", model.RunReport{Run: "r1", Epoch: s.View().Run("r1").Epoch,
		Phase: model.PhaseFailed, Reason: "exited", Message: "curl -u anna:hunter2", ExitCode: new(3)})
	s.propose(&state.DeleteInstance{ID: "i1"}, anna)
	text := string(s.settle(noon).text())
	if strings.Contains(text, "hunter2") {
		t.Errorf("the export quotes the failure of a run:\n%s", text)
	}
	for kind, want := range map[string]string{
		"run.failed":       `"reason":"exited","message":"","owner":"anna","workspace_name":"default","instance_name":"train","node_name":"host-n1","user":"anna","exit_code":3}`,
		"instance.deleted": `"instance_name":"train","user":"anna"}`,
	} {
		_, line, _ := strings.Cut(text, `"type":"`+kind+`"`)
		if line, _, _ = strings.Cut(line, "\n"); !strings.HasSuffix(line, want) {
			t.Errorf("%s doesn't end with %s:\n%s", kind, want, text)
		}
	}
}

// The state deletes old events, and a restore brings back an older table of events. Neither breaks the sequence.
func TestMoreEventsThanTheStateKeeps(t *testing.T) {
	s, admin := newServer(t, t.TempDir()), statetest.Admin("anna")
	var saved bytes.Buffer
	if err := s.store.Snapshot().Write(&saved); err != nil {
		t.Fatal(err)
	}
	s.store.OnEvents(s.Add)
	if err := s.store.Restore(bytes.NewReader(saved.Bytes())); err != nil { // as at a start
		t.Fatal(err)
	}
	before := len(s.queue)
	s.report("n1")
	const maxEvents = 100
	s.store.SetTestCapacity(func(c *state.Capacity) { c.Events = maxEvents })
	for i := range maxEvents {
		s.propose(&state.CordonNode{Node: "n1", On: i%2 == 0}, admin)
	}
	sum := sha256.Sum256(saved.Bytes())
	s.propose(&state.LoadSnapshot{Restore: "x", Data: saved.Bytes()}, state.Caller{Role: model.RoleSystem})
	s.propose(&state.RestoreSnapshot{Restore: "x", Parts: 1, SHA256: sum[:]}, admin)
	count := len(s.queue)
	if before == 0 || count <= maxEvents {
		t.Fatalf("%d events from the snapshot, %d in all", before, count)
	}
	s.settle(noon).want(fmt.Sprint("1-", count))
}

// The events of a host's former cluster don't pass for the events with the same numbers in its new cluster.
func TestJoinWithOldFiles(t *testing.T) {
	dir := t.TempDir()
	newServer(t, dir).add(1, 5).settle(noon)
	for range 2 {
		if err := SetAside(dir); err != nil {
			t.Fatal(err)
		}
	}
	newServer(t, dir).add(1, 3).settle(noon).want("1-3")
	if kept, _ := filepath.Glob(dir + "/before-join-*/events-*.jsonl"); len(kept) != 1 {
		t.Errorf("the old files are %v", kept)
	}
}

func TestRestartAfterCrash(t *testing.T) {
	for name, tail := range map[string]string{"clean": "", "half a line": `{"seq":6,"id`, "zeros": "\x00\x00\x00\n" + `{"seq":7}` + "\n"} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			s := newServer(t, dir).add(1, 5).settle(noon)
			if err := s.files.append([]byte(tail)); err != nil {
				t.Fatal(err)
			}
			newServer(t, dir).add(2, 8).settle(noon).want("1-8") // Raft applies the entries since its snapshot again
		})
	}
}

func TestRecoveryFromOlderState(t *testing.T) {
	s := newServer(t, t.TempDir()).add(1, 5).settle(noon).add(1, 2)
	s.Add([]state.EventRecord{{Seq: 3, Event: model.Event{At: noon.Add(time.Hour), Type: "cluster.recovered"}}})
	s.settle(noon).want("1-5 3-3")
}

func TestRotation(t *testing.T) {
	s := newServer(t, t.TempDir())
	s.files.maxBytes, s.files.maxFiles = 1, 3
	for n := 1; n < 10; n += 2 {
		s.add(n, n+1).settle(noon)
	}
	s.want("5-10")
	for from, want := range map[uint64]uint64{1: 5, 6: 6, 7: 7, 10: 10} {
		if got, err := s.Read(from); err != nil || len(got) == 0 || got[0].Seq != want {
			t.Errorf("Read(%d) = %v, %v; want %d first", from, got, err, want)
		}
	}
	if err := os.RemoveAll(s.files.dir); err != nil {
		t.Fatal(err)
	}
	s.add(11, 12).settle(noon).want("11-12")
}

func TestGapIsFilledFromAnotherServer(t *testing.T) {
	s := newServer(t, t.TempDir()).add(1, 5).add(5000, 5010)
	s.addPeer("a", nil)
	s.addPeer("b", newServer(t, t.TempDir()).add(4000, 5020).settle(noon))
	s.settle(noon).settle(noon.Add(gapTimeout - 1)).want("1-5")
	s.peers["a"] = newServer(t, t.TempDir()).add(1, 4500).settle(noon)
	s.settle(noon.Add(gapTimeout)).want("1-5010")
}

func TestRealGapIsTold(t *testing.T) {
	s := newServer(t, t.TempDir()).add(1, 5).add(20, 22)
	s.addPeer("a", newServer(t, t.TempDir()).add(10, 22).settle(noon))
	s.settle(noon).settle(noon.Add(gapTimeout)).want("1-5 gap:6-9 10-22")
	if !strings.Contains(s.logged.String(), `level=ERROR msg="4 events missing`) {
		t.Errorf("log: %s", &s.logged)
	}
	if now, later := s.Problem(noon), s.Problem(noon.Add(2*gapWarningTime)); !strings.Contains(now, "missing events 6-9") || later != "" {
		t.Errorf("problems: %q, later %q", now, later)
	}
	alone := newServer(t, t.TempDir()).add(1, 5).add(20, 22).settle(noon)
	alone.want("1-5") // the state may not know the other servers yet
	alone.settle(noon.Add(gapTimeout)).want("1-5 gap:6-19 20-22")
}

func TestFullDisk(t *testing.T) {
	s := newServer(t, t.TempDir())
	s.files.maxBytes = 1
	s.add(1, 5).settle(noon)
	if err := os.Symlink("/dev/full", s.files.path(2)); err != nil {
		t.Fatal(err)
	}
	s.add(6, 10).settle(noon)
	if !strings.Contains(s.Problem(noon), "no space left") || !strings.Contains(s.logged.String(), "level=ERROR") {
		t.Errorf("problem %q, log: %s", s.Problem(noon), &s.logged)
	}
	if err := os.Remove(s.files.path(2)); err != nil {
		t.Fatal(err)
	}
	s.add(11, 12).Flush()
	s.settle(noon).want("1-12")
	if s.Problem(noon) != "" {
		t.Errorf("problem %q", s.Problem(noon))
	}
}

func TestQueueIsBounded(t *testing.T) {
	s := newServer(t, t.TempDir()).add(1, maxQueued).add(maxQueued+1, maxQueued+7)
	if len(s.queue) != maxQueued || s.queue[0].Seq != 8 {
		t.Errorf("%d events from %d on", len(s.queue), s.queue[0].Seq)
	}
}
