package main

import (
	"context"
	"encoding/json"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
)

// TestRows checks the JSON format of the results, because other programs read the file.
func TestRows(t *testing.T) {
	rows := []result{
		newResult("a", 5.00049, "ms").atMost(5),
		newResult("b", 5.1, "ms").atMost(5),
		newResult("c", 19_999.4, "/s").beside(0).ratioAtLeast(1),
		newResult("d", 115, "ms").beside(100).ratioAtMost(1.15),
		newResult("e", 69, "/s").beside(100).ratioAtLeast(0.7),
		newResult("f", 1, "ms"),
	}
	got, err := json.Marshal(rows)
	if err != nil {
		t.Fatal(err)
	}
	want := `[{"name":"a","value":5,"unit":"ms","baseline":null,"ratio":null,"goal":"≤ 5","met":true},` +
		`{"name":"b","value":5.1,"unit":"ms","baseline":null,"ratio":null,"goal":"≤ 5","met":false},` +
		`{"name":"c","value":20000,"unit":"/s","baseline":0,"ratio":null,"goal":"ratio ≥ 1","met":false},` +
		`{"name":"d","value":115,"unit":"ms","baseline":100,"ratio":1.15,"goal":"ratio ≤ 1.15","met":true},` +
		`{"name":"e","value":69,"unit":"/s","baseline":100,"ratio":0.69,"goal":"ratio ≥ 0.7","met":false},` +
		`{"name":"f","value":1,"unit":"ms","baseline":null,"ratio":null,"goal":"","met":null}]`
	if diff := cmp.Diff(want, string(got)); diff != "" {
		t.Error(diff)
	}
}

func TestQuantile(t *testing.T) {
	times := []time.Duration{4, 1, 3, 2, 5}
	for i := range times {
		times[i] *= time.Millisecond
	}
	if p50, p100 := median(times), quantile(times, 1); p50 != 3 || p100 != 5 {
		t.Errorf("median %v, largest %v", p50, p100)
	}
}

func TestFailedStepLosesNoFigures(t *testing.T) {
	results, err := measureAll(t.Context(), []step{{name: "a"}, {name: "b"}, {name: "c"}}, func(_ context.Context, s step) ([]result, error) {
		if s.name == "b" {
			return []result{newResult("b before its error", 1, "ms")}, errors.New("broken")
		}
		return []result{newResult(s.name, 1, "ms")}, nil
	})
	var names []string
	for _, r := range results {
		names = append(names, r.Name)
	}
	if diff := cmp.Diff([]string{"a", "b before its error", "FAILED: b", "c"}, names); diff != "" || err == nil {
		t.Errorf("%v\n%s", err, diff)
	}
}

func TestComparisonWithThePrintedTableOfAnotherCommit(t *testing.T) {
	round := func(first, second float64) []result {
		return []result{newResult("… the longest", first, "% of a core").atMost(1), newResult("… the longest", second, "% of a core")}
	}
	var table strings.Builder
	if err := printTable(&table, round(4, 10)); err != nil {
		t.Fatal(err)
	}
	ours := [][]result{append(round(1, 30), newResult("new", 7, "s")), round(9, 10), round(2, 20)}
	got := compareRounds(ours, [][]result{parseTable(table.String()), nil})
	want := []result{newResult("… the longest", 2, "% of a core").beside(4), newResult("… the longest", 20, "% of a core").beside(10), newResult("new", 7, "s")}
	if diff := cmp.Diff(want, got); diff != "" {
		t.Error(diff)
	}
}
