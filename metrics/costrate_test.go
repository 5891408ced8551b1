package metrics_test

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"berth/gpu/gputest"
	"berth/metrics"
	"berth/model"
	"berth/state"
	"berth/test/support/need"
	"berth/test/support/tier"
)

// scrapeChargedRun scrapes a leader every 15 seconds for 65 minutes, while a run costs $36 an hour and is charged once
// a minute. It returns the values of each series about the workspace and about Raft.
func scrapeChargedRun(t *testing.T) map[string][]string {
	w := newWorld(t)
	w.node("node-1", "T4")
	w.applyAsAdmin(&state.SetPrice{Resource: "cpu", Amount: 24_000_000})
	w.create("run-1", "ws-1", suggestNode("node-1"), 0) // has 1.5 cores
	w.reportPhases("run-1", "ok", model.PhaseRunning)
	time.Sleep(time.Until(w.clock))
	m := metrics.New(config(w, "node-1", &reader{Fake: gputest.New("Tesla T4", 1)}))
	values := map[string][]string{}
	for lived := time.Duration(0); lived <= 65*time.Minute; lived += 15 * time.Second {
		w.clock = time.Now().Add(-time.Second) // the next command has the present time
		if lived%(10*time.Minute) == 0 {
			w.boots["node-1"] = 0
			w.renew("node-1", "run-1", lived)
		} else if lived%time.Minute == 0 {
			w.mustApply(model.RoleSystem, "", &state.ChargeRuns{Runs: []model.RunLifetime{{Run: "run-1", LivedMS: lived.Milliseconds()}}})
		}
		for name, value := range series(t, scrape(t, m)) {
			if strings.HasPrefix(name, "berth_workspace_") || strings.HasPrefix(name, "berth_raft_") {
				values[name] = append(values[name], fmt.Sprint(value))
			}
		}
		time.Sleep(15 * time.Second)
	}
	return values
}

// queriesOfPanel returns the queries of a panel of the dashboard, for series without a job label.
func queriesOfPanel(t *testing.T, title string) (queries []string) {
	var board struct {
		Panels []struct {
			Title   string
			Targets []struct{ Expr string }
		}
	}
	raw, err := os.ReadFile("../packaging/grafana/berth.json")
	if err == nil {
		err = json.Unmarshal(raw, &board)
	}
	for _, p := range board.Panels {
		for _, target := range p.Targets {
			if p.Title == title {
				queries = append(queries, strings.ReplaceAll(target.Expr, "$job", ""))
			}
		}
	}
	if len(queries) == 0 {
		t.Fatalf("the dashboard has no panel %q (%v)", title, err)
	}
	return queries
}

// Prometheus evaluates the dashboard's queries on real scrapes. At each moment between two charges, the result is
// within 3 % of the price.
func TestPanelOfCostPerHour(t *testing.T) {
	tier.Gate(t)
	need.Programs(t, "promtool")
	type object = map[string]any
	var input, checks []object
	synctest.Test(t, func(t *testing.T) {
		for name, values := range scrapeChargedRun(t) {
			input = append(input, object{"series": name, "values": strings.Join(values, " ")})
		}
	})
	for _, query := range queriesOfPanel(t, "Spend per hour") {
		for second := 5; second < 60; second += 15 {
			checks = append(checks, object{"expr": fmt.Sprintf("clamp_min(abs(sum(%s) - 36), 1)", query),
				"eval_time": fmt.Sprintf("63m%ds", second), "exp_samples": []object{{"labels": "{}", "value": 1}}})
		}
	}
	file := filepath.Join(t.TempDir(), "panel_test.yml")
	text, err := json.Marshal(object{"evaluation_interval": "15s", // promtool loads samples only at these times
		"tests": []object{{"interval": "15s", "input_series": input, "promql_expr_test": checks}}})
	if err == nil {
		err = os.WriteFile(file, text, 0o600)
	}
	if err != nil {
		t.Fatal(err)
	}
	if out, err := exec.Command("promtool", "test", "rules", file).CombinedOutput(); err != nil {
		t.Errorf("promtool: %v\n%s", err, out)
	}
}
