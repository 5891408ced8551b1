package outputs

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"strings"
	"syscall"

	"berth/internal/words"
	"berth/runtime"
)

// Outcome says what became of a job's outputs.
type Outcome struct {
	// HasCollected is set if the results include files that berth chose by itself.
	HasCollected bool
	// LeftOut names the largest outputs that aren't among the results, for the user. It's empty if there are none.
	LeftOut string
	// Incomplete is set if the user may still want the outputs in LeftOut. It isn't set for outputs that the user left
	// out on purpose, for example by naming another directory with --results.
	Incomplete bool
	// Shortfall says why some of the files that should be results aren't. It's empty if all are.
	Shortfall string
	// HasAllChosen is set along with Incomplete if the results have everything that the user chose, and lack no model.
	HasAllChosen bool
	// Warning is a message for the job's log, or empty.
	Warning string
}

// outcomeOf describes a plan that has been carried out. linkErr is why some of its files couldn't be linked, or nil.
func (v *volume) outcomeOf(p *plan, linkErr error) Outcome {
	leftOut := v.leftOutBy(p)
	if linkErr != nil {
		// There's no telling which files were linked before the error, so count all of them as left out.
		leftOut = append(leftOut, p.entriesToLink()...)
	}

	o := Outcome{
		HasCollected: len(v.Collected) > 0,
		LeftOut:      v.describe(leftOut),
		Incomplete:   linkErr != nil || v.mayBeWanted(p, leftOut),
	}
	o.HasAllChosen = o.Incomplete && linkErr == nil && p.choice != collected && !v.lacksModel(leftOut)

	switch {
	case linkErr != nil:
		o.Shortfall = DescribeFailure(linkErr)
	case len(p.unsearched) > 0:
		o.Shortfall = "there are too many files to search, unless --results names their directory"
	}

	var warnings []string
	if v.Job.ResultsDir != "" && p.choice == collected {
		warnings = append(warnings, fmt.Sprintf("--results directory %q has no files on the job's volume", v.Job.ResultsDir))
	}
	if o.Incomplete {
		const advice = "To download them: `berth cp JOB:PATH DIRECTORY`"
		warning := fmt.Sprintf("not in the results, and not backed up: %s. %s. %s", o.LeftOut, explain(p, linkErr), advice)
		warnings = append(warnings, warning)
	}
	o.Warning = strings.Join(warnings, "; ")
	return o
}

// explain says why berth has left outputs out.
func explain(p *plan, linkErr error) string {
	switch {
	case errors.Is(linkErr, context.DeadlineExceeded):
		return "There are too many files"
	case linkErr != nil:
		return "Adding them failed: " + DescribeFailure(linkErr)
	case len(p.unsearched) > 0:
		return "There are too many files to search. Name the output directory with --results DIR"
	case p.choice == declaredByFlag:
		return "Results come from the --results directory"
	case p.choice == declaredByJob:
		return "The job wrote files to $BERTH_RESULTS, so only those are results"
	default:
		return "Results come from the working directory, without its hidden files"
	}
}

// DescribeFailure tells the user why outputs couldn't be linked.
func DescribeFailure(err error) string {
	switch {
	case errors.Is(err, syscall.ENOSPC):
		return runtime.ErrVolumeFull.Error()
	case errors.Is(err, context.DeadlineExceeded):
		return "there are too many files"
	}
	return fmt.Sprintf("%.200s", withoutPaths(err))
}

// withoutPaths removes the names on the volume from an error, since they mean nothing to the user.
func withoutPaths(err error) error {
	if pathErr, ok := errors.AsType[*fs.PathError](err); ok {
		return pathErr.Err
	}
	if linkErr, ok := errors.AsType[*os.LinkError](err); ok {
		return linkErr.Err
	}
	return err
}

// describe names the largest outputs. The user will pass their paths to berth cp, so they're relative to the directory
// that it starts in.
func (v *volume) describe(entries []entry) string {
	prefix := v.Job.pathOf(v.startDir()) + "/"
	return nameLargest(entries, func(name string) string { return strings.TrimPrefix(v.Job.pathOf(name), prefix) })
}

// nameLargest names the largest entries, as in "checkpoints/ (50 GiB), data/ (3 GiB)". pathOf returns the path to show
// for a name on the volume.
func nameLargest(entries []entry, pathOf func(name string) string) string {
	const maxNamed = 3

	slices.SortStableFunc(entries, func(a, b entry) int { return cmp.Compare(b.bytes, a.bytes) })

	var parts []string
	for _, e := range entries[:min(len(entries), maxNamed)] {
		name := pathOf(e.name)
		name = fmt.Sprintf("%.60s", words.Sanitize(strings.ToValidUTF8(name, "?")))
		if e.isDir {
			name += "/"
		}

		if !e.uncounted {
			name += " (" + words.Bytes(e.bytes) + ")"
		}
		parts = append(parts, name)
	}

	text := strings.Join(parts, ", ")
	if len(entries) > maxNamed {
		text += fmt.Sprintf(" and %d more", len(entries)-maxNamed)
	}
	return text
}

// startDir returns the directory in which berth cp resolves relative paths. That's the job's working directory if it's
// inside the data directory, and otherwise the data directory itself.
func (v *volume) startDir() string {
	dir := v.workDir()
	if isWithin(dir, rootLayer) {
		return runtime.DiskData
	}
	return dir
}
