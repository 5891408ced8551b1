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

// Selection lists the files that go into the upload of a directory, and those that are left out. The upload is an
// archive with a single top-level directory, so each selected file has both a local path and a path in the archive.
type Selection struct {
	Sources     []archive.Source // the directory, then the targets of the links that are followed
	Entries     []Entry          // all files, directories and links below the directory
	Dead        []DeadLinks      // symlinks that will be broken in the uploaded copy
	Results     []string         // skipped files and directories of downloaded job results
	Credentials []string         // skipped files and directories that may contain credentials
	Warnings    []string
	Err         error // set if an ignore file couldn't be read, so the selection may include private files

	rules        *ignoreRules
	ignored      map[string]bool   // local paths that a rule has left out
	archivePaths map[string]string // maps each selected local path to its path in the archive
	targets      map[string]string // maps a symlink's path in the archive to its rewritten target
}

// Entry is a file, directory or symlink in an upload.
type Entry struct {
	Name string // relative to the uploaded directory
	Info fs.FileInfo
	File string // the absolute local path, which for a followed symlink is that of its target
}

// DeadLinks are symlinks that work on this machine, but whose targets aren't uploaded.
type DeadLinks struct {
	Place string   // the file or directory that they point into
	Names []string // relative to the uploaded directory
}

// Select returns the files in a directory that should be uploaded, according to ignoreRules.
//
// A symlink to an uploaded file stays a symlink, and is made relative if necessary so that it works in the copy. Any
// other symlink is replaced by a copy of its target, but only if the target is inside one of the directories in
// followed. That restriction matters because a symlink in an untrusted repository could point to ~/.ssh.
//
// dir.Path and followed must be absolute, with symlinks resolved.
func Select(env local.Env, dir archive.Source, followed []string) *Selection {
	s := &Selection{ignored: map[string]bool{}, archivePaths: map[string]string{}, targets: map[string]string{}}
	rules := newIgnoreRules(env, dir.Path)
	rules.home = homeInside(env, dir.Path)

	// Scan the directory. Set aside the files that list downloaded job results, for skipResults below.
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

	warnOfIgnoredProjectFiles(dir.Path, s.ignored, rules)

	for _, file := range rules.credentials {
		name, _ := filepath.Rel(dir.Path, file) // never fails for a file below dir
		s.Credentials = append(s.Credentials, filepath.ToSlash(name))
	}

	s.skipResults(resultLists, rules)
	s.Warnings = rules.warnings
	s.Err = rules.err
	s.rules = rules

	// Following a symlink appends entries, which may be symlinks themselves, so this can't be a range loop.
	for i := 0; i < len(s.Entries); i++ {
		if link := s.Entries[i]; link.Info.Mode().Type() == fs.ModeSymlink {
			s.addLink(link, followed)
		}
	}

	// Drop the symlinks that were replaced by their targets.
	s.Entries = slices.DeleteFunc(s.Entries, func(e Entry) bool {
		return e.Info.Mode().Type() == fs.ModeSymlink && !s.isSelected(e.File)
	})
	return s
}

// warnOfIgnoredProjectFiles adds a warning to rules for each file in dir that the project's setup command would use,
// such as a lock file, but that's left out only because git ignores it. ignored holds the skipped local paths.
func warnOfIgnoredProjectFiles(dir string, ignored map[string]bool, rules *ignoreRules) {
	for _, name := range setupcache.ProjectFiles() {
		file := filepath.Join(dir, name)
		onlyByGit := ignored[file] &&
			!rules.berthIgnore.MatchPath(rules.key(file), false) &&
			!slices.Contains(rules.credentials, file)
		if onlyByGit {
			rules.warnings = append(rules.warnings, fmt.Sprintf(
				"warning: skipping %s, which git ignores. In .berthignore, add !%[1]s to upload it, or %[1]s to hide this warning",
				name))
		}
	}
}

// isSelected reports whether the file at a local path is part of the upload.
func (s *Selection) isSelected(file string) bool { return s.archivePaths[file] != "" }

// homeInside returns the user's home directory if it's dir or below dir, and otherwise "".
func homeInside(env local.Env, dir string) string {
	home, err := resolvedHome(env)
	if err != nil || !isInside(dir, home) {
		return ""
	}
	return home
}

// IsExcluded reports whether a path is missing from the archive because of a rule, rather than because it was deleted.
func (s *Selection) IsExcluded(archivePath string) bool {
	_, rel, _ := strings.Cut(archivePath, "/") // drop the archive's top-level directory

	// Check the path and then each of its parents, up to the first one that's in the upload.
	for name := path.Clean(rel); name != "." && name != "/"; name = path.Dir(name) {
		file := filepath.Join(s.Sources[0].Path, name)
		if s.isSelected(file) {
			break
		}

		isParent := name != rel
		if s.ignored[file] || slices.Contains(s.Results, name) ||
			s.rules.berthIgnore.MatchPath(s.rules.key(file), isParent) {
			return true
		}
	}
	return false
}

