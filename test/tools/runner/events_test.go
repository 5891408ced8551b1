package main

import (
	"strings"
	"testing"

	"berth/test/support/tier"
)

// TestReport checks the last lines after each kind of outcome.
func TestReport(t *testing.T) {
	tier.Gate(t)
	const pass = "func TestFine(t *testing.T) { t.Log(\"quiet\") }\n"
	for _, c := range []struct {
		name, source string
		ok           bool
		want         []string
	}{
		{"pass", "", true, []string{"1 passed, 0 failed, 0 skipped"}},
		{"fail", `func TestBad(t *testing.T) { t.Run("sub", func(t *testing.T) { for range 50 { t.Log("noise") }` + "\n" + `t.Error("because") }) }`, false,
			[]string{"FAILED x TestBad\n    x_test.go:4: because\n", "1 passed, 1 failed, 0 skipped"}},
		{"skip", `func TestOff(t *testing.T) { t.Log("noise"); t.Skip("not here") }`, true, []string{"LEFT OUT tests of x (1)\n    not here\n"}},
		{"skipped subtest", `func TestOff(t *testing.T) { t.Run("sub", func(t *testing.T) { t.SkipNow() }) }`, true, []string{"no reason given", "1 skipped"}},
		{"left out", `func TestOff(t *testing.T) { need.Programs(t, "no-such") }`, true,
			[]string{"LEFT OUT tests of x (1)\n    the program no-such is missing: install it", "1 passed, 0 failed, 1 skipped"}},
		{"package left out", `func TestMain(m *testing.M) { need.That(m, false, "no GPU") }`, true, []string{"LEFT OUT tests of x (1)\n    no GPU\n"}},
		{"unit test with root", `func TestMount(t *testing.T) { need.Root(t) }`, false, []string{"give it the mark tier.Gate"}},
		{"panic outside a test", `func init() { panic("early") }`, false, []string{"panic: early", "0 passed"}},
		{"exit outside a test", `func TestMain(m *testing.M) { m.Run(); println("a leak"); os.Exit(3) }`, false, []string{"a leak", "1 passed, 1 failed"}},
		{"panic beside a test", `func TestCut(t *testing.T) { go panic("beside"); select {} }`, false, []string{"panic: beside", "FAILED x TestCut", "1 passed"}},
		{"exit in a test", `func TestCut(t *testing.T) { println("last words"); os.Exit(3) }`, false, []string{"last words", "TestCut", "1 passed"}},
		{"doesn't build", `func TestBad(t *testing.T) { undefined() }`, false, []string{"undefined: undefined", "0 passed"}},
		{"no test", `func TestMain(*testing.M) {}`, false, []string{"didn't run: TestFine", "0 passed"}},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			tr := newTrial(t, "x", pass+c.source)
			tr.runBatch(gateBatch(unit))
			tr.wantSummary(c.ok, c.want...)
			if strings.Contains(tr.output.String(), "quiet") {
				t.Errorf("the output of a passed test is printed:\n%s", tr.output)
			}
		})
	}
}

// With -count, a round that passes must not hide the output of another round.
func TestRoundsOfOneTest(t *testing.T) {
	const (
		run   = `{"Action":"run","Test":"TestA"}` + "\n"
		cause = `{"Action":"output","Test":"TestA","Output":"the cause"}` + "\n"
		pass  = `{"Action":"pass","Test":"TestA"}` + "\n"
		fail  = `{"Action":"fail","Test":"TestA"}` + "\n"
	)
	for name, events := range map[string]string{"crash": run + pass + run + cause, "failure": run + cause + fail + run + pass} {
		_, records := parseEvents(events)
		if got := judgeTest("TestA", records).failedOutput; !strings.Contains(got, "the cause") {
			t.Errorf("%s: the output is %q", name, got)
		}
	}
}
