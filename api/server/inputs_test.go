package server

import (
	"testing"
	"time"

	"berth/model"
	"berth/state"
)

// An ended job outlasts its retention while a dependent of its owner needs its results.
func TestRetentionKeepsInputs(t *testing.T) {
	r := newReaderRig(t)
	r.As(model.RoleClusterAdmin, "root", &state.UpdateWorkspace{ID: r.View().DefaultWorkspace().ID, Retention: new(model.DefaultRetention)})
	r.run("slow", `"kind":"job"`)
	r.SetPhase(r.run("prep", `"kind":"job","results_access":"members"`), model.PhaseSucceeded, model.ReasonExited)
	const dependent = `,"kind":"job","template":{"name":"demo"},"after":[{"job":"anna/prep"},{"job":"anna/slow"}]}`
	r.mustRequestAs(r.anna, "POST", "instances", `{"name":"own"`+dependent)
	r.mustRequestAs(r.eve, "POST", "instances", `{"name":"other"`+dependent)
	sweep := func() {
		for range 2 { // the first one only warns
			r.At = r.At.Add(100 * 24 * time.Hour)
			r.As(model.RoleSystem, "leader", &state.Tick{})
		}
	}
	sweep()
	r.want(200, r.anna, "prep")
	r.mustRequestAs(r.anna, "POST", "instances/own/stop", "")
	sweep()
	r.want(404, r.anna, "prep")
	if other := decode[model.Instance](t, r.requestAs(r.eve, "GET", "instances/other", ""), 200); other.Reason != model.ReasonDependencyFailed {
		t.Errorf("the colleague's job is %s: %s", other.Reason, other.Message)
	}
}
