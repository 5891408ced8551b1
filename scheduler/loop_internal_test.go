package scheduler

import (
	"testing"

	"berth/model"
	"berth/state"
)

// The only node that fits was lost. The restart waits, and must not cause a log entry in each round.
func TestImpossibleRestartIsProposedOnce(t *testing.T) {
	impossible := &state.Suggestion{Kind: state.SuggestFail}
	if !isKnownReason(&model.Run{Losses: 1}, impossible) || isKnownReason(&model.Run{}, impossible) {
		t.Error("an unchanged reason must be proposed only if it ends the run")
	}
}
