package folder

import (
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"berth/cmd/berth/local"
	"berth/internal/platform"
	"berth/model/setupcache"
	"berth/runtime/archive"
)

// Selection is what an upload of a directory contains.
type Selection struct {
	Sources     []archive.Source // the directory, then the targets of the links that are followed
	Entries     []Entry          // all files, directories and links below the directory
	Dead        []DeadLinks
	Results     []string // skipped files and directories of downloaded job results
	Credentials []string // skipped files and directories that may contain credentials
	Warnings    []string
	Err         error // an ignore file can't be read, so the selection may have private files

	rules        *ignoreRules
	ignored      map[string]bool   // by the path on this machine
	archivePaths map[string]string // paths in the archive, by the path on this machine
	targets      map[string]string // new targets of links, by the path of the link in the archive
}

// Entry is a file, directory or link of an upload.
type Entry struct {
	Name string // below the uploaded directory
	Info fs.FileInfo
	File string // absolute path on this machine; for a link that is followed, the path of the target
}

// DeadLinks are links that work on this machine, but whose targets aren't uploaded.
type DeadLinks struct {
	Place string   // file or directory with the targets
	Names []string // below the uploaded directory
}

// Select returns the files of a directory to upload, without the files that ignoreRules leave out. A link to an
// uploaded file stays a link, and works in the copy even if the link is absolute. Any other link is replaced by a copy
// of its target only if the target is inside one of the directories in followed: a link in an untrusted repository may
// lead to ~/.ssh. dir.Path and the paths in followed must be absolute and without links.
func Select(env local.Env, dir archive.Source, followed []string) *Selection {
	s := &Selection{ignored: map[string]bool{}, archivePaths: map[string]string{}, targets: map[string]string{}}
	rules := newIgnoreRules(env, dir.Path)
	rules.home = homeInside(env, dir.Path)
	var resultLists []string
	s.addSource(dir, func(file string, isDir bool) bool {
		if !isDir && strings.HasPrefix(filepath.Base(file), archive.ResultListName) {
			resultLists = append(resultLists, file)
			return true
		}
		if rules.isIgnored(file, isDir) {
			s.ignored[file] = true
		}
		return s.ignored[file]
	})

	for _, name := range setupcache.ProjectFiles() {
		if file := filepath.Join(dir.Path, name); s.ignored[file] && !rules.berthIgnore.MatchPath(rules.key(file), false) &&
			!slices.Contains(rules.credentials, file) {
			rules.warnings = append(rules.warnings,
				fmt.Sprintf("warning: skipping %s, which git ignores. In .berthignore, add !%[1]s to upload it, or %[1]s to hide this warning", name))
		}
	}

	for _, file := range rules.credentials {
		name, _ := filepath.Rel(dir.Path, file) // never fails for a file below dir
		s.Credentials = append(s.Credentials, filepath.ToSlash(name))
	}

	s.skipResults(resultLists, rules)
	s.Warnings = rules.warnings
	s.Err = rules.err
	s.rules = rules
	for i := 0; i < len(s.Entries); i++ { // a followed link adds entries
		if link := s.Entries[i]; link.Info.Mode().Type() == fs.ModeSymlink {
			s.addLink(link, followed)
		}
	}

	isReplacedLink := func(e Entry) bool { return e.Info.Mode().Type() == fs.ModeSymlink && s.archivePaths[e.File] == "" }
	s.Entries = slices.DeleteFunc(s.Entries, isReplacedLink)
	return s
}

// homeInside returns the user's home directory if it's dir or below dir, and otherwise "".
func homeInside(env local.Env, dir string) string {
	home, err := env.HomeDir()
	if err == nil {
		home, err = platform.ResolveLinks(home)
	}
	if err != nil || !isInside(dir, home) {
		return ""
	}
	return home
}

// IsExcluded reports whether a path is missing from the archive because of a rule, rather than because it was deleted.
func (s *Selection) IsExcluded(archivePath string) bool {
	_, below, _ := strings.Cut(archivePath, "/")
	for name := path.Clean(below); name != "." && name != "/"; name = path.Dir(name) {
		file := filepath.Join(s.Sources[0].Path, name)
		if s.archivePaths[file] != "" {
			break
		}
		if s.ignored[file] || slices.Contains(s.Results, name) || s.rules.berthIgnore.MatchPath(s.rules.key(file), name != below) {
			return true
		}
	}
	return false
}

