package state

import (
	"flag"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"berth/model"
	"berth/test/support/tier"
)

var rewrite = flag.Bool("rewrite", false, "write the outputs of transcripts and golden files anew")

// TestTranscripts executes each file of testdata/transcripts on a new store. A file has blocks
// between empty lines: text (lines that begin with #), or a command, "----" and its output. The
// commands are in fsm_dsl_test.go. A new block may have several commands, one in each line;
// -rewrite makes a block of each. The invariants are checked after each entry.
func TestTranscripts(t *testing.T) {
	tier.Invariant(t)
	files, err := filepath.Glob("testdata/transcripts/*.txt")
	if err != nil || len(files) == 0 {
		t.Fatalf("no transcripts: %v", err)
	}
	for _, file := range files {
		t.Run(strings.TrimSuffix(filepath.Base(file), ".txt"), func(t *testing.T) {
			want, err := os.ReadFile(file)
			if err != nil {
				t.Fatal(err)
			}
			got := newWorld(t).play(string(want))
			if *rewrite {
				if err := os.WriteFile(file, []byte(got), 0o644); err != nil {
					t.Fatal(err)
				}
				return
			}
			if diff := cmp.Diff(string(want), got); diff != "" {
				t.Errorf("%s (-want +got; -rewrite takes what it got):\n%s", file, diff)
			}
		})
	}
}

// world is a store and its log.
type world struct {
	t     testing.TB
	store *Store
	index uint64
	clock time.Time // of the leader
	boots map[string]model.BootTimestamp
	short []string // pairs of a run id that Apply made and its short name: r1' is the run after r1
	saved []byte   // snapshot for restore-saved
	log   []Entry
}

func newWorld(t testing.TB) *world {
	w := &world{t: t, store: New(), boots: map[string]model.BootTimestamp{},
		clock: time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)}
	if *scrambleAll {
		t.Cleanup(func() {
			if err := replayScrambled(w.log); err != nil {
				t.Error(err)
			}
		})
	}
	return w
}

// play executes the commands of a transcript and returns the transcript with their output.
func (w *world) play(transcript string) string {
	var out []string
	for block := range strings.SplitSeq(strings.TrimSpace(transcript), "\n\n") {
		commands, _, _ := strings.Cut(block, "\n----")
		if strings.HasPrefix(commands, "#") {
			out = append(out, commands)
			continue
		}
		for text := range strings.SplitSeq(commands, "\n") {
			got := w.command(parseLine(w.t, w.longNames(text)))
			out = append(out, text+"\n----\n"+strings.TrimRight(w.shortNames(got), "\n"))
		}
	}
	return strings.Join(out, "\n\n") + "\n"
}

// shortNames replaces the ids of runs that a restart policy made by short names, such as r1'
// for the run after r1.
func (w *world) shortNames(text string) string {
	for r := range w.store.View().AllRuns() {
		if len(r.ID) == 36 && !slices.Contains(w.short, r.ID) {
			w.short = append(w.short, r.ID, strings.NewReplacer(w.short...).Replace(r.Replaces)+"'")
		}
	}
	return strings.NewReplacer(w.short...).Replace(text)
}

// longNames replaces short names by ids, the longest names first, since r1' is a part of r1”.
func (w *world) longNames(text string) string {
	long := slices.Clone(w.short)
	slices.Reverse(long)
	return strings.NewReplacer(long...).Replace(text)
}

// propose applies a command and returns the result and the events as text.
func (w *world) propose(cmd Command, by Caller) string {
	before := w.store.View()
	res := w.apply(cmd, by)
	var out strings.Builder
	fmt.Fprintf(&out, "[%d] ", res.Index)
	switch {
	case res.Err != nil:
		out.WriteString(res.Err.Error())
	default:
		out.WriteString(strings.TrimSpace("ok " + res.Object))
		if res.Run != "" {
			out.WriteString(", run " + res.Run)
		}
	}
	if res.Replay {
		out.WriteString(" (as before)")
	}
	out.WriteString("\n")
	if res.Notice != "" {
		out.WriteString("    notice: " + res.Notice + "\n")
	}
	if !res.Replay && res.Index == w.store.View().Index() {
		out.WriteString(w.eventsFrom(fmt.Sprintf("%d.%d", res.Index-1, math.MaxInt64)))
	}

	// A new message for the same reason has no event.
	for old := range before.AllRuns() {
		run := w.store.View().Run(old.ID)
		if run != nil && run.ModifyIndex == old.ModifyIndex && run.Message != old.Message {
			fmt.Fprintf(&out, "    reworded %s: %s (%s)\n", run.ID, run.Message, run.Reason)
		}
	}
	return out.String()
}

// apply applies a command and returns the result.
func (w *world) apply(cmd Command, by Caller) Result {
	w.t.Helper()
	w.index++
	w.clock = w.clock.Add(time.Second)
	before := w.store.View()
	by.IgnoresProse = isAtVersion2(before)
	by.ChecksNames = by.IgnoresProse && by.Role != model.RoleSystem && by.Role != model.RoleNode
	by.AuditsChanges = by.ChecksNames
	entry, err := Encode(cmd, by, w.clock)
	if err != nil {
		w.t.Fatal(err)
	}
	w.log = append(w.log, Entry{Index: w.index, Data: entry})
	res, err := w.store.Apply(w.index, entry)
	if err != nil {
		w.t.Fatal(err)
	}
	if err := holds(before, w.store.View(), cmd, res); err != nil {
		w.t.Fatalf("after entry %d (%T): %v", w.index, cmd, err)
	}
	if err := holdersAreMembers(before, w.store.View(), cmd, by); err != nil {
		w.t.Fatalf("after entry %d (%T): %v", w.index, cmd, err)
	}
	return res
}

// isAtVersion2 reports whether FitToVersion would set Caller.IgnoresProse.
func isAtVersion2(v View) bool { return v.Cluster() != nil && v.Cluster().Version >= 2 }

func (w *world) eventsFrom(after string) string {
	seq, err := w.store.View().Events(after)
	if err != nil {
		return err.Error() + "\n"
	}
	var out strings.Builder
	for e := range seq {
		fmt.Fprintf(&out, "    %s %s: %s", e.Type, e.Object, e.Message)
		if e.Reason != "" {
			fmt.Fprintf(&out, " (%s)", e.Reason)
		}
		out.WriteString("\n")
	}
	return out.String()
}
