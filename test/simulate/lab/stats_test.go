package lab

import (
	"fmt"
	"maps"
	"regexp"
	"slices"
	"testing"
)

// limits has the highest acceptable mean of some metrics, by name.
type limits map[string]float64

// check returns a message for each limit that the results exceed.
func (l limits) check(results ...*Result) (failures []string) {
	for _, name := range slices.Sorted(maps.Keys(l)) {
		i := slices.IndexFunc(metrics, func(m metric) bool { return m.name == name })
		if i < 0 {
			failures = append(failures, name+": no such metric")
		} else if mean, _ := metrics[i].summarize(results); mean > l[name] {
			failures = append(failures, fmt.Sprintf("%s: mean is %.2f, limit is %g", name, mean, l[name]))
		}
	}
	return failures
}

func resultsWithGangWaits(hours ...float64) (results []*Result) {
	for i, h := range hours {
		results = append(results, &Result{Config: Config{Seed: uint64(i + 1)}, Waits: map[string]Waits{"gang": {Mean: h}}})
	}
	return results
}

func TestLimitsApplyToTheMean(t *testing.T) {
	limit := monthLimits["wait: gang (h)"]
	if failures := monthLimits.check(resultsWithGangWaits(2*limit, 0)...); len(failures) != 0 {
		t.Errorf("at the limit: got %q, want no failures", failures)
	}
	if failures := monthLimits.check(resultsWithGangWaits(2*limit, 0.1)...); len(failures) != 1 {
		t.Errorf("past the limit: got %q, want one failure", failures)
	}
}

func TestStatsShowEachSeedAndTheSpread(t *testing.T) {
	table := Stats(resultsWithGangWaits(1, 3, 5))
	if !regexp.MustCompile(`(?s)^SEED +1 +2 +3 +MEAN +STDDEV\n.*gang \(h\) +1.00 +3.00 +5.00 +3.00 +2.00\n`).MatchString(table) {
		t.Errorf("unexpected table:\n%s", table)
	}
}
