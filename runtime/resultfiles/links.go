package resultfiles

import (
	"context"
	"io/fs"
	"path"
	"path/filepath"
	"strings"

	"berth/runtime"
	"berth/runtime/archive"
)

// This file resolves the symlinks in a job's results. It treats paths as text, one element at a time, so a link never
// leads to the host's files.
//
// A link can leave the results and come back, through another link to $BERTH_RESULTS. Outside the results, only the
// links on the volume are followed, and every other path is assumed to be a directory.

// maxHops is Linux's limit on the links in one path.
const maxHops = 40

// resolveLinks fills in Next and Final for every symlink.
func (s *scanner) resolveLinks(ctx context.Context) error {
	for i := range s.entries {
		e := &s.entries[i]
		if !e.isLink() {
			continue
		}
		s.resolveLink(e)

		s.textBytes += len(e.Next) + len(e.Final)
		if s.isOverLimit() {
			return ErrTooLarge
		}
		if err := ctx.Err(); err != nil {
			return err
		}
	}
	return nil
}

// resolveLink fills in e.Next and e.Final. It leaves them empty if the target's directory doesn't exist.
func (s *scanner) resolveLink(e *entry) {
	target := e.Target
	if !path.IsAbs(target) {
		target = path.Dir(e.Path) + "/" + target // path.Join would drop ".." before the links are followed
	}

	trimmed := strings.TrimRight(target, "/")
	trailingSlashes := target[len(trimmed):] // they require the target to be a directory
	dir, base := path.Split(trimmed)

	dir = s.resolve("/", dir)
	if dir == "" {
		return
	}
	e.Next = path.Join(dir, base)
	e.Final = s.resolve(dir, base+trailingSlashes)
}

// resolve returns where the path rest leads from dir, or "" if it leads nowhere. dir must have no links in it.
func (s *scanner) resolve(dir, rest string) string {
	hops := 0
	for rest != "" {
		element, after, needsDir := strings.Cut(rest, "/")
		next := path.Join(dir, element)
		s.lookups++
		if s.isOverLimit() || isTooDeep(next) || hops > maxHops {
			return ""
		}

		target, exists := s.readLink(next, needsDir)
		if !exists {
			return ""
		}
		if target == "" { // not a link
			dir = next
			rest = after
			continue
		}

		// Continue with the link's target in place of its name.
		hops++
		if path.IsAbs(target) {
			dir = "/"
		}
		rest = target + rest[len(element):]
	}
	return dir
}

// readLink returns a link's target, or "" for any other file. name's directory must have no links in it. If needsDir is
// set, a result that's neither a directory nor a link counts as missing.
func (s *scanner) readLink(name string, needsDir bool) (target string, exists bool) {
	if Contains(name) {
		i, ok := s.byPath[name]
		if !ok {
			return "", false
		}
		e := &s.entries[i]
		return e.Target, !needsDir || e.Mode.IsDir() || e.isLink()
	}

	// The parents of the results directory are never links.
	if name == "/" || name == path.Dir(runtime.ResultsPath) {
		return "", true
	}

	// Any other link on the volume is in the data directory, or among the changes to the root filesystem.
	onVolume := path.Join(runtime.DiskRoot, runtime.LayerUpper, name)
	if s.dataDir != "" && isWithin(name, s.dataDir) {
		onVolume = runtime.DiskData + strings.TrimPrefix(name, s.dataDir)
	}
	target, _ = s.volume.Readlink(onVolume) // fails unless it's a link
	return target, true
}

// portableTarget returns a link's target for an archive of the directory top. If the link leaves top and leads back
// into it, the target becomes relative, so that it still works in the copy. Any other target is unchanged.
func (e *entry) portableTarget(top string) string {
	destination := e.Next
	if e.Final == top {
		destination = top
	}

	nameInTop := e.Path[len(top+"/"):]
	if archive.IsInside(nameInTop, e.Target) || !isWithin(destination, top) {
		return e.Target
	}
	relative, _ := filepath.Rel(path.Dir(e.Path), destination) // both are absolute
	return relative
}

// OutsideLinks returns the links that lead out of the results, and so are broken in a copy. Their names are relative to
// the results directory.
func (t *Tree) OutsideLinks() (names []string) {
	for i := range t.entries {
		e := &t.entries[i]
		if !e.isLink() {
			continue
		}

		name := e.nameInResults()
		if !archive.IsInside(name, e.portableTarget(runtime.ResultsPath)) {
			names = append(names, name)
		}
	}
	return names
}

// find returns the index of the entry that a clean path leads to. The error is fs.ErrNotExist or ErrNeedsContainer.
func (t *Tree) find(name string) (int, error) {
	if name == runtime.ResultsPath {
		return 0, nil
	}
	if !Contains(name) || isTooDeep(name) || name != path.Clean(name) {
		return 0, ErrNeedsContainer
	}

	parentIndex, err := t.find(path.Dir(name))
	if err != nil {
		return 0, err
	}
	parent := &t.entries[parentIndex]

	i, ok := t.byPath[path.Join(parent.Path, path.Base(name))]
	if !ok {
		if parent.Mode.IsDir() {
			return 0, fs.ErrNotExist
		}
		return 0, ErrNeedsContainer
	}
	if !t.entries[i].isLink() {
		return i, nil
	}

	final, ok := t.byPath[t.entries[i].Final]
	if !ok {
		return 0, ErrNeedsContainer // the link is broken, or leads out of the results
	}
	return final, nil
}
