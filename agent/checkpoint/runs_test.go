package checkpoint

import (
	"errors"
	"path/filepath"
	"testing"

	"berth/model"
)

func TestEarlierDeadline(t *testing.T) {
	for _, test := range []struct {
		lease, max int64
		reason     string
	}{
		{0, 0, ""}, {9, 0, model.ReasonLeaseExpired}, {0, 9, model.ReasonMaxDuration},
		{9, 9, model.ReasonLeaseExpired}, {10, 9, model.ReasonMaxDuration},
	} {
		l := Lifecycle{Lease: Deadline{Kill: test.lease}, Max: Deadline{Kill: test.max}}
		if _, reason := l.Deadline(); reason != test.reason {
			t.Errorf("lease until %d, max_duration until %d: %q, want %q", test.lease, test.max, reason, test.reason)
		}
	}
}

// The first end of a run counts. A later end may only add details.
func TestSecondEnd(t *testing.T) {
	first := model.RunReport{Run: "r", Phase: model.PhaseFailed, Reason: "a"}
	for _, test := range []struct {
		phase  model.Phase
		reason string
		stored bool
	}{{model.PhaseFailed, "a", true}, {model.PhaseStopped, "a", false}, {model.PhaseFailed, "b", false}} {
		f, err := Open(filepath.Join(t.TempDir(), "agent.json"))
		if err == nil {
			err = errors.Join(f.SaveEnd(first), f.SaveEnd(model.RunReport{Run: "r", Phase: test.phase, Reason: test.reason, Message: "second"}))
		}
		if err != nil {
			t.Fatal(err)
		}
		if end := f.End("r"); (end.Message == "second") != test.stored {
			t.Errorf("%+v: %+v", test, end)
		}
	}
}
