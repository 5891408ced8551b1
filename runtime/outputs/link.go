package outputs

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"berth/runtime"
	"berth/runtime/inodes"
)

// maxLinkTime bounds the work for a directory with millions of files. The job's GPUs aren't released until it's done.
const maxLinkTime = 2 * time.Minute

// Link makes a job's outputs its results, by hard-linking them into the results directory of the volume mounted at dir.
// No container may be running on the volume.
//
// If the outputs are already linked, Link only returns the outcome. The outcome is nil if no attempt of the job has had
// collected results, outputs that were left out, or a warning. After an error or a crash, the next call continues the
// work.
func Link(ctx context.Context, dir string) (*Outcome, error) {
	return linkWithin(ctx, dir, maxLinkTime)
}

// linkWithin is Link with a custom time limit, after which the remaining files are left out.
func linkWithin(ctx context.Context, dir string, limit time.Duration) (*Outcome, error) {
	v, err := openVolume(dir)
	if err != nil {
		return nil, err
	}
	defer v.close()

	if !v.hasJob() || !IsPending(dir) {
		return v.Outcome, nil
	}
	if err := os.Truncate(filepath.Join(dir, pendingFile), 0); err != nil { // frees the reserved space
		return nil, err
	}
	inodes.ForResults.Release(dir)

	bounded, cancel := context.WithTimeout(ctx, limit)
	defer cancel()

	p := v.plan()
	linkErr := v.link(bounded, &p)
	v.forgetMissing()

	// An empty outcome is only stored to replace that of an earlier attempt.
	outcome := v.outcomeOf(&p, linkErr)
	if outcome != (Outcome{}) || v.Outcome != nil {
		v.Outcome = &outcome
	}

	// Only an interruption is worth another try. Other failures are part of the outcome.
	if linkErr != nil && ctx.Err() != nil {
		return v.Outcome, ctx.Err()
	}
	if err := v.save(); err != nil {
		return v.Outcome, err
	}
	return v.Outcome, v.root.Remove(pendingFile)
}

// link carries out a plan.
func (v *volume) link(ctx context.Context, p *plan) error {
	if p.choice != declaredByFlag && len(p.taken) == 0 {
		return nil
	}

	// Save the record first, so that a crash can't leave links that look like the job's own results.
	v.LinkedFrom = p.source
	v.Collected = append(v.Collected, p.takenTop()...)
	slices.Sort(v.Collected)
	v.Collected = slices.Compact(v.Collected)
	if err := v.save(); err != nil {
		return err
	}

	// One file's failure doesn't keep the others out of the results.
	l := &linker{volume: v, source: p.source, dirs: map[string]bool{}}
	var firstErr error
	add := func(name string, info fs.FileInfo) {
		if err := l.add(name, info); firstErr == nil {
			firstErr = err
		}
	}

	if p.choice == declaredByFlag {
		walkErr := walkAll(ctx, v.root, p.source, func(name string, info fs.FileInfo) (bool, error) {
			add(name, info)
			return true, nil
		})
		if walkErr != nil {
			return walkErr
		}
	}
	for _, e := range p.taken {
		if err := ctx.Err(); err != nil {
			return err
		}
		v.eachOutput(p.source, e.name, new(maxSearchedPerTop), add) // the plan had no larger budget
	}
	return firstErr
}

// linker links the files in source into the results.
type linker struct {
	*volume
	source string
	dirs   map[string]bool // some of the directories in source that already exist in the results
}

// resultOf returns the name that a file in source has in the results.
func resultOf(source, name string) string {
	return runtime.DiskResults + strings.TrimPrefix(name, source)
}

// add adds a file or an empty directory to the results.
func (l *linker) add(name string, info fs.FileInfo) error {
	if info.IsDir() {
		return l.makeDir(name)
	}
	if !isLinkable(info) {
		return nil
	}
	if err := l.makeDir(path.Dir(name)); err != nil {
		return err
	}

	// The results may already have this name, from an earlier attempt or because the job wrote it to both places. As in
	// a single directory, the later write wins.
	result := resultOf(l.source, name)
	if existing, err := l.root.Lstat(result); err == nil {
		if existing.IsDir() {
			return syscall.EISDIR
		}
		if os.SameFile(existing, info) || changedAt(existing).After(changedAt(info)) {
			return nil
		}
		if err := l.root.Remove(result); err != nil {
			return err
		}
	}

	if info.Mode().IsRegular() {
		return l.root.Link(name, result)
	}

	target, err := l.portableTarget(l.source, name)
	if err != nil {
		return err
	}
	if err := l.root.Symlink(target, result); err != nil {
		return err
	}
	return l.copyOwner(result, info)
}

