package leader

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"

	"berth/model"
	runprocess "berth/model/process"
	"berth/state"
)

// testHistory is a history with a retention of two days. The test moves the clock, which
// is the state's too.
type testHistory struct {
	*testState
	*history
	clock time.Time
}

func newTestHistory(t *testing.T, export string) *testHistory {
	p := &testHistory{testState: newTestState(t), clock: time.Now().Add(time.Second)}
	p.testState.clock = func() time.Time { p.clock = p.clock.Add(time.Millisecond); return p.clock }
	p.history = &history{HistoryConfig: HistoryConfig{Retention: 2 * 24 * time.Hour, LedgerExport: export}, log: slog.New(slog.DiscardHandler)}
	return p
}

func (p *testHistory) Now() time.Time { return p.clock }

// addEndedRun adds an external run whose only step has cost 3.60 USD, and returns the run's ledger
// entries.
func (p *testHistory) addEndedRun(id string) (rows []model.LedgerEntry) {
	p.t.Helper()
	p.apply(model.RoleClusterAdmin, "alice", &state.StartExternal{Run: id, Workspace: "ws"})
	cost := int64(3_600_000)
	p.apply(model.RoleClusterAdmin, "alice", &state.StartStep{Run: id, ID: "step", Model: "gpt"})
	p.apply(model.RoleClusterAdmin, "alice", &state.EndStep{Run: id, ID: "step", Cost: &cost})
	p.apply(model.RoleClusterAdmin, "alice", &state.EndExternal{Run: id, Phase: model.PhaseSucceeded})
	for row := range p.store.View().Costs(time.Time{}).RunLedger(id) {
		rows = append(rows, *row)
	}
	if len(rows) == 0 {
		p.t.Fatal("it has no rows")
	}
	return rows
}

// advance moves the clock, also that of the state.
func (p *testHistory) advance(d time.Duration) {
	p.clock = p.clock.Add(d)
	p.apply(model.RoleSystem, "", &state.Tick{})
}

func (p *testHistory) runOnce() time.Duration {
	p.t.Helper()
	left, err := p.RunOnce(p.t.Context(), p)
	if err != nil {
		p.t.Fatal(err)
	}
	return left
}

// readExport reads the exported rows. Lines that are no valid rows are skipped, as the
// documentation tells readers to do.
func readExport(t *testing.T, path string) (rows []model.LedgerEntry) {
	t.Helper()
	raw, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	for line := range strings.Lines(string(raw)) {
		var row model.LedgerEntry
		if json.Unmarshal([]byte(line), &row) == nil {
			rows = append(rows, row)
		}
	}
	return rows
}

// Runs older than the retention are deleted; their costs stay in the exported file and in the
// sums of usage.
func TestHistory(t *testing.T) {
	path := filepath.Join(t.TempDir(), "ledger.jsonl")
	p := newTestHistory(t, path)
	p.clock = p.clock.UTC().Truncate(24 * time.Hour).Add(34 * time.Hour) // 10:00 of the next day: history works at midnight too
	want := append(p.addEndedRun("one"), p.addEndedRun("two")...)
	if left := p.runOnce(); p.proposals.Load() != 0 || left <= 0 || left > 24*time.Hour {
		t.Errorf("young runs: %d entries, %s left", p.proposals.Load(), left)
	}
	p.advance(2 * 24 * time.Hour)
	p.addEndedRun("three")
	before := p.store.View().Costs(time.Time{}).Usage(model.UsageQuery{})
	p.runOnce()
	view := p.store.View()
	if view.Run("one") != nil || view.Run("two") != nil || view.Run("three") == nil {
		t.Error("it has forgotten the wrong ones")
	}
	if diff := cmp.Diff(want, readExport(t, path)); diff != "" {
		t.Errorf("-rows +exported:\n%s", diff)
	}
	if diff := cmp.Diff(before, view.Costs(view.At()).Usage(model.UsageQuery{})); diff != "" {
		t.Errorf("usage has changed:\n%s", diff)
	}
	if p.runOnce(); p.proposals.Load() != 1 {
		t.Errorf("%d entries: one was enough", p.proposals.Load())
	}
	p.advance(24 * time.Hour)
	if next := p.runOnce(); next != checkInterval {
		t.Errorf("it looks again in %s", next)
	}
}

