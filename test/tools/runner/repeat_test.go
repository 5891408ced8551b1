package main

import (
	"errors"
	"fmt"
	"testing"

	"berth/test/support/tier"
)

// TestRepeat hands the result of "make test" to the gate.
func TestRepeat(t *testing.T) {
	tier.Gate(t)
	failOnce := func(how string, names ...string) (source string) {
		for _, name := range names {
			source += fmt.Sprintf("func Test%s(t *testing.T) { if isRun(t, 1) { %s } }\n", name, how)
		}
		return source
	}
	const slow = `t.Error("too slow")`
	for _, c := range []struct {
		name, pkg, source string
		ok                bool
		want              string
	}{
		{"three by chance", "x", failOnce(slow, "A", "B", "C"), true, "BY CHANCE x TestC\n    x_test.go:4: too slow"},
		{"four by chance", "x", failOnce(slow, "A", "B", "C", "D"), false, "more than 3"},
		{"passes only the first repeat", "x", `func TestA(t *testing.T) { if !isRun(t, 2) { t.Fail() } }`, false, "failed again"},
		{"fails always, and counts once", "x", `func TestA(t *testing.T) { t.Fail() }`, false, "0 passed, 1 failed"},
		{"leak behind a failure", "x", failOnce(slow, "A") + `var leaks int; func TestB(*testing.T) { leaks++ }
			func TestMain(m *testing.M) { if m.Run() == 0 && leaks > 0 { println("a leak"); os.Exit(1) } }`, false, "a leak"},
		{"panic", "x", failOnce(`panic("rare")`, "A"), false, "not repeated"},
		{"race in a daemon", "x", failOnce(`t.Error("log of berthd:\nWARNING: DATA RACE")`, "A"), false, "not repeated"},
		{"property", "x", failOnce(`t.Error("[rapid] failed after 3 tests")`, "A"), false, "not repeated"},
		{"invariant", "x", failOnce(`tier.Invariant(t); t.Run("sub", (*testing.T).Fail)`, "A"), false, "not repeated"},
		{"invariant with parallel scripts", "x", failOnce(`tier.Invariant(t); t.Run("sub", func(t *testing.T) { t.Parallel(); t.Fail() })`, "A"), false, "not repeated"},
		{"state machine", "state/billing", failOnce(slow, "A"), false, "not repeated"},
		{"skip", "x", failOnce(`t.Skip("not here")`, "A"), false, "must run here, but was left out: not here"},
		{"skipped subtest", "x", failOnce(`t.Run("sub", (*testing.T).SkipNow)`, "A"), false, "must run here"},
		{"skipped package", "x", `func TestA(*testing.T) {}; func TestMain(m *testing.M) { need.That(m, false, "no GPU") }`, false, "left out: no GPU"},
		{"left out", "x", failOnce(`need.That(t, false, "no root")`, "A"), false, "must run here, but was left out: no root"},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			tr := newTrial(t, c.pkg, c.source)
			tr.runBatch(gateBatch(unit))
			file := tr.dir + "/result.json"
			err := tr.save(file)
			tr.result = result{}
			if err := errors.Join(err, tr.load(file)); err != nil {
				t.Fatal(err)
			}
			if tr.passesGate() != c.ok {
				t.Errorf("want ok = %v", c.ok)
			}
			tr.wantSummary(c.ok, c.want)
		})
	}
}
