package agent

import (
	"testing"
	"time"

	"berth/agent/checkpoint"
	"berth/model"
)

// A worker may have booted with any date, so only the server's clock says when a lifetime ends.
func TestLifetimeFollowsTheServersClock(t *testing.T) {
	bootedAt := time.Date(2001, 1, 1, 0, 0, 0, 0, time.UTC)
	in := input{now: time.Minute, assignment: &model.Assignment{DeleteAt: bootedAt.Add(time.Hour)}}
	if got := in.lifetimeDeadline(); got != (checkpoint.Deadline{}) {
		t.Errorf("deadline without word from a server: %+v, want none", got)
	}

	in.bootedAt = bootedAt
	want := (time.Hour + lifetimeSlack).Milliseconds()
	if got := in.lifetimeDeadline(); got.Term != want {
		t.Errorf("deadline: %+v, want SIGTERM at %d", got, want)
	}
}