// Runs that can't be exported stay in the state, and HistoryError says why, until an export
// works.
func TestExportFails(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "absent")
	for _, path := range []string{filepath.Join(dir, "ledger.jsonl"), "/dev/full"} {
		p := newTestHistory(t, path)
		want := p.addEndedRun("one")
		p.advance(3 * 24 * time.Hour)
		if left := p.runOnce(); left != exportRetry || p.store.View().Run("one") == nil || p.proposals.Load() != 0 {
			t.Errorf("%s: %s left, %d entries", path, left, p.proposals.Load())
		}
		if err := p.exportErr.Load(); err == nil || !strings.Contains((*err).Error(), path) {
			t.Errorf("%s: %v", path, err)
		}
		if path == "/dev/full" {
			continue
		}
		if err := os.Mkdir(dir, 0o700); err != nil {
			t.Fatal(err)
		}
		p.runOnce()
		if diff := cmp.Diff(want, readExport(t, path)); diff != "" || p.store.View().Run("one") != nil || p.exportErr.Load() != nil {
			t.Errorf("mended: %v %s", p.exportErr.Load(), diff)
		}
	}
}

// failingProposer refuses all commands.
type failingProposer struct {
	proposer
	err error
}

func (p failingProposer) Propose(context.Context, state.Command) error { return p.err }

// After a crash between the export and the entry, the same rows are exported again. A crash
// during the export leaves an unfinished line. No row is lost.
func TestExportAfterCrash(t *testing.T) {
	path := filepath.Join(t.TempDir(), "ledger.jsonl")
	if err := os.WriteFile(path, []byte("{\"run\":\"tor"), 0o600); err != nil {
		t.Fatal(err)
	}
	p := newTestHistory(t, path)
	want := p.addEndedRun("one")
	p.advance(3 * 24 * time.Hour)
	crash := errors.New("leadership lost")
	if _, err := p.RunOnce(t.Context(), failingProposer{p, crash}); !errors.Is(err, crash) {
		t.Fatal(err)
	}
	p.runOnce()
	if diff := cmp.Diff(append(want, want...), readExport(t, path)); diff != "" {
		t.Errorf("-rows, twice +exported:\n%s", diff)
	}
	raw, err := os.ReadFile(path)
	if err != nil || !bytes.HasPrefix(raw, []byte("{\"run\":\"tor\n{")) || bytes.Count(raw, []byte("\n")) != 1+2*len(want) {
		t.Errorf("%v\n%s", err, raw)
	}
}

// More runs than maxRunsPerEntry are deleted by several entries without a pause.
func TestHistoryInBatches(t *testing.T) {
	p := newTestHistory(t, "")
	for i := range maxRunsPerEntry + 1 {
		p.addEndedRun(fmt.Sprintf("run-%d", i))
	}
	p.advance(3 * 24 * time.Hour)
	first, then := p.runOnce(), p.runOnce()
	if first != 0 || then == 0 || p.proposals.Load() != 2 {
		t.Errorf("%s, then %s left; %d entries", first, then, p.proposals.Load())
	}
	for r := range p.store.View().AllRuns() {
		t.Fatalf("%s is left", r.ID)
	}
}

// viewCounter counts how often its state is read.
type viewCounter struct {
	*testState
	views atomic.Int64
}

func (c *viewCounter) View() state.View {
	c.views.Add(1)
	return c.testState.View()
}

// The history runs once an hour until its leadership ends.
func TestHistoryIsHourly(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newTestHistory(t, "")
		p.addEndedRun("one")
		p.testState.clock = time.Now
		ctx, cancel := context.WithCancel(t.Context())
		done := make(chan error, 1)
		counter := &viewCounter{testState: p.testState}
		go func() { done <- p.Run(ctx, counter) }()
		for day := range 4 {
			synctest.Wait()
			if want := int64(1 + 24*day); counter.views.Load() != want || (p.store.View().Run("one") == nil) != (day == 3) {
				t.Errorf("day %d: it has looked %d times", day, counter.views.Load())
			}
			time.Sleep(24*time.Hour - time.Second)
			p.apply(model.RoleSystem, "", &state.Tick{}) // a change of the state must not wake the history
			time.Sleep(time.Second)
		}
		cancel()
		if err := <-done; err != nil {
			t.Error(err)
		}
	})
}

// Old audit records are exported and deleted. Their chain of hashes continues from the file to
// the state.
func TestHistoryOfTheAudit(t *testing.T) {
	p := newTestHistory(t, "")
	p.AuditExport = filepath.Join(t.TempDir(), "audit.jsonl")
	p.addEndedRun("one")
	p.advance(3 * 24 * time.Hour)
	p.addEndedRun("two")
	p.runOnce()
	raw, err := os.ReadFile(p.AuditExport)
	if err != nil {
		t.Fatal(err)
	}
	var chain model.AuditVerifier
	n := 0
	follow := func(r *model.AuditRecord) {
		if n++; r.Number != uint64(n) {
			t.Errorf("record %d is number %d", n, r.Number)
		}
		if err := chain.Verify(r); err != nil {
			t.Error(err)
		}
	}
	for line := range strings.Lines(string(raw)) {
		var r model.AuditRecord
		if err := json.Unmarshal([]byte(line), &r); err != nil {
			t.Fatal(err)
		}
		follow(&r)
	}
	exported := n
	for r := range p.store.View().Audits(0) {
		follow(r)
	}
	if exported < 2 || n < exported+2 {
		t.Errorf("%d records exported, %d in all", exported, n)
	}
}

