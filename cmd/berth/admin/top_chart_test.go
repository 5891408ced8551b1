package admin

import (
	"bytes"
	"flag"
	"fmt"
	"os"
	"regexp"
	"strings"
	"testing"
	"time"
	"unicode/utf8"

	"berth/model"
	"berth/model/timeline"
)

var rewrite = flag.Bool("rewrite", false, "write the golden file of the timeline")

// exampleTimeline has each thing that a lane can show. The times are hours from now.
func exampleTimeline() (*timeline.Timeline, []model.QueueEntry) {
	now := time.Date(2026, 12, 22, 14, 20, 0, 0, time.UTC)
	at := func(hours float64) time.Time { return now.Add(time.Duration(hours * float64(time.Hour))) }
	lanes := func(kind string, loads ...byte) (all []timeline.Lane) {
		for i, load := range loads {
			all = append(all, timeline.Lane{Index: i, Type: kind, Rate: 2_800_000, IsFree: load == 0, LoadNow: new(int(load)), Load: bytes.Repeat([]byte{load}, 64)})
		}
		return all
	}
	a := timeline.HostLanes{ID: "a", Name: "h100-a", Lanes: lanes("H100", 97, 60, 2, 90),
		Runs: []timeline.LaneRun{
			{GPUs: []int{0, 1}, From: at(-30), Until: at(-12), Name: "diffusion-ft", Owner: "petrel"},
			{GPUs: []int{3}, From: at(-15), Until: at(-7.5), Name: "eval", Owner: "auk\x1b[2J"},
			{GPUs: []int{0, 1}, From: at(-11), EndsBy: at(3), Name: "pretrain-7b", Owner: "curlew"},
			{GPUs: []int{2}, From: at(-9), Name: "scratch", Owner: "tern", Idle: []timeline.IdleSpan{{GPUs: []int{2}, From: at(-2.3), Cost: 6_440_000}}},
		},
		Outages: []timeline.Outage{{Kind: timeline.Broken, GPUs: []int{3}, From: at(-7.5), Cause: "memory errors"}}}
	b := timeline.HostLanes{ID: "b", Name: "a100-a", Lanes: lanes("A100", 0, 40),
		Runs:         []timeline.LaneRun{{GPUs: []int{1}, From: at(-8), EndsBy: at(1), IsHidden: true}, {GPUs: []int{0}, From: at(-2), Until: at(-1.99), Name: "short", Owner: "gull"}},
		Outages:      []timeline.Outage{{Kind: timeline.Down, GPUs: []int{0, 1}, From: at(-20), Until: at(-13)}},
		Reservations: []timeline.LaneReservation{{Name: "course", User: "dunlin", GPUs: []int{0, 1}, From: at(4), Until: at(40)}}}
	b.Lanes[1].Load = b.Lanes[1].Load[:58]
	queue := []model.QueueEntry{
		{Position: 1, Name: "vit", User: "heron", Resources: model.Resources{GPUCount: 2}, Node: "a", GPUs: []int{0, 1}, StartsAt: at(3), EndsAt: at(7), Why: "when pretrain-7b ends on h100-a"},
		{Position: 2, IsHidden: true, Resources: model.Resources{GPUCount: 1}, Node: "a", GPUs: []int{0}, StartsAt: at(30)},
		{Name: "report", User: "gull", Resources: model.Resources{GPUCount: 1, GPUShare: 250}, Why: "it waits until vit has succeeded"},
	}
	return &timeline.Timeline{From: at(-16), To: at(8), Now: now, StepSeconds: 900, Hosts: []timeline.HostLanes{a, b}}, queue
}

func TestTimelinePicture(t *testing.T) {
	lanes, queue := exampleTimeline()
	draw := func(width int, hasColours bool) string {
		return newChart(lanes, queue, width, time.UTC, hasColours).draw()
	}
	var got strings.Builder
	for _, width := range []int{100, 40} {
		fmt.Fprintf(&got, "# %d columns\n%s", width, draw(width, false))
	}
	const golden = "testdata/timeline.txt"
	if *rewrite {
		if err := os.WriteFile(golden, []byte(got.String()), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	if want, err := os.ReadFile(golden); err != nil || got.String() != string(want) {
		t.Errorf("the picture differs from %s (%v); if that is right, run the test with -rewrite:\n%s", golden, err, got.String())
	}
	colour := regexp.MustCompile(`\x1b\[[\d;]+m`)
	for width := range 130 {
		text, coloured := draw(width, false), draw(width, true)
		if text == coloured || text != colour.ReplaceAllString(coloured, "") || strings.Contains(text, "\x1b") {
			t.Fatalf("%d columns: colours must be the only escape sequences:\n%q", width, coloured)
		}
		for line := range strings.SplitSeq(text, "\n") {
			if utf8.RuneCountInString(line) > max(width, narrowestChart) {
				t.Fatalf("a line has more than %d columns: %s", width, line)
			}
		}
	}
}
