package packaging_test

import (
	"encoding/json"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"berth/test/support/need"
	"berth/test/support/tier"

	"go.yaml.in/yaml/v3"
)

// families returns the names and label names of all series in the golden scrape. A histogram
// has three series.
func families(t *testing.T) map[string]map[string]bool {
	t.Helper()
	raw, err := os.ReadFile("../metrics/testdata/scrape.txt")
	if err != nil {
		t.Fatal(err)
	}
	all := map[string]map[string]bool{
		// These come from Prometheus itself and from its Go library.
		"up": {}, "process_start_time_seconds": {},
	}
	line := regexp.MustCompile(`^(\w+)(?:\{(.*)\})? `)
	label := regexp.MustCompile(`(\w+)="`)
	for text := range strings.Lines(string(raw)) {
		if m := line.FindStringSubmatch(text); m != nil {
			if all[m[1]] == nil {
				all[m[1]] = map[string]bool{}
			}
			for _, l := range label.FindAllStringSubmatch(m[2], -1) {
				all[m[1]][l[1]] = true
			}
		}
	}
	return all
}

var (
	selector = regexp.MustCompile(`\b((?:berth|process|go|DCGM)_\w+|up)\b(?:\{([^}]*)\})?`)
	idLabel  = regexp.MustCompile(`\$labels\.(instance|device|node|workspace)\b`)
	matcher  = regexp.MustCompile(`(\w+)(?:=~|!~|!=|=)"`)
)

// checkExpr checks that the golden scrape has all metrics and labels of an expression.
func checkExpr(t *testing.T, where, expr string, known map[string]map[string]bool) {
	t.Helper()
	found := selector.FindAllStringSubmatch(expr, -1)
	if len(found) == 0 {
		t.Errorf("%s: %s asks for nothing", where, expr)
	}
	for _, m := range found {
		labels, ok := known[m[1]]
		if !ok {
			t.Errorf("%s: there is no metric %s", where, m[1])
			continue
		}
		for _, l := range matcher.FindAllStringSubmatch(m[2], -1) {
			if !labels[l[1]] && l[1] != "job" && l[1] != "instance" {
				t.Errorf("%s: %s has no label %s", where, m[1], l[1])
			}
		}
	}
}

type rule struct {
	Alert       string            `yaml:"alert,omitempty"`
	Record      string            `yaml:"record,omitempty"`
	Expr        string            `yaml:"expr"`
	Labels      map[string]string `yaml:"labels,omitempty"`
	Annotations map[string]string `yaml:"annotations,omitempty"`
}

type ruleFile struct {
	Groups []ruleGroup `yaml:"groups"`
}

type ruleGroup struct {
	Name  string `yaml:"name"`
	Rules []rule `yaml:"rules"`
}

func readYAML(t *testing.T, path string, into any) {
	t.Helper()
	raw, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	if err := yaml.Unmarshal(raw, into); err != nil {
		t.Fatalf("%s: %v", path, err)
	}
}

func promtool(t *testing.T, args ...string) {
	t.Helper()
	need.Programs(t, "promtool")
	if out, err := exec.Command("promtool", args...).CombinedOutput(); err != nil {
		t.Errorf("promtool %s: %v\n%s", strings.Join(args, " "), err, out)
	}
}

func TestAlerts(t *testing.T) {
	tier.Gate(t)
	const file = "prometheus/alerts.yml"
	promtool(t, "check", "rules", file)
	promtool(t, "test", "rules", "prometheus/alerts_test.yml")
	var alerts ruleFile
	readYAML(t, file, &alerts)
	var tests struct {
		Tests []struct {
			Name string `yaml:"name"`
		} `yaml:"tests"`
	}
	readYAML(t, "prometheus/alerts_test.yml", &tests)
	known := families(t)
	for _, group := range alerts.Groups {
		for _, r := range group.Rules {
			if checkExpr(t, r.Alert+r.Record, r.Expr, known); r.Record != "" {
				continue
			}
			if summary := r.Annotations["summary"]; idLabel.MatchString(summary) {
				t.Errorf("%s: the summary has an address or an ID instead of a name: %s", r.Alert, summary)
			}
			if r.Annotations["summary"] == "" || r.Annotations["description"] == "" || r.Labels["severity"] == "" {
				t.Errorf("%s: no summary, description or severity", r.Alert)
			}
			for _, name := range []string{r.Alert, r.Alert + ", silent"} {
				if !slices.ContainsFunc(tests.Tests, func(test struct {
					Name string `yaml:"name"`
				}) bool {
					return test.Name == name
				}) {
					t.Errorf("alerts_test.yml has no test %q", name)
				}
			}
		}
	}
}

