package lab

import (
	"testing"
	"time"
)

// A user's limit can be filled by notebooks so new that watchQueue hasn't seen them.
func TestSweepIsNotBlamedForNotebooksOpenedAtOnce(t *testing.T) {
	l, err := newLab(t.Context(), Config{Days: 1, Hosts: 2})
	if err != nil {
		t.Fatal(err)
	}
	p := l.memberOf(classWorkspace)
	l.submit(&job{kind: "sweep", owner: p, gpus: 1, duration: time.Hour, arraySize: 4})
	if err := l.settle(t.Context()); err != nil {
		t.Fatal(err)
	}
	for range classWorkspace.userGPUs + 1 {
		l.openNotebook(newNotebook(p, time.Hour), true, false)
	}
	if r := l.result; len(r.Refusals) != 1 || len(r.Violations) != 0 {
		t.Errorf("got refusals %v and violations %v, want only a refusal", r.Refusals, r.Violations)
	}
}
