package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

var comparisonRounds = sized(3, 1)

// commit is the directory with the files and programs of another commit.
type commit string

// buildCommit builds the programs and the benchmark of a commit below build/against, where they stay for the next time.
func buildCommit(ctx context.Context, name string) (commit, error) {
	hash, err := interruptibleCommand(ctx, "git", "rev-parse", "--verify", "--end-of-options", name+"^{commit}").Output()
	if err != nil {
		return "", fmt.Errorf("find the commit %s: %w", name, err)
	}
	dir := filepath.Join("build", "against", strings.TrimSpace(string(hash)))
	const script = `[ -x "$1/bin/bench" ] && exit; mkdir -p "$1"; git archive "$(basename "$1")" | tar -x -C "$1"
		cd "$1"; make build; go build -buildvcs=false -o bin/bench ./test/bench`
	build := interruptibleCommand(ctx, "sh", "-ec", script, "sh", dir)
	build.Stdout = os.Stderr
	if err := build.Run(); err != nil {
		return "", fmt.Errorf("build the commit %s in %s: %w", name, dir, err)
	}
	return commit(dir), nil
}

// compare runs a step of both commits in turns, and returns the medians of this tree beside those of the other commit.
// A row that the other commit can't measure has no baseline.
func (c commit) compare(ctx context.Context, s step) ([]result, error) {
	var ours, theirs [][]result
	for range comparisonRounds {
		theirs = append(theirs, c.measure(ctx, s.name))
		results, err := measureStep(ctx, s)
		if err != nil {
			return nil, err
		}
		ours = append(ours, results)
	}
	return compareRounds(ours, theirs), nil
}

// measure runs the benchmark of the commit, which prints its own errors.
func (c commit) measure(ctx context.Context, step string) []result {
	dir, err := filepath.Abs(string(c))
	cmd := interruptibleCommand(ctx, filepath.Join(dir, "bin", "bench"), step)
	cmd.Dir, cmd.Env = dir, append(os.Environ(), "PATH="+filepath.Join(dir, "bin", "runtime")+":"+os.Getenv("PATH"))
	table, runErr := cmd.Output()
	if err = errors.Join(err, runErr); err != nil {
		fmt.Fprintf(os.Stderr, "bench: the other commit: %v\n", err)
	}
	return parseTable(string(table))
}

var columnGap = regexp.MustCompile(`  +`)

// parseTable reads the output of printTable, because older commits have no other output for single steps.
func parseTable(table string) (results []result) {
	for line := range strings.Lines(table) {
		if cells := columnGap.Split(line, -1); len(cells) > 2 {
			if value, err := strconv.ParseFloat(cells[1], 64); err == nil {
				results = append(results, newResult(cells[0], value, cells[2]))
			}
		}
	}
	return results
}

func compareRounds(ours, theirs [][]result) (compared []result) {
	earlier := map[string]int{} // rows can have equal names, such as "… API response time (median)"
	for _, r := range ours[0] {
		value, _ := medianOfRow(ours, r, earlier[r.Name])
		row := newResult(r.Name, value, r.Unit)
		if baseline, ok := medianOfRow(theirs, r, earlier[r.Name]); ok {
			row = row.beside(baseline)
		}
		compared = append(compared, row)
		earlier[r.Name]++
	}
	return compared
}

// medianOfRow returns the median of the rows with the name and the unit of r. In each round, it skips some such rows.
func medianOfRow(rounds [][]result, r result, skip int) (value float64, ok bool) {
	var values []float64
	for _, round := range rounds {
		same := slices.DeleteFunc(slices.Clone(round), func(o result) bool { return o.Name != r.Name || o.Unit != r.Unit })
		if skip < len(same) {
			values = append(values, same[skip].Value)
		}
	}
	if len(values) == 0 {
		return 0, false
	}
	return medianOf(values), true
}
