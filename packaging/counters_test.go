package packaging_test

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"berth/test/support/tier"

	"go.yaml.in/yaml/v3"
)

// Each alert that uses a counter, directly or through a recorded increase, has a test with the counter's first
// increment.
func TestAlertsOnCountersHaveFirstIncrementTests(t *testing.T) {
	usesCounter := regexp.MustCompile(`_(total|count|sum|bucket)\b|:increase`)
	tests := readAll(t, false, "packaging/prometheus/alerts_test.yml")
	for name, r := range readAlerts(t) {
		want := name + ", first increment"
		if usesCounter.MatchString(r.Expr) && !strings.Contains(tests, "- name: "+want+"\n") {
			t.Errorf("alerts_test.yml has no test %q", want)
		}
	}
}

// The example queries in the metric reference are valid PromQL and use existing metrics.
func TestExampleQueries(t *testing.T) {
	tier.Gate(t)
	reference := readAll(t, false, "docs/reference/metrics.md")
	known := families(t)

	group := ruleGroup{Name: "examples"}
	for _, match := range regexp.MustCompile("(?s)```promql\n(.*?)```").FindAllStringSubmatch(reference, -1) {
		checkExpr(t, "docs/reference/metrics.md", match[1], known)
		group.Rules = append(group.Rules, rule{Record: "example", Expr: match[1]})
	}

	out, err := yaml.Marshal(ruleFile{Groups: []ruleGroup{group}})
	if err != nil {
		t.Fatal(err)
	}
	file := filepath.Join(t.TempDir(), "examples.yml")
	if err := os.WriteFile(file, out, 0o600); err != nil {
		t.Fatal(err)
	}
	promtool(t, "check", "rules", "--lint=none", file)
}
