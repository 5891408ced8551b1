package simrack

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"berth/runtime"
	"berth/test/support/tier"
)

// crossValidates has the program "folds", which logs each of its slash-separated losses as Lightning would log a fold.
var crossValidates = map[string]Program{"folds": func(_ context.Context, spec runtime.Spec) int {
	dir := HostPath(spec, runtime.ResultsPath)
	var err error
	for fold, loss := range strings.Split(spec.Args[1], "/") {
		err = errors.Join(err, writeResult(dir, fmt.Sprintf("version_%d/metrics.csv=step,loss\n1,9\n2,%s\n", fold, loss)))
	}
	if err != nil {
		return 1
	}
	return 0
}}

func TestSweepIsNotRankedByItsLastFold(t *testing.T) {
	tier.Gate(t)
	Run(t, Config{Servers: 1, Programs: crossValidates}, func(t *testing.T, r *Rack) {
		anna := newCheckout(r.Hosts[0].AddMember("anna"), "true")

		// The last task has only finished one fold, so its metric has the plain name.
		anna.do("run grid --sweep losses=1.26/0.1,0.2/0.22,0.5 --image " + Image + " -- folds {losses}")
		anna.want("job metrics grid --sort loss", `exit code.*"loss" could mean several runs: run1/loss, run2/loss`)
		anna.want("job metrics grid --sort run1/loss", "grid_1.*grid_0.*grid_2")
	})
}

// logsLosses has the program "losses", which logs each of its slash-separated values at a step of its own.
var logsLosses = map[string]Program{"losses": func(_ context.Context, spec runtime.Spec) int {
	var log strings.Builder
	for step, loss := range strings.Split(spec.Args[1], "/") {
		fmt.Fprintf(&log, "{\"step\":%d,\"val_loss\":%s}\n", step, loss)
	}
	if err := writeResult(HostPath(spec, runtime.ResultsPath), "metrics.jsonl="+log.String()); err != nil {
		return 1
	}
	return 0
}}

func TestSweepIsNotRankedByAValueBeforeNull(t *testing.T) {
	tier.Gate(t)
	Run(t, Config{Servers: 1, Programs: logsLosses}, func(t *testing.T, r *Rack) {
		anna := newCheckout(r.Hosts[0].AddMember("anna"), "true")

		// The first task diverged. The last one measures at every other step.
		anna.do("run grid --sweep v=0.2/null,0.9/0.4,null/0.5/null/0.3/null --image " + Image + " -- losses {v}")
		anna.want("job metrics grid --sort val_loss", `grid_2[^\n]* 0.3\ngrid_1[^\n]* 0.4\ngrid_0[^\n]* NaN`)
	})
}

// reportsMetrics has the program "report", which writes $METRICS to its metrics file. It deletes the file for "none",
// and leaves it alone for "same".
var reportsMetrics = map[string]Program{"report": func(_ context.Context, spec runtime.Spec) int {
	dir := HostPath(spec, runtime.ResultsPath)
	var err error
	for _, variable := range spec.Env {
		metrics, found := strings.CutPrefix(variable, "METRICS=")
		switch {
		case !found || metrics == "same":
		case metrics == "none":
			err = os.Remove(filepath.Join(dir, "metrics.json"))
		default:
			err = writeResult(dir, "metrics.json="+metrics)
		}
	}
	if err != nil {
		return 1
	}
	return 0
}}

// A job that had finished and runs again must not mix its metrics with the earlier ones.
func TestRerunHasOnlyItsOwnMetrics(t *testing.T) {
	tier.Gate(t)
	Run(t, Config{Servers: 1, Programs: reportsMetrics}, func(t *testing.T, r *Rack) {
		anna := r.Hosts[0].AddMember("anna")
		submit(anna, "job", "-e", `METRICS={"val_loss":0.125,"test_acc":0.95}`, "--", "report")
		anna.do("wait job")

		for _, rerun := range []struct{ metrics, want, stale string }{
			{"same", "0.95", "NaN"},
			{`{"val_loss":0.875}`, "0.875", "0.95"},
			{"none", "", "0.875"},
		} {
			anna.Berth("start", "job", "--yes", "-e", "METRICS="+rerun.metrics)
			anna.do("wait job")
			text, _ := anna.TryBerth(t.Context(), "job", "metrics", "job") // it may fail if there are none
			if !strings.Contains(text, rerun.want) || strings.Contains(text, rerun.stale) {
				t.Errorf("metrics after a rerun with %s:\n%s\nwant %q and not %q", rerun.metrics, text, rerun.want, rerun.stale)
			}
		}
	})
}
