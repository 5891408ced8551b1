package api

import (
	"testing"

	"berth/model"
)

// Clients print the cause and the advice on separate lines, so the cause needs the readable name of a field too.
func TestCauseNamesFieldForPeople(t *testing.T) {
	p := ProblemOf(model.InvalidField("resources.cpu_milli", "is too large").Advise("Request less"))
	p.humanizeFieldNames()
	got := [4]string{p.Detail, p.Cause, p.Advice, p.Fields["resources.cpu_milli"]}
	if want := [4]string{"CPU: is too large. Request less", "CPU: is too large", "Request less", "is too large"}; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}