type panel struct {
	Title   string         `json:"title"`
	Type    string         `json:"type"`
	ID      int            `json:"id"`
	GridPos map[string]int `json:"gridPos"`
	Targets []struct {
		Expr       string            `json:"expr"`
		Legend     string            `json:"legendFormat"`
		Datasource map[string]string `json:"datasource"`
	} `json:"targets"`
	Transformations []struct {
		Options struct {
			HiddenColumns map[string]bool `json:"excludeByName"`
		} `json:"options"`
	} `json:"transformations"`
}

// All queries of the dashboard are valid PromQL, use existing metrics, and go to the data
// source that the user has selected.
func TestDashboard(t *testing.T) {
	tier.Gate(t)
	raw, err := os.ReadFile("grafana/berth.json")
	if err != nil {
		t.Fatal(err)
	}
	var board struct {
		Panels     []panel `json:"panels"`
		Templating struct {
			List []struct {
				Name string `json:"name"`
			} `json:"list"`
		} `json:"templating"`
	}
	if err := json.Unmarshal(raw, &board); err != nil {
		t.Fatal(err)
	}
	known, ids, group := families(t), map[int]bool{}, ruleGroup{Name: "dashboard"}
	variables := map[string]string{"$__interval": "5m"}
	for _, v := range board.Templating.List {
		variables["$"+v.Name] = "x"
	}
	for _, p := range board.Panels {
		if ids[p.ID] || p.GridPos["x"]+p.GridPos["w"] > 24 {
			t.Errorf("panel %q: its id is used twice, or it is wider than the page", p.Title)
		}
		ids[p.ID] = true
		if p.Type != "row" && len(p.Targets) == 0 {
			t.Errorf("panel %q shows nothing", p.Title)
		}
		for _, target := range p.Targets {
			if target.Datasource["uid"] != "${datasource}" {
				t.Errorf("panel %q has a data source of its own: %v", p.Title, target.Datasource)
			}
			checkExpr(t, p.Title, target.Expr, known)
			expr := target.Expr
			for _, name := range slices.Backward(slices.Sorted(maps.Keys(variables))) {
				expr = strings.ReplaceAll(expr, name, variables[name])
			}
			if strings.Contains(strings.ReplaceAll(expr, "$1", ""), "$") { // $1 belongs to label_replace
				t.Errorf("panel %q uses a variable that there isn't: %s", p.Title, target.Expr)
			}
			group.Rules = append(group.Rules, rule{Record: "panel:" + strings.Repeat("x", len(group.Rules)+1), Expr: expr})
		}
	}
	out, err := yaml.Marshal(ruleFile{Groups: []ruleGroup{group}})
	if err != nil {
		t.Fatal(err)
	}
	file := filepath.Join(t.TempDir(), "dashboard.yml")
	if err := os.WriteFile(file, out, 0o600); err != nil {
		t.Fatal(err)
	}
	promtool(t, "check", "rules", "--lint=none", file)
}

func TestExampleOfPrometheus(t *testing.T) {
	tier.Gate(t)
	promtool(t, "check", "config", "--syntax-only", "../docs/examples/prometheus.yml")
}

// docs/reference/metrics.md has the same metrics and help texts as the golden scrape.
func TestMetricsAreDocumented(t *testing.T) {
	raw, err := os.ReadFile("../docs/reference/metrics.md")
	if err != nil {
		t.Fatal(err)
	}
	scrape, err := os.ReadFile("../metrics/testdata/scrape.txt")
	if err != nil {
		t.Fatal(err)
	}
	listed := map[string]string{}
	for _, m := range regexp.MustCompile("(?m)^\\| `((?:berth|DCGM)_\\w+)` \\| [^|]* \\| (.*) \\|$").FindAllStringSubmatch(string(raw), -1) {
		if _, twice := listed[m[1]]; twice {
			t.Errorf("docs/reference/metrics.md lists %s twice", m[1])
		}
		listed[m[1]] = m[2]
	}
	for _, m := range regexp.MustCompile(`(?m)^# HELP (\w+) (.*)$`).FindAllStringSubmatch(string(scrape), -1) {
		if listed[m[1]] != m[2] {
			t.Errorf("docs/reference/metrics.md says of %s %q, and /metrics %q", m[1], listed[m[1]], m[2])
		}
		delete(listed, m[1])
	}
	for name := range listed {
		t.Errorf("docs/reference/metrics.md lists %s, which there isn't", name)
	}
}
