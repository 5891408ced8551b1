package packaging_test

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"berth/test/support/grafana"
	"berth/test/support/tier"

	"go.yaml.in/yaml/v3"
)

const dashboardFile = "packaging/grafana/berth.json"

func readPanels(t *testing.T) []panel {
	t.Helper()
	var board struct{ Panels []panel }
	if err := json.Unmarshal([]byte(readAll(t, false, dashboardFile)), &board); err != nil {
		t.Fatal(err)
	}
	return board.Panels
}

// idLabels are the labels whose values are ids or addresses.
var idLabels = []string{"device", "instance", "instance_id", "node", "parent", "run", "workspace"}

var legendLabel = regexp.MustCompile(`\{\{\s*(\w+)\s*\}\}`)

func TestLegendsHaveNames(t *testing.T) {
	for _, p := range readPanels(t) {
		for _, target := range p.Targets {
			if p.Type == "timeseries" && target.Legend == "" {
				t.Errorf("panel %q has a query without a legend, so Grafana shows all labels", p.Title)
			}
			for _, label := range legendLabel.FindAllStringSubmatch(target.Legend, -1) {
				if slices.Contains(idLabels, label[1]) {
					t.Errorf("the legend of panel %q shows the label %s, which is an id or an address", p.Title, label[1])
				}
			}
		}
	}
}

// The counters of money and idle time grow once a minute, so their rate in a short window jumps.
func TestNoShortRateOfCharges(t *testing.T) {
	shortWindow := regexp.MustCompile(`\w+_(usd|idle_gpu_seconds)_total(\{[^}]*\})?\[(\$|\d+[sm])`)
	for _, query := range shortWindow.FindAllString(readAll(t, false, dashboardFile)+readAll(t, false, "packaging/prometheus/alerts.yml"), -1) {
		t.Errorf("%s…: use a window of hours, or berth_workspace_cost_rate_usd_per_hour", query)
	}
}

// A stat must not look healthy when berthd is down, whether by its base color or by showing an old value.
func TestStatsShowUnknownWithoutData(t *testing.T) {
	for _, p := range grafana.Panels(t, "../"+dashboardFile) {
		if p.Type != "stat" {
			continue
		}

		if got := p.DisplayNoData(); got != grafana.Unknown {
			t.Errorf("without data, panel %q shows %s, want %s", p.Title, got, grafana.Unknown)
		}
		if !p.Targets[0].Instant {
			t.Errorf("panel %q has a range query, so it would keep showing its last value", p.Title)
		}
	}
}

// Prometheus extrapolates increase and rate, which turns one run into a fraction.
func TestPanelsDoNotExtrapolate(t *testing.T) {
	extrapolates := regexp.MustCompile(`\b(increase|rate|delta)\(`)
	for _, p := range readPanels(t) {
		for _, target := range p.Targets {
			if extrapolates.MatchString(target.Expr) {
				t.Errorf("panel %q extrapolates; subtract the counter's earlier value instead", p.Title)
			}
		}
	}
}

// After a leader change, Prometheus has the gauges of two leaders until it scrapes the old one again.
func TestSumsUseOneLeader(t *testing.T) {
	leaderOnly := regexp.MustCompile(`(?m)^# HELP (\w+) .*Leader only\.$`)
	for _, help := range leaderOnly.FindAllStringSubmatch(readAll(t, false, "metrics/testdata/scrape.txt"), -1) {
		summed := regexp.MustCompile(`sum(?: by \([^)]*\) )?\(+` + help[1] + `\{[^}]*\}( and on \(instance\) topk\(1, berth_raft_term)?`)
		for _, p := range readPanels(t) {
			for _, target := range p.Targets {
				for _, match := range summed.FindAllStringSubmatch(target.Expr, -1) {
					if match[1] == "" {
						t.Errorf("panel %q sums %s without selecting the newest leader", p.Title, help[1])
					}
				}
			}
		}
	}
}

// Grafana's palette goes by the order of the series, so it can paint "down" green.
func TestStatusesHaveTheirColors(t *testing.T) {
	want := map[string]string{
		"down": "red", "failed": "red", "idle": "orange", "in use": "green", "running": "green", "succeeded": "green",
	}
	for _, p := range grafana.Panels(t, "../"+dashboardFile) {
		for _, target := range p.Targets {
			name := target.LegendFormat
			if color, ok := want[name]; ok && p.SeriesColor(name) != color {
				t.Errorf("in panel %q, %s has the color %q, want %s", p.Title, name, p.SeriesColor(name), color)
			}
		}
	}
}

// checksOf returns queries whose only result is 1 without labels if a query of the panel has a result, the result has
// the labels of the legend, and a table has no visible column with ids.
func checksOf(p *panel, expr, legend string) []string {
	checks := []string{"group(" + expr + ")"}
	for _, label := range legendLabel.FindAllStringSubmatch(legend, -1) {
		checks = append(checks, fmt.Sprintf("group((%s) unless on (%s) vector(1))", expr, label[1]))
	}
	if p.Type == "table" {
		visible := slices.Clone(idLabels)
		for _, change := range p.Transformations {
			visible = slices.DeleteFunc(visible, func(label string) bool { return change.Options.HiddenColumns[label] })
		}
		checks = append(checks, fmt.Sprintf("group by (%s) (%s)", strings.Join(visible, ", "), expr))
	}
	return checks
}

// Prometheus evaluates each query on the golden scrape, and each query must pass checksOf. The series with names of
// hosts come from another instance than all other series, as the leader sends them for workers.
func TestDashboardShowsData(t *testing.T) {
	tier.Gate(t)
	var series, queries []map[string]any
	scrape := readAll(t, false, "metrics/testdata/scrape.txt") + "up 1\n"
	for line := range strings.Lines(scrape) {
		if strings.HasPrefix(line, "#") || strings.HasPrefix(line, "DCGM_") {
			continue
		}
		end := strings.LastIndex(line, " ")
		name, labels, _ := strings.Cut(strings.TrimSuffix(line[:end], "}"), "{")
		instance, values := "worker", strings.TrimSpace(line[end:])+"x10"
		if name == "berth_node_info" || name == "berth_device_info" {
			instance = "leader"
		}
		if strings.HasSuffix(name, "_total") {
			values = "0+1x10"
		}
		series = append(series, map[string]any{"series": fmt.Sprintf(`%s{job="berth",instance=%q,%s}`, name, instance, labels), "values": values})
	}
	variables := strings.NewReplacer("$__interval", "5m", "$job", "berth")
	for _, p := range readPanels(t) {
		for _, target := range p.Targets {
			for _, check := range checksOf(&p, variables.Replace(target.Expr), target.Legend) {
				queries = append(queries, map[string]any{"expr": check, "eval_time": "10m", "exp_samples": []map[string]any{{"labels": "{}", "value": 1}}})
			}
		}
	}
	out, err := yaml.Marshal(map[string]any{"tests": []map[string]any{{"interval": "1m", "input_series": series, "promql_expr_test": queries}}})
	if err != nil {
		t.Fatal(err)
	}
	file := filepath.Join(t.TempDir(), "dashboard_test.yml")
	if err := os.WriteFile(file, out, 0o600); err != nil {
		t.Fatal(err)
	}
	promtool(t, "test", "rules", file)
}
