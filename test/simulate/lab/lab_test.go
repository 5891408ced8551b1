package lab

import (
	"testing"

	"berth/test/support/tier"
)

func simulate(t *testing.T, days int) *Result {
	r, err := Run(t.Context(), Config{Days: days, Hosts: DefaultHosts, Seed: 1})
	if err != nil {
		t.Fatal(err)
	}
	if t.Log("\n" + r.Tables(3)); len(r.Violations) > 0 {
		t.Errorf("%d violations; to see all: berth-sim year --days %d -o json", len(r.Violations), days)
	}
	return r
}

func TestWeek(t *testing.T) {
	tier.Gate(t)
	r := simulate(t, 7)
	for _, feature := range []string{"moved disks", "failed attempts", "reservations"} {
		if r.Seen[feature] == 0 {
			t.Errorf("the week has no %s", feature)
		}
	}
	for _, kind := range []string{"gang", "job of a chain", "job with a priority", "preemptible job", "notebook, started again", reservedWork} {
		if r.Waits[kind].Runs == 0 {
			t.Errorf("the week has no %s", kind)
		}
	}
}

func TestYear(t *testing.T) {
	tier.Full(t, "year")
	simulate(t, 365)
}
