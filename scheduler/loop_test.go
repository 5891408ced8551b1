package scheduler

import (
	"fmt"
	"testing"

	"berth/model"
	"berth/state"
)

func TestKnownReason(t *testing.T) {
	for _, c := range []struct {
		run        model.Run
		suggestion state.Suggestion
		known      bool
	}{
		{model.Run{}, state.Suggestion{}, true},
		{model.Run{}, state.Suggestion{Reason: "other"}, false},
		{model.Run{}, state.Suggestion{Message: "other"}, false},
		{model.Run{}, state.Suggestion{PlaceReserved: true}, false},
		{model.Run{}, state.Suggestion{Kind: state.SuggestFail}, false},
		{model.Run{Restarts: 1}, state.Suggestion{Kind: state.SuggestFail}, true},
	} {
		if got := isKnownReason(&c.run, &c.suggestion); got != c.known {
			t.Errorf("%d restarts, %+v: known %v", c.run.Restarts, c.suggestion, got)
		}
	}
	for _, other := range []state.Placement{{Run: "r"}, {Suggestion: state.Suggestion{Node: "n"}}, {Suggestion: state.Suggestion{Reason: "r"}}} {
		if isSamePlacement(state.Placement{}, other) || !isSamePlacement(other, other) {
			t.Errorf("%+v is compared wrongly", other)
		}
	}
}

func TestEntrySize(t *testing.T) {
	for _, c := range []struct {
		runs int
		gang string
		want []int // runs in each full entry
	}{
		{maxEntryPlacements, "", nil},
		{maxEntryPlacements + 1, "", []int{maxEntryPlacements}},
		{maxEntryPlacements + 1, "gang", nil},
	} {
		entries := make(chan []state.Placement, 10)
		b := entryBuilder{entries: entries}
		for i := range c.runs {
			b.add(state.Placement{Run: fmt.Sprint(i)}, c.gang)
		}
		close(entries)
		var got []int
		for entry := range entries {
			got = append(got, len(entry))
		}
		if fmt.Sprint(got) != fmt.Sprint(c.want) || len(b.all) != c.runs {
			t.Errorf("%d runs of gang %q: full entries %v, want %v", c.runs, c.gang, got, c.want)
		}
	}
}
