package state

import (
	"bytes"
	"regexp"
	"testing"

	"berth/test/support/mutation"
	"berth/test/support/tier"
)

// plantedBugs lists the bugs that TestMutants plants, and the invariants of which TestModel must name one.
var plantedBugs = []struct{ name, invariants string }{
	{"free_device", "I1"},            // a GPU that a run holds counts as free
	{"concurrency", "I3"},            // admission ignores the limits on active runs
	{"counter", "I3"},                // a lost run stays in the count of active runs
	{"charge_twice", "I5"},           // each charge but the first is too high
	{"truncate", "I5"},               // each charge is rounded down by itself
	{"keep_reservation", "I4|I5"},    // the end of a run releases no reserved money
	{"day_twice", "I10"},             // a clock that was set back reopens a day
	{"posting_day", "I4|I5|I10"},     // a charge goes to the day of the log entry
	{"renew_past", "I4"},             // renewals ignore the budgets
	{"step_past", "I4|I24"},          // steps ignore the budgets
	{"member_takes_all", "I24"},      // external runs of a member get all that a budget has left
	{"charge_broken", "I5"},          // time on a broken GPU is charged
	{"free_startup", "I50|I5"},       // the time before the start of the process isn't charged
	{"overcommit", "I49"},            // a job starts although a budget can't pay for its whole length
	{"idempotency", "I7"},            // snapshots lack the outcomes of requests
	{"removed_user_runs", "I53"},     // the instances of a removed user aren't stopped
	{"forget_issuers", "I53"},        // a new credential lacks the people behind the caller's API key
	{"ignore_reservation", "I25"},    // runs are placed on the GPUs of any reservation
	{"evict_all", "I20"},             // the number of GPUs with evicted runs has no limit
	{"count_gpu_failure", "I20|I21"}, // the failure of a GPU uses up a restart
	{"forget_volume", "I41"},         // a task of an array starts again with a new volume
	{"stop_any_for_turn", "I28"},     // a waiting run stops a run that has not passed it
	{"reclaim_beyond", "I27|I28"},    // a run preempts others beyond the guarantee of its workspace
	{"grace_in_lease", "I45"},        // the stop grace shortens the failover time
	{"silent_drain", "I46"},          // a drain causes no warning
	{"keep_place", "I47"},            // the place of a restart is never given up
}