// Runs that use too much of the state are deleted before the retention is over, though not on their
// first day.
func TestExcessRuns(t *testing.T) {
	p := newTestHistory(t, "")
	env := []runprocess.EnvVar{}
	for i := range 8 {
		env = append(env, runprocess.EnvVar{Name: fmt.Sprint("A", i), Value: strings.Repeat("x", 31<<10)})
	}
	p.store.SetTestCapacity(func(c *state.Capacity) { c.HistoryBytes = 32 << 20 }) // a user keeps an eighth
	const runs = 20                                                                // with 250 KiB each
	for n := range runs {
		p.apply(model.RoleClusterAdmin, "alice", &state.CreateInstance{ID: "i", Workspace: "ws", Name: "i", Template: model.TemplateRef{Name: "none"},
			Kind: model.KindJob, Resources: model.Resources{CPUMilli: 1000, MemoryMiB: 1024}, Spec: model.RunSpec{Image: "demo", Env: env, Stoppable: true}})
		p.apply(model.RoleClusterAdmin, "alice", &state.StartInstance{ID: "i", Run: fmt.Sprintf("r%03d", n)})
		p.apply(model.RoleClusterAdmin, "alice", &state.DeleteInstance{ID: "i"})
	}
	left := func() (n int) {
		for range p.store.View().AllRuns() {
			n++
		}
		return n
	}
	p.advance(23 * time.Hour)
	if p.runOnce(); left() != runs {
		t.Errorf("%d runs are left on the first day", left())
	}
	p.advance(2 * time.Hour)
	for p.runOnce() == 0 {
		continue
	}
	if n := left(); n == runs || n*250 > 4<<10 || n*250 < 3200 {
		t.Errorf("%d runs are left", n)
	}
}

func TestExcessAudits(t *testing.T) {
	p := newTestHistory(t, "")
	for n := range 10 {
		p.addEndedRun(fmt.Sprint("r", n))
	}
	view := p.store.View()
	all := 0
	for range view.Audits(0) {
		all++
	}
	if n := len(expiredAudits(view, time.Time{}, uint64(all))); n != 0 {
		t.Errorf("%d of %d records are deleted, at most %d may stay", n, all, all)
	}
	if n := len(expiredAudits(view, time.Time{}, uint64(all-3))); n != 3 {
		t.Errorf("%d of %d records are deleted, at most %d may stay", n, all, all-3)
	}
}

// TestHistoryFollowsItsConfiguration changes the retention before the term and in the term.
func TestHistoryFollowsItsConfiguration(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newTestHistory(t, "")
		p.changed = make(chan HistoryConfig, 1)
		l := &Leader{history: p.history}
		p.addEndedRun("one")
		p.testState.clock = time.Now
		time.Sleep(3 * 24 * time.Hour)
		p.apply(model.RoleSystem, "", &state.Tick{})
		l.SetHistory(HistoryConfig{Retention: time.Hour})
		l.SetHistory(HistoryConfig{Retention: 4 * 24 * time.Hour})
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		go func() { _ = p.Run(ctx, p.testState) }()
		if synctest.Wait(); p.store.View().Run("one") == nil {
			t.Error("the run is deleted by an earlier retention")
		}
		l.SetHistory(HistoryConfig{Retention: 24 * time.Hour})
		if synctest.Wait(); p.store.View().Run("one") != nil {
			t.Error("the run isn't deleted by the new retention")
		}
	})
}

// clockedState is a state whose leader has a fixed time.
type clockedState struct {
	*testState
	now time.Time
}

func (c clockedState) Now() time.Time { return c.now }

// Audit records older than a time are deleted, except the latest record.
func TestExpiredAudits(t *testing.T) {
	p := newTestHistory(t, "")
	for range maxAuditsPerEntry + 2 - len(auditTimes(p)) {
		p.apply(model.RoleClusterAdmin, "alice", &state.UpdateWorkspace{ID: "ws"})
	}
	times := auditTimes(p)
	for name, c := range map[string]struct {
		before time.Time
		want   int
	}{
		"at a record's time": {times[3], 3},
		"just after":         {times[3].Add(1), 4},
		"all but the latest": {times[len(times)-1].Add(time.Hour), maxAuditsPerEntry},
	} {
		if got := len(expiredAudits(p.View(), c.before, maxAudits)); got != c.want {
			t.Errorf("%s: %d records, want %d", name, got, c.want)
		}
	}
}

func auditTimes(p *testHistory) (times []time.Time) {
	for r := range p.View().Audits(0) {
		times = append(times, r.At)
	}
	return times
}
