package tenancy

import (
	"bytes"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"berth/api/client"
	"berth/cmd/berth/cli"
	"berth/cmd/berth/output"
	"berth/model"
)

func TestUsageForPeople(t *testing.T) {
	five, day := int64(5_000_000), model.Day(20454)
	at := time.Date(2026, 1, 1, 12, 0, 0, 0, time.UTC)
	u := &model.WorkspaceUsage{
		Slug: "vision", At: at, Spent: 4_000_000, Reserved: 500_000,
		Budgets: []model.BudgetUsage{
			{Budget: "workspace_daily", Day: day, Limit: &five, Spent: 4_000_000, Reserved: 500_000, Left: new(int64), ResetsAt: at.Add(12 * time.Hour)},
			{Budget: "spending_limit", Spent: 4_000_000},
		},
		Concurrency: model.ConcurrencyUsage{Limit: new(int64(10)), Active: 1, Waiting: 2, Holders: []model.ConcurrencyHolder{
			{Run: "r1", Name: "nb", User: "alice", Kind: model.KindInteractive, Phase: model.PhaseRunning, Since: at, Rate: 1_000_000,
				PaidUntil: time.Now().Add(3 * time.Hour)},
		}},
		MonthlyRuns: model.MonthlyUsage{Month: 202601, Runs: 7, ResetsAt: at.AddDate(0, 1, -1).Truncate(24 * time.Hour)},
		DeniedToday: map[model.Code]int64{model.CodeConcurrency: 3}, KillSwitch: "cluster",
	}
	var out bytes.Buffer
	p := &output.Printer{Stdout: &out}
	n := cli.NewNameResolver(t.Context(), &client.Client{})
	p.WriteSections(usageDetail(n, u))
	for _, want := range []string{
		"Kill switch:      ON for the cluster (no runs can start)",
		"Runs this month:  7, resets in 30d",
		"Concurrent runs:  1 of 10, 2 queued",
		"  daily budget    -     $5.00  $4.00  $0.50     $0.00  in 12h",
		"  spending limit  -     none   $4.00  $0.00     none   never",
		"  nb    alice  interactive  running  -     ", "  $1.00     in 3h",
		"  run or GPU limit  3",
	} {
		if !strings.Contains(out.String(), output.InLocalTime(want)) {
			t.Errorf("no %q in\n%s", want, out.String())
		}
	}
}

// TestAffectedRuns checks what the question before the end of a workspace says.
func TestAffectedRuns(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		_, _ = io.WriteString(w, `{"items":[{"phase":"pending"},{"phase":"running"},{"phase":"pulling"},{"phase":"failed"}]}`)
	}))
	defer server.Close()
	cl, err := client.New(client.Options{Addr: server.URL})
	if err != nil {
		t.Fatal(err)
	}
	if got, err := affectedRunsText(t.Context(), cl, "w"); err != nil || got != "stops 2 runs and cancels 1 queued run" {
		t.Errorf("%q, %v", got, err)
	}
}

func TestParseRetention(t *testing.T) {
	for text, valid := range map[string]bool{"7d": true, "36h": true, "7": false, "7dh": false, "d": false} {
		if got, err := parseRetention(text); (err == nil) != valid {
			t.Errorf("%s: %+v, %v", text, got, err)
		}
	}
}
