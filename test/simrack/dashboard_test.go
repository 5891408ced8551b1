package simrack

import (
	"fmt"
	"math"
	"slices"
	"strings"
	"testing"
	"time"

	"berth/runtime/runtimetest"
	"berth/test/support/grafana"
	"berth/test/support/prometheus"
	"berth/test/support/tier"
)

// noData stands for a chart or table whose queries have no result.
const noData = "no data"

// dashboard evaluates the panels of packaging/grafana/berth.json.
type dashboard struct {
	server *prometheus.Server
	panels []grafana.Panel
}

// TestDashboardShowsWhatHappened scrapes a cluster through a scripted day, loads the scrapes into a real Prometheus, and
// compares the dashboard's panels with the script.
func TestDashboardShowsWhatHappened(t *testing.T) {
	tier.Full(t, "clients")

	d := &day{}
	withModelServers(t, Config{Servers: 3, Workers: 1}, func(_ *testing.T, m *modelServers) {
		d.modelServers = m
		d.run()
	})
	board := dashboard{
		server: prometheus.Start(t, "../../build", &d.recording),
		panels: grafana.Panels(t, "../../packaging/grafana/berth.json"),
	}

	for _, m := range d.moments {
		t.Run(m.name, func(t *testing.T) {
			t.Log("at", m.at.UTC().Format(time.RFC3339))
			for _, panel := range board.panels {
				got := board.show(t, &panel, m.at)
				if panel.GridPos.Y < grafana.FirstScreenHeight && got != m.want[panel.Title] {
					t.Errorf("%s shows %q, want %q", panel.Title, got, m.want[panel.Title])
				}
				if m.want["Leader"] == "Elected (green)" && (got == noData || got == grafana.Unknown) {
					t.Errorf("%s has no data", panel.Title)
				}
			}
		})
	}

	t.Run("nothing counts twice during a leader change", func(t *testing.T) {
		twoLeaders := false
		for elapsed := time.Duration(0); elapsed < 90*time.Second; elapsed += 3 * time.Second {
			at := d.leaderChange.Add(elapsed)
			if len(board.server.Query(t, "berth_raft_leader == 1", at)) > 1 {
				twoLeaders = true
			}

			if got := board.show(t, board.panel(t, "Waiting runs"), at); got != "1 (yellow)" {
				t.Errorf("after %s, Waiting runs shows %s, want 1", elapsed, got)
			}

			var gpus float64
			for _, count := range board.series(t, board.panel(t, "GPUs"), at, time.Minute) {
				gpus += count
			}
			if gpus != 8 {
				t.Errorf("after %s, the chart has %v GPUs, want 8", elapsed, gpus)
			}

			// Joins fail if they find a series twice.
			board.show(t, board.panel(t, "Problems"), at)
		}
		if !twoLeaders {
			t.Error("Prometheus never had the metrics of two leaders")
		}
	})

	t.Run("bars add up to what happened", func(t *testing.T) {
		end := d.moments[len(d.moments)-1].at
		for title, want := range map[string]string{
			"Finished runs":     "1 failed, 2 succeeded",
			"Image pulls":       "1 pulls",
			"Starts denied":     "1 WORKSPACE_DAILY_BUDGET_EXCEEDED",
			"GPU driver errors": "1 " + d.brokenGPUHost,
		} {
			for _, step := range []time.Duration{time.Minute, 5 * time.Minute} {
				if got := board.addUp(t, board.panel(t, title), d.start, end, step); got != want {
					t.Errorf("with bars of %s, %s shows %q, want %q", step, title, got, want)
				}
			}
		}
	})
}

func (b dashboard) panel(t *testing.T, title string) *grafana.Panel {
	t.Helper()
	i := slices.IndexFunc(b.panels, func(p grafana.Panel) bool { return p.Title == title })
	if i < 0 {
		t.Fatalf("the dashboard has no panel %q", title)
	}
	return &b.panels[i]
}

// show describes what a panel shows at a point in time.
func (b dashboard) show(t *testing.T, panel *grafana.Panel, at time.Time) string {
	t.Helper()
	if panel.Type == "timeseries" {
		return describeSeries(b.series(t, panel, at, time.Minute))
	}

	samples := b.server.Query(t, panel.Targets[0].Query(time.Minute), at)
	switch {
	case panel.Type == "table":
		return describeProblems(samples)
	case len(samples) == 0:
		return panel.DisplayNoData()
	case len(samples) > 1:
		return fmt.Sprint("several values: ", samples)
	default:
		return panel.Display(samples[0].Value)
	}
}