// addSource adds a directory or a file. source.IsIgnored is set twice: first for the walk here, and then for the later
// packing, which must take only the files that are still selected.
func (s *Selection) addSource(source archive.Source, isIgnored func(file string, isDir bool) bool) {
	source.IsIgnored = func(below string, isDir bool) bool {
		file := filepath.Join(source.Path, below)
		return s.archivePaths[file] != "" || isIgnored(file, isDir) // a followed directory may contain an earlier source
	}

	source.Scan(func(below string, entry fs.DirEntry, err error) { // Pack reports the files that can't be read
		file := filepath.Join(source.Path, below)
		name := path.Join(source.Name, below)
		s.archivePaths[file] = name
		if _, inside, isBelow := strings.Cut(name, "/"); err == nil && isBelow {
			if info, err := entry.Info(); err == nil {
				s.Entries = append(s.Entries, Entry{inside, info, file})
			}
		}
	})

	source.IsIgnored = func(below string, _ bool) bool {
		return s.archivePaths[filepath.Join(source.Path, below)] != path.Join(source.Name, below)
	}

	source.LinkTargets = s.targets
	s.Sources = append(s.Sources, source)
}

// addLink handles a link in one of four ways: the link stays as it is, gets a relative target, is replaced by a copy of
// its target, or is listed in s.Dead.
func (s *Selection) addLink(link Entry, followed []string) {
	name := s.archivePaths[link.File]
	written, _ := os.Readlink(link.File) // after an error, ResolveLinks fails too
	written = filepath.ToSlash(written)
	target, err := platform.ResolveLinks(link.File)
	worksInCopy := !path.IsAbs(written) && s.archivePaths[filepath.Join(filepath.Dir(link.File), written)] == path.Join(path.Dir(name), written)
	switch {
	case err != nil: // the link is dead here, but may be meant for the container, such as a link to /shares/imagenet
	case worksInCopy:
	case s.archivePaths[target] != "": // the target is uploaded too
		s.targets[name], _ = filepath.Rel(path.Dir(name), s.archivePaths[target]) // never fails for two relative paths
	case slices.ContainsFunc(followed, func(dir string) bool { return canFollow(dir, target) }):
		delete(s.archivePaths, link.File)
		s.addSource(archive.Source{Path: target, Name: name}, func(file string, _ bool) bool { return isGitName(filepath.Base(file)) })
	default:
		place := s.placeOf(target)
		at := slices.IndexFunc(s.Dead, func(d DeadLinks) bool { return d.Place == place })
		if at < 0 {
			at = len(s.Dead)
			s.Dead = append(s.Dead, DeadLinks{Place: place})
		}
		s.Dead[at].Names = append(s.Dead[at].Names, link.Name)
	}
}

// canFollow reports whether target is in dir, and not in a .git below dir: .git/config often has a token.
func canFollow(dir, target string) bool {
	below, err := filepath.Rel(dir, target)
	return err == nil && filepath.IsLocal(below) && !slices.ContainsFunc(strings.Split(filepath.ToSlash(below), "/"), isGitName)
}

// linkCache matches the caches into which DVC and git-annex make links.
var linkCache = regexp.MustCompile(`^(.+)/files/md5/|^(.+/annex)/objects/`)

// placeOf returns the directory under which messages list the target of a dead link: a cache, or the ignored directory that
// contains the target. Otherwise the place is the target itself, because a parent such as the home directory contains more
// than the user wants to upload.
func (s *Selection) placeOf(target string) string {
	if cache := linkCache.FindStringSubmatch(filepath.ToSlash(target)); cache != nil {
		return filepath.FromSlash(cache[1] + cache[2])
	}
	for isInside(s.Sources[0].Path, filepath.Dir(target)) && s.archivePaths[filepath.Dir(target)] == "" {
		target = filepath.Dir(target)
	}
	return target
}

// isInside reports whether a file is dir, or is below dir.
func isInside(dir, file string) bool {
	below, err := filepath.Rel(dir, file)
	return err == nil && filepath.IsLocal(below)
}

// IgnoredNames returns the sorted base names of what ignore rules left out, except for hidden files and Python's caches.
func (s *Selection) IgnoredNames() (names []string) {
	for file := range s.ignored {
		if name := filepath.Base(file); !strings.HasPrefix(name, ".") && name != "__pycache__" {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}
