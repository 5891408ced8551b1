package scheduler_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"berth/model"
	"berth/state"
)

// expectPlaces compares the expected place, end and cause of each waiting run.
func (l *lab) expectPlaces(want ...string) {
	l.t.Helper()
	var got []string
	for _, e := range model.QueueEntries(l.loop.Planner.Queue(l.View(), l.now, l.nameOf)) {
		end := "no end"
		if !e.EndsAt.IsZero() {
			end = "until " + e.EndsAt.Sub(l.now).String()
		}
		got = append(got, fmt.Sprintf("%s: %d GPUs of %q, %s, %s", e.Name, len(e.Devices), e.NodeName, end, e.Why))
	}
	if !slices.Equal(got, want) {
		l.t.Errorf("the queue is\n%s\nwant\n%s", strings.Join(got, "\n"), strings.Join(want, "\n"))
	}
}

func TestExpectedPlaces(t *testing.T) {
	l := newLab(t, 1)
	l.workspace("other", 1000)
	l.start("anna/first", 1, 8, maxDuration(time.Hour))
	l.start("bob/secret", 1, 8, maxDuration(2*time.Hour), inWorkspace("other"))
	l.start("carl/next", 1, 8, maxDuration(3*time.Hour))
	l.start("carl/endless", 1, 8)
	l.start("carl/last", 1, 1)
	l.expectPlaces(
		`: 8 GPUs of "n1", until 3h0m0s, `,
		`next: 8 GPUs of "n1", until 6h0m0s, when a run in another workspace finishes on n1`,
		`endless: 8 GPUs of "n1", no end, when next finishes on n1`,
		`last: 0 GPUs of "", no end, endless (carl), which starts first, has no time limit`)
}

// Two runs end at the same time. Each waiting run names the run whose GPUs it gets.
func TestWhyNamesTheRunOnTheSameGPUs(t *testing.T) {
	l := newLab(t, 1)
	for _, name := range []string{"anna/a", "anna/b", "bob/c", "bob/d"} {
		l.start(name, 1, 4, maxDuration(time.Hour))
	}
	for _, name := range []string{"bob/c", "bob/d"} {
		e := l.entry(name)
		before := l.runOf("anna/" + strings.Fields(e.Why)[1])
		if !slices.Contains(e.Devices, before.Devices[0]) {
			t.Errorf("%s gets the GPUs %v %s, which has %v", name, e.Devices, e.Why, before.Devices)
		}
	}
}

func TestWhyOfOtherStarts(t *testing.T) {
	l := newLab(t, 1)
	l.start("anna/spare", 1, 8, func(c *state.CreateInstance) { c.Priority, c.Preemptible = -1, true })
	l.start("bob/big", 1, 8)
	l.expectPlaces(`big: 8 GPUs of "n1", no end, after runs on n1 are preempted`)

	l = newLab(t, 1)
	l.workspace("other", 1000)
	l.setLimit("lab", "guaranteed-gpus=4")
	l.start("anna/borrows", 1, 8, inWorkspace("other"))
	l.start("bob/within", 1, 4)
	l.expectPlaces(`within: 4 GPUs of "n1", no end, after runs on n1 are preempted`)

	l = newLab(t, 1)
	l.admin(&state.SetMember{Workspace: "lab", User: "bob", Role: model.RoleMember, New: true})
	l.start("anna/nb", 1, 1, notebook)
	l.admin(&state.CreateReservation{ID: "res", Name: "course", Workspace: "lab",
		User: "bob", GPUCount: 8, From: l.now.Add(10 * time.Hour), Until: l.now.Add(14 * time.Hour)})
	l.start("carl/long", 1, 1, maxDuration(12*time.Hour))
	l.expectPlaces(`long: 1 GPUs of "n1", until 26h0m0s, when reservation course ends`)
}
