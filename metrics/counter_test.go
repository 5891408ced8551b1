package metrics_test

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"berth/gpu"
	"berth/gpu/gputest"
	"berth/metrics"
	"berth/model"
	"berth/state"
)

// bornAboveZero has the counters whose series can first appear with a value above 0, and the reason. Each needs a query
// of its own in docs/reference/metrics.md.
var bornAboveZero = map[string]string{
	"berth_api_requests_total":         "there are too many combinations of route, method and status",
	"berth_run_completions_total":      "a run can end with any reason",
	"berth_device_ecc_errors_total":    "the driver counts it",
	"berth_device_energy_joules_total": "the driver counts it",
	"berth_device_pcie_replays_total":  "the driver counts it",
}

// countedSeries matches the names of berth's counters, and of the counts of its histograms.
var countedSeries = regexp.MustCompile(`^berth_\w+_(total|count)$`)

func readFile(t *testing.T, path string) string {
	t.Helper()
	raw, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return string(raw)
}

// idleScrape returns the series of a leader on which nothing has happened yet. It has the workspaces and the GPUs of
// the golden scrape.
func idleScrape(t *testing.T) map[string]float64 {
	w := newWorld(t)
	w.applyAsAdmin(&state.CreateWorkspace{ID: "ws-2", Slug: "two", Plan: model.PlanEnterprise})
	w.applyAsAdmin(&state.CreateWorkspace{ID: "ws-3", Slug: "three", Plan: model.PlanEnterprise})

	driver := &reader{Fake: gputest.New("Tesla T4", 1), devices: []gpu.Info{{UUID: "GPU-c"}}}
	c := config(w, "node-1", driver)
	c.Raft = func() metrics.Raft { return metrics.Raft{Leader: true, HasLeader: true} }
	c.Agent = func() metrics.Agent { return metrics.Agent{} }
	c.Deliveries = func() map[string]metrics.DeliveryCount { return map[string]metrics.DeliveryCount{"slack": {}} }

	m := metrics.New(c)
	if _, err := m.ObserveDriver(driver).Inventory(t.Context()); err != nil {
		t.Fatal(err)
	}
	return series(t, scrape(t, m))
}

// Every series that counts something in the golden scrape is exported as 0 before anything has happened. Otherwise
// Prometheus would miss its first increment.
func TestCountersStartAtZero(t *testing.T) {
	idle := idleScrape(t)
	for name := range series(t, readFile(t, goldenFile)) {
		if !countedSeries.MatchString(family(name)) || bornAboveZero[family(name)] != "" {
			continue
		}
		if value, exported := idle[name]; !exported || value != 0 {
			t.Errorf("%s doesn't start at 0. List its labels' values, as counter.go describes", name)
		}
	}
}

// A counter without series would be missing from the golden scrape, and so escape TestCountersStartAtZero.
func TestNoCounterEscapesTheCheck(t *testing.T) {
	files, err := filepath.Glob("*.go")
	if err != nil {
		t.Fatal(err)
	}

	golden := readFile(t, goldenFile)
	counterName := regexp.MustCompile(`"(\w+_total)"`)
	vecConstructor := regexp.MustCompile(`\.New(Counter|Histogram|Summary)Vec\(`)
	for _, file := range files {
		if strings.HasSuffix(file, "_test.go") || file == "counter.go" {
			continue
		}

		source := readFile(t, file)
		if vecConstructor.MatchString(source) {
			t.Errorf("%s creates a counter or histogram with labels. Use the functions in counter.go", file)
		}
		for _, match := range counterName.FindAllStringSubmatch(source, -1) {
			if !strings.Contains(golden, match[1]+" counter\n") {
				t.Errorf("%s: the golden scrape has no counter %s", file, match[1])
			}
		}
	}
}

func TestCountersBornAboveZeroHaveAQuery(t *testing.T) {
	_, section, _ := strings.Cut(readFile(t, "../docs/reference/metrics.md"), "\n## Query counters\n")
	section, _, _ = strings.Cut(section, "\n## ")
	for name := range bornAboveZero {
		if !strings.Contains(section, name) {
			t.Errorf("the section \"Query counters\" doesn't say how to query %s", name)
		}
	}
}

// While a leader replays its log, the state has old counts. Prometheus would take them for a reset.
func TestStoredCountersWaitForTheLog(t *testing.T) {
	ready := make(chan struct{})
	c := config(newWorld(t), "node-1", &reader{Fake: gputest.New("Tesla T4", 1)})
	c.Ready = ready
	m := metrics.New(c)
	stored := func() map[string]float64 {
		return seriesOf(series(t, scrape(t, m)), "berth_admission_denials_total", "berth_workspace_spent_usd_total")
	}

	if got := stored(); len(got) != 0 {
		t.Errorf("before the state has caught up: %v", got)
	}

	close(ready)
	if got := stored(); len(got) != len(model.AdmissionCodes)+1 {
		t.Errorf("after the state has caught up: %v", got)
	}
}
