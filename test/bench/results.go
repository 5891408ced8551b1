package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
)

// resultsDir has a report for each step. It's committed, so that the page keeps the figures of steps that didn't run.
const resultsDir = "test/bench/results"

// report is the saved outcome of a step.
type report struct {
	Origin  string   `json:"origin"` // commit, date and machine
	Results []result `json:"results"`
}

// result holds the samples of a row. A peer without samples couldn't be installed.
type result struct {
	Row      string  `json:"row"`
	Berth    samples `json:"berth"`
	Baseline samples `json:"baseline"`
	Others   []peer  `json:"others,omitempty"` // shown, but not part of the ratio
}

type peer struct {
	Name    string  `json:"name"`
	Samples samples `json:"samples"`
}

func reportFile(dir, step string) string { return filepath.Join(dir, step+".json") }

func saveReport(dir, step string, r report) error {
	text, err := json.MarshalIndent(r, "", "  ")
	if err != nil {
		return err
	}
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	return os.WriteFile(reportFile(dir, step), append(text, '\n'), 0o644)
}

// measurement is a row with its latest result.
type measurement struct {
	row
	result
	step   string
	origin string
}

// loadMeasurements returns what some steps last measured, in the order of rows. It skips steps that have never run.
func loadMeasurements(dir string, stepNames []string) ([]measurement, error) {
	byRow := make([]*measurement, len(rows))
	for _, step := range stepNames {
		file := reportFile(dir, step)
		text, err := os.ReadFile(file)
		if errors.Is(err, fs.ErrNotExist) {
			continue
		}
		if err != nil {
			return nil, err
		}

		var saved report
		if err := json.Unmarshal(text, &saved); err != nil {
			return nil, fmt.Errorf("read %s: %w", file, err)
		}
		for _, r := range saved.Results {
			i, err := rowIndex(r.Row)
			if err != nil {
				return nil, fmt.Errorf("read %s: %w", file, err)
			}
			byRow[i] = &measurement{row: rows[i], result: r, step: step, origin: saved.Origin}
		}
	}

	var all []measurement
	for _, m := range byRow {
		if m != nil {
			all = append(all, *m)
		}
	}
	return all, nil
}

// peers returns everything that berth is compared with, starting with the baseline.
func (m measurement) peers() []peer {
	if m.baseline == "" {
		return m.Others
	}
	return append([]peer{{m.baseline, m.Baseline}}, m.Others...)
}

// ratio divides berth's median by the baseline's. It returns false if the baseline is missing or zero.
func (m measurement) ratio() (float64, bool) {
	if len(m.Baseline) == 0 || m.Baseline.median() == 0 {
		return 0, false
	}
	return m.Berth.median() / m.Baseline.median(), true
}