// addSource adds a directory or a file to the selection. isIgnored reports whether to leave out a local path.
func (s *Selection) addSource(source archive.Source, isIgnored func(file string, isDir bool) bool) {
	// Skip what's already selected, because a followed directory can contain an earlier source.
	source.IsIgnored = func(rel string, isDir bool) bool {
		file := filepath.Join(source.Path, rel)
		return s.isSelected(file) || isIgnored(file, isDir)
	}

	source.Scan(func(rel string, entry fs.DirEntry, err error) {
		file := filepath.Join(source.Path, rel)
		name := path.Join(source.Name, rel)
		s.archivePaths[file] = name

		// Don't add an Entry for the top-level directory, or for an unreadable file. Packing the archive reports
		// unreadable files later.
		_, entryName, hasParent := strings.Cut(name, "/")
		if err != nil || !hasParent {
			return
		}
		if info, err := entry.Info(); err == nil {
			s.Entries = append(s.Entries, Entry{Name: entryName, Info: info, File: file})
		}
	})

	// The source is scanned again when the archive is packed. Replace its filter, so that the second scan yields only
	// the files that are still selected by then.
	source.IsIgnored = func(rel string, _ bool) bool {
		return s.archivePaths[filepath.Join(source.Path, rel)] != path.Join(source.Name, rel)
	}
	source.LinkTargets = s.targets
	s.Sources = append(s.Sources, source)
}

// addLink decides how to upload a symlink. The link is either kept as is, rewritten with a relative target, replaced by
// a copy of its target, or listed in s.Dead.
func (s *Selection) addLink(link Entry, followed []string) {
	target, err := platform.ResolveLinks(link.File)
	if err != nil {
		// The symlink is broken here, but may be meant for the container, such as one to /shares/imagenet.
		return
	}

	// The link's text leads to one place on this machine, and to another in the archive. If the text is relative and
	// both places hold the same file, the link needs no change.
	name := s.archivePaths[link.File]
	rawTarget, _ := os.Readlink(link.File) // shouldn't fail, because the link was just resolved
	rawTarget = filepath.ToSlash(rawTarget)
	localTarget := filepath.Join(filepath.Dir(link.File), rawTarget)
	archiveTarget := path.Join(path.Dir(name), rawTarget)

	switch {
	case !path.IsAbs(rawTarget) && s.archivePaths[localTarget] == archiveTarget:
		// The symlink works in the copy as it is.
	case s.isSelected(target):
		// The target is uploaded too, so point to its copy. Rel never fails for two relative paths.
		s.targets[name], _ = filepath.Rel(path.Dir(name), s.archivePaths[target])
	case slices.ContainsFunc(followed, func(dir string) bool { return canFollow(dir, target) }):
		// Upload the target under the link's name.
		delete(s.archivePaths, link.File)
		isGit := func(file string, _ bool) bool { return isGitName(filepath.Base(file)) }
		s.addSource(archive.Source{Path: target, Name: name}, isGit)
	default:
		// The link will be broken in the copy. Group it with the other links that point to the same place.
		place := s.placeOf(target)
		at := slices.IndexFunc(s.Dead, func(d DeadLinks) bool { return d.Place == place })
		if at < 0 {
			at = len(s.Dead)
			s.Dead = append(s.Dead, DeadLinks{Place: place})
		}
		s.Dead[at].Names = append(s.Dead[at].Names, link.Name)
	}
}

// canFollow reports whether target is inside dir, and not in a .git directory there. .git/config often holds a token.
func canFollow(dir, target string) bool {
	rel, err := filepath.Rel(dir, target)
	if err != nil || !filepath.IsLocal(rel) {
		return false
	}
	return !slices.ContainsFunc(strings.Split(filepath.ToSlash(rel), "/"), isGitName)
}

// linkCache matches a path in a DVC or git-annex cache, and captures the cache's directory. Both tools replace large
// files with symlinks into such a cache.
var linkCache = regexp.MustCompile(`^(.+)/files/md5/|^(.+/annex)/objects/`)

// placeOf returns the path to show the user for a dead symlink's target: the cache or ignored directory that contains
// the target, or else the target itself. It returns no other parent, such as the home directory, because that would
// contain more than the user wants to upload.
func (s *Selection) placeOf(target string) string {
	if cache := linkCache.FindStringSubmatch(filepath.ToSlash(target)); cache != nil {
		return filepath.FromSlash(cache[1] + cache[2]) // one of the two groups is empty
	}

	// Climb to the outermost directory that's inside the uploaded one but left out of the upload.
	for isInside(s.Sources[0].Path, filepath.Dir(target)) && !s.isSelected(filepath.Dir(target)) {
		target = filepath.Dir(target)
	}
	return target
}

// isInside reports whether a file is dir, or is below dir.
func isInside(dir, file string) bool {
	rel, err := filepath.Rel(dir, file)
	return err == nil && filepath.IsLocal(rel)
}

// IgnoredNames returns the sorted base names of the ignored files, except for hidden files and Python's caches.
func (s *Selection) IgnoredNames() (names []string) {
	for file := range s.ignored {
		if name := filepath.Base(file); !strings.HasPrefix(name, ".") && name != "__pycache__" {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}
