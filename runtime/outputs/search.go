package outputs

import (
	"cmp"
	"errors"
	"io/fs"
	"path"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"berth/runtime"
	"berth/runtime/archive"
)

// Limits on how many entries a search reads, including those that the job didn't write. Each top-level entry also has
// its own limit, so that one dataset can't hide the entries after it.
const (
	maxSearchedEntries = 200_000
	maxSearchedPerTop  = 40_000
)

// entry is a file or directory, with the totals of the outputs in it.
type entry struct {
	name  string
	isDir bool
	files int
	bytes int64
	// hasData is set if it has a regular file, and not just symlinks.
	hasData bool
	// model says how much the most model-like of its files looks like a trained model.
	model likelihood
	// environment is a Python environment in it that the job has installed packages in, or "".
	environment string
	// uncounted is set if the search ran into a limit or an error, so there may be more than the totals say.
	uncounted bool
}

// mayHaveModel reports whether a model or a checkpoint may be among the outputs.
func (e entry) mayHaveModel() bool { return e.model >= maybeModel || e.uncounted }

func (e entry) isInRootLayer() bool { return isWithin(e.name, rootLayer) }

// search returns the entries of dir that have outputs in them. If dir can't be listed in full, the result also has dir
// itself, as an uncounted entry.
func (v *volume) search(dir string) []entry { return v.searchPartOf(dir, dir) }

// searchPartOf is like search, for a dir that would be copied as a part of source. That matters for symlinks, which
// only count as outputs if they lead to somewhere in source.
func (v *volume) searchPartOf(source, dir string) []entry {
	names, unlisted := v.list(dir)
	return append(unlisted, v.measureEach(source, names)...)
}

// list returns the full names of dir's entries, and subtracts their number from v.budget. If it can't list them all,
// unlisted has a single uncounted entry for dir, which stands for the rest.
func (v *volume) list(dir string) (names []string, unlisted []entry) {
	limit := min(v.budget, maxSearchedPerTop)
	bases, err := readNames(v.root, dir, limit+1)
	if err != nil || len(bases) > limit {
		unlisted = []entry{{name: dir, isDir: true, uncounted: true}}
	}
	v.budget -= min(len(bases), limit)

	for _, base := range bases {
		names = append(names, path.Join(dir, base))
	}
	return names, unlisted
}

// measureEach measures files and directories in source, and returns those that have outputs or may have some.
func (v *volume) measureEach(source string, names []string) (found []entry) {
	for _, name := range names {
		if IsIgnored(path.Base(name)) {
			v.rememberIfHiddenWork(name)
			continue
		}
		if e := v.measure(source, name); e.files > 0 || e.uncounted {
			found = append(found, e)
		}
	}
	return found
}

// measureDir adds up the outputs in a directory that would be copied on its own.
func (v *volume) measureDir(dir string) entry { return v.measure(dir, dir) }

// measure adds up the outputs in top, which is a file or directory in source. It subtracts the entries that it reads
// from v.budget.
func (v *volume) measure(source, top string) entry {
	e := entry{name: top}
	allowed := min(v.budget, maxSearchedPerTop)
	left := allowed

	complete := v.eachOutput(source, top, &left, func(name string, info fs.FileInfo) {
		e.isDir = name != top
		e.hasData = e.hasData || info.Mode().IsRegular()
		e.model = max(e.model, modelLikelihood(v.Job.pathOf(name), info))
		e.environment = cmp.Or(e.environment, environmentOf(name))
		e.files++
		e.bytes += min(info.Size(), MaxCountedSize)
	})
	v.budget -= allowed - left

	if !complete {
		e.isDir = true
		e.uncounted = true
	}
	return e
}

// MaxCountedSize keeps the sum of many sparse files from overflowing.
const MaxCountedSize = 1 << 44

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
	return v.walk(top, budget, visitOutput)
}

// isOutput reports whether the job created or changed a file in source, and a copy of source would have a use for it.
func (v *volume) isOutput(source, name string, info fs.FileInfo) bool {
	if source == runtime.DiskResults { // these files have already been chosen
		return isLinkable(info)
	}
	if !isLinkable(info) || !v.isNew(name, info) {
		return false
	}
	if info.Mode().IsRegular() {
		return true
	}

	target, err := v.portableTarget(source, name)
	return err == nil && archive.IsInside(strings.TrimPrefix(name, source+"/"), target)
}

// isNew reports whether the job created or changed a file.
func (v *volume) isNew(name string, info fs.FileInfo) bool {
	// Away from the job's own directories, a file with an old modification time is one of the image's after chown or
	// chmod, or is part of an unpacked download.
	if isWithin(name, rootLayer) && info.ModTime().Before(v.Since) && !isWithin(v.Job.pathOf(name), v.Job.WorkDir) {
		return false
	}
	return !changedAt(info).Before(v.Since) && !v.restoration().wrote(info)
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