// series returns the values of a chart at a point in time, by their names in the legend.
func (b dashboard) series(t *testing.T, panel *grafana.Panel, at time.Time, step time.Duration) map[string]float64 {
	t.Helper()
	values := map[string]float64{}
	for _, target := range panel.Targets {
		for _, sample := range b.server.Query(t, target.Query(step), at) {
			values[target.Legend(sample.Labels)] += sample.Value
		}
	}
	return values
}

// addUp describes the sums of a chart's bars, each of which must be a whole number.
func (b dashboard) addUp(t *testing.T, panel *grafana.Panel, start, end time.Time, step time.Duration) string {
	t.Helper()
	sums := map[string]float64{}
	for at := start; at.Before(end.Add(step)); at = at.Add(step) {
		for name, value := range b.series(t, panel, at, step) {
			if value != math.Trunc(value) || value < 0 {
				t.Errorf("%s has a bar of %v %s", panel.Title, value, name)
			}
			sums[name] += value
		}
	}
	return describeSeries(sums)
}

// describeSeries lists the values that aren't 0, such as "1 idle, 7 free".
func describeSeries(values map[string]float64) string {
	if len(values) == 0 {
		return noData
	}

	var parts []string
	for name, value := range values {
		if value != 0 {
			parts = append(parts, fmt.Sprint(value, " ", name))
		}
	}
	slices.Sort(parts)
	return strings.Join(parts, ", ")
}

func describeProblems(rows []prometheus.Sample) string {
	if len(rows) == 0 {
		return noData
	}

	var problems []string
	for _, row := range rows {
		problem := row.Labels["problem"]
		if node := row.Labels["node_name"]; node != "" {
			problem += " on " + node
		}
		problems = append(problems, problem)
	}
	slices.Sort(problems)
	return strings.Join(problems, ", ")
}

// TestMetricsOfTheDashboard checks the metrics that the dashboard depends on, without Prometheus.
func TestMetricsOfTheDashboard(t *testing.T) {
	withModelServers(t, Config{Servers: 1}, func(t *testing.T, m *modelServers) {
		h := m.Hosts[0]
		wantMetrics := func(lines ...string) {
			t.Helper()
			scrape := scrapeMetrics(h)
			for _, line := range lines {
				if !strings.Contains(scrape, "\n"+line+"\n") {
					t.Errorf("the scrape lacks %s", line)
				}
			}
		}

		// A single node has nowhere to store backups, and the image is already there.
		anna := h.AddMember("anna")
		upService(anna, "chat", "--gpus", "1")
		wantMetrics("berth_backups_enabled 0", "berth_agent_image_pulls_total 0", `berth_services{status="running"} 1`)

		const remoteImage = "registry.example/notebook:1"
		h.Containers.Offer(runtimetest.Remote{Reference: remoteImage})
		h.do("up notebook --gpus 0 --image " + remoteImage)
		h.do("admin cluster set --key-saved --bucket " + BucketURL)
		wantMetrics("berth_backups_enabled 1", "berth_cluster_key_saved 1", "berth_agent_image_pulls_total 1")

		// Only the allocated GPU counts as idle.
		run, _ := anna.AwaitRunning("chat", 1)
		held := run.Devices[0].UUID
		free := h.GPUs[1-slices.Index(h.GPUs, held)]
		stopAllWork(h)
		time.Sleep(90 * time.Second)
		wantMetrics(`berth_device_idle_seconds{device="` + free + `"} 0`)
		wantResponse(t, scrapeMetrics(h), `berth_device_idle_seconds\{device="`+held+`"\} [6-9]\d\b`)

		// A broken GPU isn't free, although no run holds it.
		breakGPU(h, free)
		wantMetrics(`berth_devices_by_status{status="allocated"} 1`, `berth_devices_by_status{status="down"} 1`,
			`berth_devices_by_status{status="free"} 0`)

		// A service that sleeps isn't down, but one that stays off after a crash is.
		anna.do("set chat --restart never")
		awaitSleep(anna, "chat")
		wantMetrics(`berth_services{status="sleeping"} 1`, `berth_services{status="down"} 0`)
		anna.ask("chat", "crash")
		time.Sleep(time.Second)
		wantMetrics(`berth_services{status="down"} 1`)
	})
}
