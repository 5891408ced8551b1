package lab

import (
	"bytes"
	"testing"

	"berth/test/support/mutation"
	"berth/test/support/tier"
)

// formerFaults are faults that berth has had, each with the violation that the week must report.
var formerFaults = []struct{ name, violation, file, old, new string }{
	{"far reservation", "idle GPUs, " + farReservation, "state/fit/calendar.go",
		"if t.Uninterruptible {", `if planted == "far reservation" { return placed.AddDate(1, 0, 0) }; if t.Uninterruptible {`},
	{"no bound", "an overdue run is passed", "model/queue_overtaking.go",
		"if r.IsInSameJob(waiting) ||", `if planted == "no bound" || r.IsInSameJob(waiting) ||`},
	{"own sweep", "own sweep blocks a notebook", "state/workspace_limit_concurrency.go",
		`(!isOwnJob(other) || hasWaitingJobs || other.Array != "")`, `(!isOwnJob(other) || planted != "own sweep" && (hasWaitingJobs || other.Array != ""))`},
	{"fewest runs", "a guarantee takes too much", "scheduler/preempt_victims.go",
		"c.work += work", `if planted == "fewest runs" { work = 1 }; c.work += work`},
	{"no warning", "stopped without a warning", "state/run_warning.go",
		`t.addEventOf("run.ends_soon", n, w.Reason, message)`, `if planted != "no warning" { t.addEventOf("run.ends_soon", n, w.Reason, message) }`},
	{"endless retries", "too many retries", "state/run_restart.go",
		"if policy.IsExceededBy(count) {", `if policy.IsExceededBy(count) && planted != "endless retries" {`},
	{"removed user", "work of a removed person", "state/user_removal.go",
		"|| retired.IsPart() {", `|| retired.IsPart() || planted == "removed user" {`},
}

func editsOfFaults() (edits []mutation.Edit) {
	for _, f := range formerFaults {
		edits = append(edits, mutation.Edit{File: "../../../" + f.file, Old: f.old, New: f.new})
	}
	return edits
}

func TestPlantedEditsFit(t *testing.T) { mutation.Check(t, editsOfFaults()) }

// TestWeekNoticesFormerFaults puts one fault after another back.
func TestWeekNoticesFormerFaults(t *testing.T) {
	tier.Full(t, "year")
	program := mutation.Build(t, editsOfFaults())
	for _, f := range formerFaults {
		t.Run(f.name, func(t *testing.T) {
			t.Parallel()
			if out, err := mutation.Run(program, f.name, "-test.run=^TestWeek$"); err == nil || !bytes.Contains(out, []byte(": "+f.violation+": ")) {
				t.Errorf("the week must report %q:\n%s", f.violation, out)
			}
		})
	}
}