// plantedEdits has a text of a source file, and the text that replaces it while a bug is planted.
var plantedEdits = []struct{ file, old, new string }{
	{"gpu.go", "	switch {\n	case problems&fit.DeviceUnusable != 0:",
		`if planted == "free_device" { problems &^= fit.DeviceFull | fit.DeviceRelated }; switch { case problems&fit.DeviceUnusable != 0:`},
	{"workspace_limit_concurrency.go", "for _, limit := range activeLimitsOf(in, w, user) {\n\t\tused :=",
		`if planted == "concurrency" { return nil }; for _, limit := range activeLimitsOf(in, w, user) { used :=`},
	{"run_counts.go", `if from != "" {`, `if from != "" && (planted != "counter" || after.Phase != model.PhaseLost) {`},
	{"auth_issuers.go", "k != nil {", `k != nil && planted != "forget_issuers" {`},
	{"user_removal.go", "|| retired.IsPart() {", `|| retired.IsPart() || planted == "removed_user_runs" {`},
	{"fsm_snapshot.go", "return schema.WriteSnapshot(w, s.txn, version)", `txn := s.txn
		if planted == "idempotency" {
			txn = txn.Fork()
			for o := range outcomes.Scan(txn, "id") { outcomes.Delete(txn, o) }
		}
		return schema.WriteSnapshot(w, txn, version)`},
	{"array.go", "u.volumes.returnToTask(m, run)", `if planted != "forget_volume" { u.volumes.returnToTask(m, run) }`},
	{"reservation_calendar.go", "if c == nil || run.Epoch", `if planted == "ignore_reservation" || c == nil || run.Epoch`},
	{"gpu_eviction_limit.go", "excess <= 0 {", `excess <= 0 || planted == "evict_all" {`},
	{"queue_preempt.go", "added > GuaranteeLeft(t, run.Workspace)) {", `added > GuaranteeLeft(t, run.Workspace) && planted != "reclaim_beyond") {`},
	{"queue_preempt.go", "s.PreemptReason.Against(v, run) == 0 {", `s.PreemptReason.Against(v, run) == 0 && (planted != "stop_any_for_turn" || s.PreemptReason != model.PreemptOvertakers) {`},
	{"gpu_fault_restart.go", "t.addNextRuns(inst, ended, counts, notBefore",
		`if planted == "count_gpu_failure" { counts.restarts++ }; t.addNextRuns(inst, ended, counts, notBefore`},
	{"billing/ledger_totals.go", "b.addMoney(m, p.Day, p.Generation, -amount, amount)", `reserved, day := amount, p.Day
		switch {
		case planted == "truncate": amount = model.Cost(m.Rate, ms)
		case planted == "charge_twice" && m.ChargedMS > 0: amount += amount / 1000
		case planted == "posting_day": p.Day = model.DayOf(b.at)
		}
		b.addMoney(m, day, p.Generation, -reserved, 0); b.addMoney(m, p.Day, p.Generation, 0, amount)`},
	{"billing/meter_charge.go", "b.addMoney(m, p.Day, p.Generation, -m.Cost(cut, p.EndMS), 0)",
		`if planted != "keep_reservation" { b.addMoney(m, p.Day, p.Generation, -m.Cost(cut, p.EndMS), 0) }`},
	{"billing/meter_charge.go", "early > 0 {", `early > 0 && planted != "day_twice" {`},
	{"billing/lease.go", "end := lifetime + grant",
		`if planted == "grace_in_lease" && m.FailoverMS > 0 { grant = min(grant, m.FailoverMS) }; end := lifetime + grant`},
	{"billing/lease_extension.go", "if end <= grant.to {", `if end <= grant.to || planted == "grace_in_lease" {`},
	{"fsm_followup.go", "t.runs.updatePlaceWarnings()", `if planted != "silent_drain" { t.runs.updatePlaceWarnings() }`},
	{"instance.go", "!t.stillKeepsPlace(&n, run)", `!t.stillKeepsPlace(&n, run) && planted != "keep_place"`},
	{"billing/lease.go", "r.span.to = max(affordable, m.GrantedMS)",
		`if planted == "renew_past" && m.GrantedMS > 0 { affordable, deniedBy = end, nil }; r.span.to = max(affordable, m.GrantedMS)`},
	{"billing/meter_steps.go", "; left <= 0 || estimate > left {", `; (left <= 0 || estimate > left) && planted != "step_past" {`},
	{"billing/budget_claim.go", "	switch l.level {\n	case UserLevel:", `if planted == "member_takes_all" { return false }; switch l.level { case UserLevel:`},
	{"billing/budget_funding.go", "f.spanOf(length)) < length", `f.spanOf(length)) < length && planted != "overcommit"`},
	{"billing/meter_unused_time.go", "if m.AgeAtAdoptionMS == 0 {", `if m.AgeAtAdoptionMS == 0 && planted != "free_startup" {`},
	{"billing/meter_unused_time.go", "lifetime = age - clamped.BrokenMS", `lifetime = age; if planted != "charge_broken" { lifetime -= clamped.BrokenMS }`},
}

// TestMutants requires that TestModel fails with each planted bug, and names a broken invariant.
func TestMutants(t *testing.T) {
	tier.Full(t, "random")
	binary := buildWithBugs(t)
	for _, bug := range plantedBugs {
		t.Run(bug.name, func(t *testing.T) {
			t.Parallel()
			var out []byte
			for range mutantRuns {
				var err error
				if out, err = runMutant(binary, bug.name); err != nil &&
					regexp.MustCompile(`(?m)(^|: )(`+bug.invariants+`): `).Match(out) && bytes.Contains(out, []byte("--- FAIL: TestModel")) {
					return
				}
			}
			t.Errorf("TestModel with a planted bug must fail and name %s:\n%s", bug.invariants, firstOf(string(out), 4000))
		})
	}
}

// mutantRuns is how many random runs with a planted bug TestMutants makes at most. The first run finds most bugs, but
// often misses day_twice.
const mutantRuns = 10

// runMutant runs TestModel with a planted bug. The run is short and doesn't shrink a failure.
func runMutant(binary, bug string) ([]byte, error) {
	return mutation.Run(binary, bug, "-test.run=^TestModel$/^seeds$/^0$", "-test.timeout=5m", "-rapid.nofailfile", "-rapid.shrinktime=0s")
}

// buildWithBugs builds the tests of this package with plantedEdits.
func buildWithBugs(t *testing.T) (binary string) { return mutation.Build(t, editsOfBugs()) }

func TestPlantedEditsFit(t *testing.T) { mutation.Check(t, editsOfBugs()) }

func editsOfBugs() (edits []mutation.Edit) {
	for _, e := range plantedEdits {
		edits = append(edits, mutation.Edit{File: e.file, Old: e.old, New: e.new})
	}
	return edits
}

func firstOf(text string, most int) string { return text[:min(len(text), most)] }
