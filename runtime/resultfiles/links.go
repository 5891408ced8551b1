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

// Links are resolved as text, one element at a time, so they never lead to the host's files. A link can leave the results
// and come back, through another link to $BERTH_RESULTS. Outside the results, only links on the volume count, and
// everything else is taken for a directory.

// maxHops is Linux's limit on the links in one path.
const maxHops = 40

func (s *scanner) resolveLinks(ctx context.Context) error {
	for i := range s.entries {
		e := &s.entries[i]
		if e.Mode.Type() != fs.ModeSymlink {
			continue
		}
		target := e.Target
		if !path.IsAbs(target) {
			target = path.Dir(e.Path) + "/" + target
		}
		dir, base := path.Split(strings.TrimRight(target, "/"))
		if dir = s.resolve("/", dir); dir != "" {
			e.Next, e.Final = path.Join(dir, base), s.resolve(dir, base+target[len(strings.TrimRight(target, "/")):])
		}
		if s.text += len(e.Next) + len(e.Final); s.isOverLimit() {
			return ErrTooLarge
		}
		if err := ctx.Err(); err != nil {
			return err
		}
	}
	return nil
}

// resolve returns where rest leads from a resolved directory, or "" if it leads nowhere.
func (s *scanner) resolve(at, rest string) string {
	for hops := 0; rest != ""; {
		element, after, needsDir := strings.Cut(rest, "/")
		next := path.Join(at, element)
		s.lookups++
		if s.isOverLimit() || isTooDeep(next) || hops > maxHops {
			return ""
		}
		switch target, exists := s.readLink(next, needsDir); {
		case !exists:
			return ""
		case target == "":
			at, rest = next, after
		default:
			hops++
			if path.IsAbs(target) {
				at = "/"
			}
			rest = target + rest[len(element):]
		}
	}
	return at
}

// readLink returns a link's target, or "" for any other file. name's directory must be resolved.
func (s *scanner) readLink(name string, needsDir bool) (target string, exists bool) {
	onVolume := path.Join(runtime.DiskRoot, runtime.LayerUpper, name)
	switch {
	case Contains(name):
		i, ok := s.byPath[name]
		e := &s.entries[i]
		return e.Target, ok && (!needsDir || e.Mode.IsDir() || e.Target != "")
	case name == "/", name == path.Dir(runtime.ResultsPath):
		return "", true
	case s.dataDir != "" && isWithin(name, s.dataDir):
		onVolume = runtime.DiskData + name[len(s.dataDir):]
	}
	target, _ = s.volume.Readlink(onVolume) // fails unless it's a link
	return target, true
}

// portableTarget returns a link's target in an archive of the directory top. See archive.Source.ContainerPath.
func (e *entry) portableTarget(top string) string {
	to := e.Next
	if e.Final == top {
		to = top
	}
	if archive.IsInside(e.Path[len(top)+1:], e.Target) || !isWithin(to, top) {
		return e.Target
	}
	relative, _ := filepath.Rel(path.Dir(e.Path), to) // both are absolute
	return relative
}

// OutsideLinks returns the links that lead out of the results, relative to the results. Copies lack their targets.
func (t *Tree) OutsideLinks() (names []string) {
	for i := range t.entries {
		e := &t.entries[i]
		if name := strings.TrimPrefix(e.Path, runtime.ResultsPath+"/"); e.Target != "" && !archive.IsInside(name, e.portableTarget(runtime.ResultsPath)) {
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
	parent, err := t.find(path.Dir(name))
	if err != nil {
		return 0, err
	}
	i, ok := t.byPath[path.Join(t.entries[parent].Path, path.Base(name))]
	if !ok && t.entries[parent].Mode.IsDir() {
		return 0, fs.ErrNotExist
	}
	if ok && t.entries[i].Target != "" {
		i, ok = t.byPath[t.entries[i].Final]
	}
	if !ok {
		return 0, ErrNeedsContainer
	}
	return i, nil
}
