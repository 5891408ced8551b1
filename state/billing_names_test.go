package state

import "testing"

// Only entries that ask for it keep a project's title, and only if the project can have costs.
func TestDeletedProjectKeepsItsName(t *testing.T) {
	for _, c := range []struct {
		name     string
		hasRun   bool
		deletion Command
		want     string
	}{
		{"project", true, &DeleteProject{ID: "p1", KeepsName: true}, "Speech (deleted 2026-01-01)"},
		{"workspace", true, &DeleteWorkspace{ID: "w1", KeepsNames: true}, "Speech (deleted 2026-01-01)"},
		{"no costs", false, &DeleteProject{ID: "p1", KeepsName: true}, "p1 (deleted)"},
		{"old entry for a project", true, &DeleteProject{ID: "p1"}, "p1 (deleted)"},
		{"old entry for a workspace", true, &DeleteWorkspace{ID: "w1"}, "p1 (deleted)"},
	} {
		t.Run(c.name, func(t *testing.T) {
			w := newWorld(t)
			w.play("init\nreport n1 facts ready\nworkspace w1\nproject p1 in=w1 title=Speech")
			if c.hasRun {
				w.play("create i1 in=w1 project=p1 run=r1 on=n1\ndelete i1")
			}

			if res := w.apply(c.deletion, rootCaller); res.Err != nil {
				t.Fatal(res.Err)
			}
			if got := w.store.View().ProjectNameInUsage("p1"); got != c.want {
				t.Errorf("got %q, want %q", got, c.want)
			}
		})
	}
}
