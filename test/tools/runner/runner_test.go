package main

import (
	"context"
	"errors"
	"os"
	"strings"
	"testing"
	"testing/fstest"
	"time"
)

// trial is a runner in a small module, whose tests run with the real go command.
type trial struct {
	*runner
	t      *testing.T
	output *strings.Builder
}

// sourceHead is the first line of the test file of a trial. isRun counts its calls in a file, and so makes a test fail
// in a certain run.
const sourceHead = `package x; import ("os"; "testing"; "berth/test/support/need"; "berth/test/support/tier"); const _, _ = need.DataHelp, tier.InvariantMessage; ` +
	`func isRun(t *testing.T, n int) bool { b, _ := os.ReadFile(t.Name()); os.WriteFile(t.Name(), append(b, 0), 0o600); return len(b)+1 == n }` + "\n"

// newTrial returns a trial with one test file in the package pkg.
func newTrial(t *testing.T, pkg, source string) trial {
	t.Helper()
	dir, output := t.TempDir(), &strings.Builder{}
	err := errors.Join(os.CopyFS(dir+"/test/support/tier", os.DirFS("../../support/tier")), os.CopyFS(dir+"/test/support/need", os.DirFS("../../support/need")), os.CopyFS(dir, fstest.MapFS{
		"go.mod":           {Data: []byte("module berth\ngo 1.26\n")},
		pkg + "/x_test.go": {Data: []byte(sourceHead + source)},
	}))
	if err != nil {
		t.Fatal(err)
	}
	r, err := newRunner(t.Context(), dir, output)
	if err != nil {
		t.Fatal(err)
	}
	return trial{r, t, output}
}

// wantSummary checks the outcome, and that the summary has some texts.
func (tr trial) wantSummary(ok bool, texts ...string) {
	tr.t.Helper()
	before := tr.output.Len()
	tr.printSummary()
	summary := tr.output.String()[before:]
	if ok != (len(tr.Failed) == 0) || strings.Count(summary, "\n") > 36 {
		tr.t.Errorf("want ok = %v and at most 36 lines:\n%s", ok, summary)
	}
	for _, text := range texts {
		if !strings.Contains(summary, text) {
			tr.t.Errorf("no %q in:\n%s", text, summary)
		}
	}
}

func TestFailedScript(t *testing.T) {
	tr := newTrial(t, "x", "")
	tr.runScript("seq 100; echo no $((6 * 7)); exit 3")
	tr.wantSummary(false, "FAILED seq 100", "no 42\n    exit status 3")
}

func TestSummaryOfManyFailures(t *testing.T) {
	tr := newTrial(t, "x", "")
	for range 100 {
		tr.Failed = append(tr.Failed, problem{Where: "x", Test: "TestBad", Why: strings.Fields("why " + strings.Repeat("more ", 9))})
	}
	tr.wantSummary(false, "FAILED x TestBad\n    why\n", "and 90 more: FAILED x TestBad", "100 failed")
}

func TestInterrupt(t *testing.T) {
	tr := newTrial(t, "x", "func TestFine(t *testing.T) {}")
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	tr.ctx = ctx
	file := tr.dir + "/result.json"
	if err := tr.execute([]string{"test", file}); err != nil || len(tr.Failed) == 0 || tr.load(file) == nil {
		t.Errorf("an interrupted run has passed, or has a result for the gate: %v\n%s", err, tr.output)
	}
}

func TestCPUTimeNeverFailsTheGate(t *testing.T) {
	defer func(steps []step) { gateSteps = steps }(gateSteps)
	gateSteps = []step{func(r *runner) { r.CPU += 2 * time.Hour }}

	tr := newTrial(t, "x", "")
	tr.CPU = time.Hour
	result := tr.dir + "/result.json"
	if err := tr.save(result); err != nil {
		t.Fatal(err)
	}

	if err := tr.runGate(result); err != nil {
		t.Fatal(err)
	}
	tr.wantSummary(true, "the tests used 7200 CPU-s")
}
