package packaging_test

import (
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"berth/docs/runbooks"
	"berth/model"
)

// readAll returns the contents of all files that match patterns below the root of the repository. It leaves out
// either the tests or all other files.
func readAll(t *testing.T, wantsTests bool, patterns ...string) string {
	t.Helper()
	var all strings.Builder
	for _, pattern := range patterns {
		names, err := filepath.Glob("../" + pattern)
		if err != nil || len(names) == 0 {
			t.Fatalf("no file matches %s: %v", pattern, err)
		}
		for _, name := range names {
			if strings.HasSuffix(name, "_test.go") != wantsTests {
				continue
			}
			raw, err := os.ReadFile(name)
			if err != nil {
				t.Fatal(err)
			}
			all.Write(raw)
		}
	}
	return all.String()
}

func readAlerts(t *testing.T) map[string]rule {
	var file ruleFile
	readYAML(t, "prometheus/alerts.yml", &file)
	alerts := map[string]rule{}
	for _, group := range file.Groups {
		for _, r := range group.Rules {
			if r.Record != "" {
				continue
			}
			alerts[r.Alert] = r
		}
	}
	return alerts
}

// Each alert names a warning of berth status, and one of the tests of the status provokes that warning. The alert
// names the same runbook as berth status.
func TestEachAlertIsInStatus(t *testing.T) {
	tests := readAll(t, true, "api/server/status_test.go", "metrics/trends_test.go", "*/warnings_test.go", "*/*/warnings_test.go")
	for name, r := range readAlerts(t) {
		code := r.Annotations["status"]
		if code == "" || !regexp.MustCompile(`"((error|warning|info) )?`+code+`( \d+)?"`).MatchString(tests) {
			t.Errorf("%s: no test of berth status expects the warning %q in the annotation status", name, code)
		}
		if book, _ := runbooks.Find(code); r.Annotations["runbook"] != "berth admin runbook "+book.Name || book.Name == "" {
			t.Errorf("%s names the runbook %q, but that for %s is %q", name, r.Annotations["runbook"], code, book.Name)
		}
	}
}

// otherFailures are the reasons of failed runs that are no failed start on a host, each with its cause.
var otherFailures = map[string]string{
	"exited": "program", "exit_unknown": "end", "oom_killed": "program", "child_oom_killed": "program", "pids_limit_reached": "program",
	"storage_full": "program", "max_duration": "limit", "not_ready": "program", "displaced": "restore", "stale_epoch": "restore",
	"image_invalid": "image", "registry_denied": "image", "wrong_platform": "image", "volume_lost": "BerthVolumeLost",
	"inputs_failed": "another job", "unhealthy": "program",
}

// agentFailures returns the reasons with which the agent fails a run.
func agentFailures(t *testing.T) map[string]bool {
	source := readAll(t, false, "agent/*.go", "agent/images/*.go")
	values := map[string]string{}
	for _, m := range regexp.MustCompile(`([rR]eason\w+) += "(\w+)"`).FindAllStringSubmatch(source+readAll(t, false, "agent/*/*.go", "model/*.go"), -1) {
		values[m[1]] = m[2]
	}
	reasons := map[string]bool{}
	use := regexp.MustCompile(`(?:PhaseFailed, |[{ \t]reason: +|\bf\.reason(?:, f\.\w+)* = (?:.*?, )??)(?:\w+\.)?([rR]eason[A-Z]\w+)|Failure\{Reason: (?:"(\w+)"|model\.(\w+))`)
	for _, m := range use.FindAllStringSubmatch(source, -1) {
		reasons[values[m[1]+m[3]]+m[2]] = true
	}
	return reasons
}

// A new reason of a failed start gets into berth status, the alert and the guide.
func TestReasonsOfFailedStarts(t *testing.T) {
	listed := slices.Sorted(slices.Values(slices.Concat(model.NodeStartFailures, model.AmbiguousStartFailures)))
	ofAgent := agentFailures(t)
	maps.DeleteFunc(ofAgent, func(reason string, _ bool) bool { return otherFailures[reason] != "" })
	if got := slices.Sorted(maps.Keys(ofAgent)); !slices.Equal(got, listed) {
		t.Errorf("the agent fails starts with\n%q, but the lists in package model have\n%q", got, listed)
	}
	if want := `reason=~"` + strings.Join(listed, "|") + `"`; !strings.Contains(readAlerts(t)["BerthStartsFail"].Expr, want) {
		t.Errorf("BerthStartsFail lacks %s", want)
	}
	guide := readAll(t, false, "docs/reference/reasons.md")
	for _, reason := range listed {
		if !regexp.MustCompile("(?m)^\\| [^|]*`" + reason + "`").MatchString(guide) {
			t.Errorf("the table of reasons in docs/reference/reasons.md lacks %s", reason)
		}
	}
}
