package results

import (
	"fmt"
	"io/fs"
	"os"
	"slices"
	"strings"
	"testing"
)

// walk returns the sorted names that a walk of the data directory visits.
func (v *testVolume) walk(maxTurns int) (names []string, turns int, complete bool) {
	v.t.Helper()
	root, err := os.OpenRoot(v.dir)
	v.must(err)
	defer root.Close()

	turns, complete = walk(root, "data", maxTurns, func(name string, _ fs.FileInfo) { names = append(names, name) })
	slices.Sort(names)
	return names, turns, complete
}

func TestWalkSharesItsTurns(t *testing.T) {
	const maxTurns = 300
	for _, test := range []struct {
		name, crowd string
		complete    bool
	}{
		{"files in another directory", "data/out/run1/samples/%d.png", true},
		{"files next to the logs", "data/out/run1/%d.png", true},
		{"files among the logs", "data/out/run1/tb/a/b/%d.png", true},
		{"directories in another directory", "data/images/%d/a.png", false},
		{"directories in another run", "data/out/run0/%d/a.png", false},
		{"directories next to the logs", "data/out/run1/sample_%d/a.png", false},
		{"files that are named like logs", "data/out/run1/%d.csv", false},
	} {
		t.Run(test.name, func(t *testing.T) {
			const log = "data/out/run1/tb/a/b/events.out.tfevents.1"
			v := newVolume(t)
			v.write(log, "")
			v.fill(test.crowd, 2*maxTurns)

			names, turns, complete := v.walk(maxTurns)
			const lastTurn = 16 // at most, for the entries that it queues
			if !slices.Contains(names, log) || complete != test.complete || turns > maxTurns+lastTurn {
				t.Errorf("found the log: %t; complete: %t; %d turns", slices.Contains(names, log), complete, turns)
			}
		})
	}
}

func TestWalkVisitsEachLogOnce(t *testing.T) {
	const count = 1000 // several turns of listing
	v := newVolume(t)
	v.fill("data/%d.csv", count)

	names, _, complete := v.walk(2 * count)
	if len(names) != count || len(slices.Compact(names)) != count || !complete {
		t.Errorf("got %d names; complete: %t", len(names), complete)
	}
}

// Queued entries take memory even if they never get a turn.
func TestWalkPaysForQueuedEntries(t *testing.T) {
	const count = 320
	v := newVolume(t)
	v.fill("data/%d.csv", count)
	if _, turns, _ := v.walk(2 * count); turns < count+count/queuedPerTurn {
		t.Errorf("took only %d turns", turns)
	}
}

func TestWalkSkipsEnvironments(t *testing.T) {
	v := newVolume(t)
	for i, marker := range []string{"pyvenv.cfg", "conda-meta/history", "CACHEDIR.TAG"} {
		v.write(fmt.Sprint("data/", i, "/", marker), "")
		v.write(fmt.Sprint("data/", i, "/a.csv"), "")
	}
	for _, dir := range []string{".git", "node_modules", "lib/site-packages", "lib/dist-packages"} {
		v.write("data/"+dir+"/a.csv", "")
	}

	if names, _, complete := v.walk(100); len(names) > 0 || !complete {
		t.Errorf("got %q; complete: %t", names, complete)
	}
}

func TestWalkLimitsItsDepth(t *testing.T) {
	v := newVolume(t)
	v.write("data/"+strings.Repeat("a/", 64)+"a.csv", "")
	if names, _, complete := v.walk(1000); len(names) > 0 || complete {
		t.Errorf("got %q; complete: %t", names, complete)
	}
}
