package lab

import (
	"flag"
	"fmt"
	"slices"
	"testing"

	"berth/test/support/tier"
)

var firstSeed = flag.Uint64("seed", 1, "seed of TestWeek, TestOtherSizes and TestYear, and first seed of TestMonths")

// goals hold in the long run. A single week or month may miss them.
var goals = limits{idlePercent: 2, latePercent: 10}

// monthLimits catch regressions. Each is the mean of seeds 1 to 8 plus 1.5 standard deviations, rounded up: three
// standard errors of the difference between two sets of eight seeds. Near misses are too rare for that estimate, and may
// average one per seed.
var monthLimits = limits{
	idlePercent:                      1,
	"unknown starts (%)":             81,
	"share of greedy users (%)":      8.8,
	"wait: notebook (h)":             2,
	"wait: job with 1 GPU (h)":       3.4,
	"wait: job with 2 or 4 GPUs (h)": 7.3,
	"wait: job with 8 GPUs (h)":      19,
	"wait: gang (h)":                 24,
	"wait: job with a priority (h)":  4,
	"wait: sweep, first task (h)":    3.3,
	"longest wait (h)":               380,
	"GPU hours lost to stops (%)":    0.53,
	quickStops:                       1,
	lateReason:                       1,
	overtakenInLine:                  1,
	costlyVictims:                    1,
}

// simulate runs one seed, and fails the test on any violation.
func simulate(t *testing.T, days int, seed uint64, services string) *Result {
	return simulateConfig(t, Config{Days: days, Hosts: DefaultHosts, Seed: seed, Services: services})
}

// simulateConfig is simulate for any number of hosts.
func simulateConfig(t *testing.T, c Config) *Result {
	r, err := Run(t.Context(), c)
	if err != nil {
		t.Fatal(err)
	}
	if t.Log("\n" + r.Tables(3)); len(r.Violations) > 0 {
		t.Errorf("%d violations; to see all: berth-sim year --days %d --hosts %d --seed %d --services=%s -o json",
			len(r.Violations), c.Days, c.Hosts, c.Seed, c.Services)
	}
	return r
}

func requireLimits(t *testing.T, l limits, results ...*Result) {
	t.Helper()
	for _, failure := range l.check(results...) {
		t.Error(failure)
	}
}

func TestWeek(t *testing.T) {
	tier.Gate(t)
	r := simulate(t, 7, *firstSeed, "")
	// The first week has a reservation of all GPUs, which otherwise comes once in two months.
	requireLimits(t, limits{idlePercent: 5}, r)
	for _, feature := range []string{"moved disks", "failed attempts", "reservations"} {
		if r.Seen[feature] == 0 {
			t.Errorf("the week has no %s", feature)
		}
	}
	for _, kind := range []string{"gang", "job of a chain", "job with a priority", "preemptible job", "notebook, started again", reservedWork} {
		if r.Waits[kind].Runs == 0 {
			t.Errorf("the week has no %s", kind)
		}
	}
}

// TestMonths judges waiting times and efficiency over eight consecutive seeds of four weeks.
func TestMonths(t *testing.T) {
	tier.Full(t, "year")
	results := make([]*Result, 8)
	t.Run("seed", func(t *testing.T) {
		for i := range results {
			seed := *firstSeed + uint64(i)
			t.Run(fmt.Sprint(seed), func(t *testing.T) {
				t.Parallel()
				results[i] = simulate(t, 28, seed, "")
			})
		}
	})
	if slices.Contains(results, nil) { // a seed was aborted, or not selected by -run
		return
	}
	t.Log("\n" + Stats(results))
	requireLimits(t, goals, results...)
	requireLimits(t, monthLimits, results...)
}

// TestOtherSizes looks for violations in smaller and larger clusters. The limits on waiting times only apply to
// DefaultHosts. From eight hosts on, the scheduler reserves more than one place at a time.
func TestOtherSizes(t *testing.T) {
	tier.Full(t, "year")
	for _, hosts := range []int{2, 4, 8} {
		t.Run(fmt.Sprint(hosts, " hosts"), func(t *testing.T) {
			t.Parallel()
			simulateConfig(t, Config{Days: 28, Hosts: hosts, Seed: *firstSeed})
		})
	}
}

// TestServices sends the same week of requests to services that stay awake and to services that sleep.
func TestServices(t *testing.T) {
	tier.Full(t, "year")
	awake, sleeping := simulate(t, 7, *firstSeed, "awake").ServiceUse, simulate(t, 7, *firstSeed, "sleeping").ServiceUse
	if awake.Requests != sleeping.Requests || sleeping.Waited == 0 || sleeping.usedPercent() < 2*awake.usedPercent() {
		t.Errorf("sleep should at least double the used share of held GPU time:\nawake    %+v\nsleeping %+v", awake, sleeping)
	}
}

// TestYear covers what takes longer than a month: the expiry of jobs and volumes, and growth.
func TestYear(t *testing.T) {
	tier.Full(t, "year")
	requireLimits(t, goals, simulate(t, 365, *firstSeed, ""))
}
