package state

import (
	"testing"
	"time"

	"berth/model"
)

func TestProgramErrorsOfANode(t *testing.T) {
	newTx := scratch(t)
	for _, c := range []struct {
		node, run string
		afterEnd  time.Duration
		accepted  bool
	}{
		{"n1", "r1", model.ProgramErrorFailureGap, true}, {"n1", "r1", model.ProgramErrorFailureGap + 1, false}, {"n2", "r1", 0, false}, {"n1", "none", 0, false},
	} {
		tx := newTx()
		run := changeRow(tx, runs, "r1", func(r *model.Run) { r.Phase, r.Times.Ended = model.PhaseFailed, tx.at.Add(-c.afterEnd) })
		tx.runs.applyProgramError(c.node, &model.RunProgramError{Run: c.run, Epoch: run.Epoch})
		run = tx.view().Run("r1")
		expectEqual(t, c, run.ProgramError != nil, c.accepted)
		expectEqual(t, c, hasRecentProgramError(run, tx.at), c.accepted)
	}
}
