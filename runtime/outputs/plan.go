package outputs

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"berth/runtime"
	"berth/runtime/archive"
)

// Limits on what berth collects by itself.
const (
	MaxBytes = 2 << 30
	MaxFiles = 10_000
)

// Limits on the search, which also passes the files that the job didn't write. Each top-level entry has its own limit,
// so that one dataset can't hide the entries after it.
const (
	maxSearchedEntries = 200_000
	maxSearchedPerTop  = 40_000
)

// plan says which of a job's files become results.
type plan struct {
	// source is the directory whose files become results, or "" if the job wrote its results to $BERTH_RESULTS.
	source string
	// named is set if the user named source, which is then taken whole. Otherwise, only the entries in taken are.
	named bool
	taken []entry
	// tooLarge has the entries of source that exceed the limits, and others has everything else that's left out.
	tooLarge, others []entry
}

// collects reports whether berth chooses the results, because the user hasn't.
func (p *plan) collects() bool { return p.source != "" && !p.named }

// entry is a file or directory, with the totals of the outputs in it.
type entry struct {
	name  string
	isDir bool
	files int
	bytes int64
	// hasData is set if it has a regular file, and not just symlinks.
	hasData bool
	// uncounted is set if the search ran into a limit or an error, so there may be more than the totals say.
	uncounted bool
}

// plan chooses the results. It doesn't change anything, so the job may be running.
func (v *volume) plan() plan {
	if dir := v.namedDir(); dir != "" {
		return plan{source: dir, named: true, others: v.searchOutside(dir)}
	}

	source := v.workDir()
	entries := v.search(source, "")
	if len(entries) == 0 && isWithin(source, rootLayer) {
		// The job started in a directory of its image, but may have changed to the data directory.
		source = runtime.DiskData
		entries = v.search(source, "")
	}
	outside := v.searchOutside(source)

	declared := v.declaredNames()
	if slices.ContainsFunc(declared, func(base string) bool { return !isMetricsFile(base) }) {
		return plan{others: append(entries, outside...)}
	}

	// Take the smallest entries first. Logs, plots and the final model then fit, even if the checkpoints don't.
	slices.SortStableFunc(entries, func(a, b entry) int { return cmp.Compare(a.bytes, b.bytes) })
	p := plan{source: source, others: outside}
	var total entry
	for _, e := range entries {
		fits := !e.uncounted && total.bytes+e.bytes <= MaxBytes && total.files+e.files <= MaxFiles
		switch {
		case slices.Contains(declared, path.Base(e.name)): // never replace what the job wrote to $BERTH_RESULTS
			p.others = append(p.others, e)
		case !fits:
			p.tooLarge = append(p.tooLarge, e)
		default:
			p.taken = append(p.taken, e)
			total.bytes += e.bytes
			total.files += e.files
		}
	}
	return p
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
	if err == nil {
		return ""
	}
	return dir
}

// isLinkable reports whether a file can be a result. That rules out overlayfs's markers for deleted files.
func isLinkable(info fs.FileInfo) bool {
	return info.Mode().IsRegular() || info.Mode().Type() == fs.ModeSymlink
}

// searchOutside returns the entries with outputs in the data directory and the working directory, apart from dir.
func (v *volume) searchOutside(dir string) (found []entry) {
	areas := []string{runtime.DiskData}
	if workDir := v.workDir(); isWithin(workDir, rootLayer) {
		areas = append(areas, workDir)
	}

	for _, area := range areas {
		if !isWithin(dir, area) {
			found = append(found, v.search(area, "")...)
			continue
		}
		for inner := dir; inner != area; inner = path.Dir(inner) {
			found = append(found, v.search(path.Dir(inner), inner)...)
		}
	}

	// A symlink isn't worth a warning. It may be the one that leads to dir.
	return slices.DeleteFunc(found, func(e entry) bool { return !e.hasData && !e.uncounted })
}

// search returns the entries of dir that have outputs in them, except for the one named skip.
func (v *volume) search(dir, skip string) (found []entry) {
	limit := min(v.budget, maxSearchedPerTop)
	names, err := readNames(v.root, dir, limit+1)
	if err != nil || len(names) > limit {
		found = append(found, entry{name: dir, isDir: true, uncounted: true})
	}
	v.budget -= min(len(names), limit)

	for _, base := range names {
		e := entry{name: path.Join(dir, base)}
		if IsIgnored(base) || e.name == skip {
			continue
		}

		allowed := min(v.budget, maxSearchedPerTop)
		left := allowed
		complete := v.eachOutput(dir, e.name, &left, func(name string, info fs.FileInfo) {
			e.isDir = name != e.name
			e.hasData = e.hasData || info.Mode().IsRegular()
			e.files++
			e.bytes += min(info.Size(), maxCountedSize)
		})
		v.budget -= allowed - left

		if !complete {
			e.isDir = true
			e.uncounted = true
		}
		if e.files > 0 || e.uncounted {
			found = append(found, e)
		}
	}
	return found
}

// maxCountedSize keeps the sum of many sparse files from overflowing.
const maxCountedSize = 1 << 44

// eachOutput calls visit for each output in top, which is a file or directory in source. budget and complete are as in
// walk.
func (v *volume) eachOutput(source, top string, budget *int, visit func(string, fs.FileInfo)) (complete bool) {
	visitOutput := func(name string, info fs.FileInfo) {
		if v.isOutput(source, name, info) {
			visit(name, info)
		}
	}

	info, err := v.root.Lstat(top)
	if err != nil {
		return errors.Is(err, fs.ErrNotExist)
	}
	if !info.IsDir() {
		visitOutput(top, info)
		return true
	}
	return walk(v.root, top, budget, visitOutput)
}

// isOutput reports whether the job created or changed a file in source, and a copy of source would have a use for it.
func (v *volume) isOutput(source, name string, info fs.FileInfo) bool {
	if !isLinkable(info) || changedAt(info).Before(v.Since) {
		return false
	}
	if info.Mode().IsRegular() {
		return true
	}

	target, err := v.portableTarget(source, name)
	return err == nil && archive.IsInside(strings.TrimPrefix(name, source+"/"), target)
}

// changedAt returns a file's ctime. Unlike the modification time, it's new after tar, cp -p and mv.
func changedAt(info fs.FileInfo) time.Time {
	return time.Unix(info.Sys().(*syscall.Stat_t).Ctim.Unix())
}

// portableTarget returns the target of a symlink in source. A target in source becomes relative, so that the link also
// works in the results.
func (v *volume) portableTarget(source, name string) (string, error) {
	target, err := v.root.Readlink(name)
	if err != nil || archive.IsInside(strings.TrimPrefix(name, source+"/"), target) {
		return target, err
	}

	linkDir := v.Job.pathOf(path.Dir(name))
	absolute := path.Clean(target)
	if !path.IsAbs(target) {
		absolute = path.Join(linkDir, target)
	}
	if !isWithin(absolute, v.Job.pathOf(source)) {
		return target, nil
	}
	return filepath.Rel(linkDir, absolute)
}