// makeDir gives the results a directory like dir, and like its parents. It never follows a symlink in the results.
func (l *linker) makeDir(dir string) error {
	if dir == l.source || l.dirs[dir] {
		return nil
	}
	if err := l.makeDir(path.Dir(dir)); err != nil {
		return err
	}

	result := resultOf(l.source, dir)
	existing, err := l.root.Lstat(result)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		err = l.createDir(dir, result)
	case err == nil && !existing.IsDir():
		err = syscall.ENOTDIR
	}
	if err != nil {
		return err
	}

	const maxRememberedDirs = 10_000
	if len(l.dirs) == maxRememberedDirs {
		clear(l.dirs) // a directory can have any number of subdirectories
	}
	l.dirs[dir] = true
	return nil
}

// createDir creates result with the owner and permissions of dir.
func (l *linker) createDir(dir, result string) error {
	info, err := l.root.Lstat(dir)
	if err != nil {
		return err
	}
	if err := l.root.Mkdir(result, 0o700); err != nil {
		return err
	}
	if err := l.copyOwner(result, info); err != nil {
		return err
	}
	return l.root.Chmod(result, info.Mode().Perm())
}

func (l *linker) copyOwner(name string, from fs.FileInfo) error {
	stat := from.Sys().(*syscall.Stat_t)
	return l.root.Lchown(name, int(stat.Uid), int(stat.Gid))
}

// Unlink removes the links that Link made on the volume mounted at dir. Call it before a container can write to the
// volume again. Otherwise, a checkpoint that the container deletes would keep its space.
//
// image is the digest of that container's image if the container keeps the volume's root layer, and "" otherwise.
func Unlink(ctx context.Context, dir, image string) error {
	v, err := openVolume(dir)
	if err != nil {
		return err
	}
	defer v.close()

	// If the next container starts with a new root layer, links to the old one are about to be the only copies.
	keepsRoot := image != "" && image == v.Job.Image
	originalsStay := isWithin(v.LinkedFrom, runtime.DiskData) || (keepsRoot && isWithin(v.LinkedFrom, rootLayer))
	if !originalsStay {
		return nil
	}

	// If the container never starts, the links have to come back.
	if err := v.markPending(); err != nil {
		return err
	}
	if err := v.unlinkDir(ctx, v.LinkedFrom); err != nil {
		return err
	}

	v.LinkedFrom = ""
	v.forgetMissing()
	return v.save()
}

// unlinkDir removes the links to the files below dir, and the directories that this leaves empty. A result whose
// original is gone or has been replaced is the only copy, so it stays.
func (v *volume) unlinkDir(ctx context.Context, dir string) error {
	results := resultOf(v.LinkedFrom, dir)
	return walkAll(ctx, v.root, results, func(result string, info fs.FileInfo) (bool, error) {
		name := path.Join(dir, path.Base(result))
		original, err := v.root.Lstat(name)
		if err != nil || original.Mode().Type() != info.Mode().Type() {
			return false, nil
		}

		switch {
		case info.IsDir():
			err := v.unlinkDir(ctx, name)
			_ = v.root.Remove(result) // fails unless it's empty
			return false, err
		case os.SameFile(info, original), v.isCopyOfSymlink(result, name):
			return false, v.root.Remove(result)
		}
		return false, nil
	})
}

// isCopyOfSymlink reports whether result is the symlink that Link makes for name.
func (v *volume) isCopyOfSymlink(result, name string) bool {
	got, err := v.root.Readlink(result)
	if err != nil {
		return false
	}
	want, err := v.portableTarget(v.LinkedFrom, name)
	return err == nil && got == want
}

// forgetMissing removes the entries that aren't in the results from v.Collected.
func (v *volume) forgetMissing() {
	v.Collected = slices.DeleteFunc(v.Collected, func(base string) bool {
		_, err := v.root.Lstat(path.Join(runtime.DiskResults, base))
		return errors.Is(err, fs.ErrNotExist)
	})
}
