package outputs

import (
	"context"
	"io/fs"
	"path"
	"slices"
	"strings"

	"berth/runtime"
)

// plan says which of a job's files become results.
type plan struct {
	// source is the directory whose files can become results.
	source string
	choice choice
	// The outputs in source are divided among these lists. All three are empty if choice is declaredByFlag.
	taken      []entry // they become results
	unsearched []entry // they exceed the limits of a search, and may be taken in part
	overridden []entry // what the job wrote to $BERTH_RESULTS takes their place
}

// choice says who chose a job's results. They're either collected by berth, or declared by the user in one of two ways.
type choice int

const (
	collected      choice = iota // berth takes the outputs that it finds
	declaredByFlag               // the user named source with --results, and it's taken whole
	declaredByJob                // the job wrote its results to $BERTH_RESULTS
)

// plan chooses the results. It doesn't change anything, so the job may be running.
func (v *volume) plan() plan {
	if dir := v.namedDir(); dir != "" {
		return plan{source: dir, choice: declaredByFlag}
	}

	source := v.workDir()
	entries := v.search(source)
	if len(entries) == 0 && isWithin(source, rootLayer) {
		// The job started in a directory of its image, but may have changed to the data directory.
		source = runtime.DiskData
		entries = v.search(source)
	}

	// A job that has written more than metrics to $BERTH_RESULTS has chosen its own results.
	declared := v.declaredNames()
	if slices.ContainsFunc(declared, func(base string) bool { return !isMetricsFile(base) }) {
		return plan{source: source, choice: declaredByJob, overridden: entries}
	}

	p := plan{source: source, choice: collected}
	var candidates []entry
	for _, e := range entries {
		if slices.Contains(declared, path.Base(e.name)) { // never replace what the job wrote to $BERTH_RESULTS
			p.overridden = append(p.overridden, e)
		} else {
			candidates = append(candidates, e)
		}
	}

	v.take(&p, candidates)
	return p
}

// take adds entries to p.taken, whatever their size. Those that couldn't be searched in full also go in p.unsearched.
func (v *volume) take(p *plan, entries []entry) {
	for queue := entries; len(queue) > 0; queue = queue[1:] {
		e := queue[0]
		canLookInside := v.budget >= maxSearchedPerTop && !IsTooLong(e.name+"/x")
		switch {
		case !e.uncounted:
			p.taken = append(p.taken, e)
		case e.files == 0: // probably a dataset that the job only reads
			p.unsearched = append(p.unsearched, e)
		case canLookInside:
			// Many projects write everything below one directory. Each of its entries gets a limit of its own, so that
			// a directory of samples can't hide the model next to it.
			queue = append(queue, v.searchPartOf(p.source, e.name)...)
		default:
			p.taken = append(p.taken, e)
			p.unsearched = append(p.unsearched, e)
		}
	}
}

// entriesToLink returns the entries that become results.
func (p *plan) entriesToLink() []entry {
	if p.choice == declaredByFlag {
		// The directory is taken whole, so it hasn't been searched and its size is unknown.
		return []entry{{name: p.source, isDir: true, uncounted: true}}
	}
	return p.taken
}

// takenTop returns the base names of the top-level entries of the source that are taken in whole or in part, sorted.
func (p *plan) takenTop() (bases []string) {
	for _, e := range p.taken {
		base, _, _ := strings.Cut(strings.TrimPrefix(e.name, p.source+"/"), "/")
		bases = append(bases, base)
	}
	slices.Sort(bases)
	return slices.Compact(bases)
}

// isMetricsFile reports whether a top-level entry of $BERTH_RESULTS holds metrics. A job that writes nothing else there
// hasn't chosen its results.
func isMetricsFile(base string) bool {
	return base == "metrics.json" || base == "metrics.jsonl"
}

// workDir returns the job's working directory. If that's the whole root filesystem, it returns the data directory.
func (v *volume) workDir() string {
	dir := v.resolve(v.Job.WorkDir)
	if dir == "" || dir == rootLayer {
		return runtime.DiskData
	}
	return dir
}

// namedDir returns the directory that the user named with --results. It returns "" if there is none or it has no files
// on the volume, because it's misspelled or on a share. The job's outputs are then collected as if it hadn't been named.
func (v *volume) namedDir() string {
	if v.Job.ResultsDir == "" {
		return ""
	}
	dir := v.resolve(v.Job.WorkDir + "/" + v.Job.ResultsDir)
	if info, err := v.root.Lstat(dir); err != nil || !info.IsDir() {
		return ""
	}

	// Stop at the first file. A tree that's too large to search counts as having one.
	budget := maxSearchedPerTop
	err := walkAll(context.Background(), v.root, dir, func(_ string, info fs.FileInfo) (bool, error) {
		budget--
		if isLinkable(info) || budget == 0 {
			return false, fs.SkipAll
		}
		return true, nil
	})
	if err == nil { // the walk reached the end without finding a file
		return ""
	}
	return dir
}

// isLinkable reports whether a file can be a result. That rules out overlayfs's markers for deleted files.
func isLinkable(info fs.FileInfo) bool {
	return info.Mode().IsRegular() || info.Mode().Type() == fs.ModeSymlink
}
