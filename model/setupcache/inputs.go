package setupcache

import (
	"crypto/sha256"
	"fmt"
	"io"
	"maps"
	"path"
	"regexp"
	"slices"
	"strings"
)

// Tree describes an upload. It maps the slash-separated path of each file and symlink to a function that returns its
// FileVersion or LinkVersion. As in git, a directory exists only if it contains a file.
type Tree map[string]func() string

// FileVersion returns a string that identifies a regular file's content and whether it's executable.
func FileVersion(content io.Reader, executable bool) (string, error) {
	sum := sha256.New()
	if _, err := io.Copy(sum, content); err != nil {
		return "", err
	}
	return fmt.Sprintf("%x %t", sum.Sum(nil), executable), nil
}

// LinkVersion returns a string that identifies a symlink by its target.
func LinkVersion(target string) string { return "-> " + target }

// Inputs selects the parts of an upload that a setup depends on. A path doesn't have to exist: then the setup depends
// on its absence.
type Inputs struct {
	Read     []string `json:"read,omitempty" cbor:"1,keyasint,omitempty" doc:"files, or whole directories, whose content matters"`
	Listed   []string `json:"listed,omitempty" cbor:"2,keyasint,omitempty" doc:"directories whose subdirectories and kinds of files matter"`
	Probed   []string `json:"probed,omitempty" cbor:"3,keyasint,omitempty" doc:"paths whose existence matters, which may have the wildcard *"`
	Patterns []string `json:"patterns,omitempty" cbor:"4,keyasint,omitempty" doc:"like read, with the wildcards *, ? and **"`
}

// Everything returns the inputs that select the whole upload.
func Everything() Inputs { return Inputs{Read: []string{"."}} }

// ProjectFiles returns the names of the files that package managers look for. Looking for a missing file leaves no
// trace, so every setup counts as having probed these.
func ProjectFiles() []string {
	return []string{
		".python-version", "GNUmakefile", "MANIFEST.in", "Pipfile.lock", "environment.yaml", "environment.yml",
		"package-lock.json", "pixi.lock", "pixi.toml", "poetry.lock", "poetry.toml", "pyproject.toml",
		"requirements.txt", "setup.cfg", "setup.py", "uv.lock", "uv.toml",
	}
}

// fileKind stands for all files in one directory that have the same extension.
type fileKind struct{ dir, extension string }

func kindOf(name string) fileKind {
	return fileKind{dir: path.Dir(name), extension: path.Ext(name)}
}

// Digest returns a checksum of the parts of tree that the inputs select. A setup's image is valid for every upload with
// the same digest. Digest asks only for the versions of the files whose content matters.
//
// Python's build tools list most of a project's directories just to find its packages. So that a new source file
// doesn't rerun the setup, a file in a listed directory normally counts by its extension rather than its name: adding
// plot.py next to train.py changes nothing, but the first .cu file does.
func (in Inputs) Digest(tree Tree) string {
	s := newSelector(in)
	tree = s.withoutDocuments(tree)

	// The digest covers a set of facts about the tree, each written as a sentence.
	facts := map[string]bool{}
	addFact := func(format string, args ...any) { facts[fmt.Sprintf(format, args...)] = true }

	// Record the content of the files that the setup read. If it may have found one by its extension, it would probably
	// read a new file of that kind too.
	readKinds := map[fileKind]bool{}
	var unread []string
	for name, version := range tree {
		if !s.isRead(name) {
			unread = append(unread, name)
			continue
		}

		addFact("%q is %q", name, version())
		if !hasConventionalName(name) {
			readKinds[kindOf(name)] = true
		}
	}

	// Record what the setup could see of the other files: their extensions, and sometimes their names.
	for _, name := range unread {
		kind := kindOf(name)
		listed := s.listed[kind.dir]
		if listed {
			addFact("%q has unread files that end in %q", kind.dir, kind.extension)
		}

		// A name without an extension, such as Makefile or a symlink to a directory, has no kind to stand for it.
		nameMatters := readKinds[kind] || hasConventionalName(name) || kind.extension == ""
		if (listed && nameMatters) || s.isProbed(name) {
			addFact("%q is a file", name)
		}
	}

	// Record the directories that the setup saw in a listing, or looked for.
	for name := range tree {
		for dir := path.Dir(name); dir != "."; dir = path.Dir(dir) {
			if s.listed[path.Dir(dir)] || s.isProbed(dir) {
				addFact("%q is a directory", dir)
			}
		}
	}

	text := strings.Join(slices.Sorted(maps.Keys(facts)), "\n")
	return fmt.Sprintf("%x", sha256.Sum256([]byte(text)))
}

// conventionalNames holds the names by which build tools look up files.
var conventionalNames = setOf(append(ProjectFiles(),
	"__init__.py", "__about__.py", "__version__.py", "_version.py", "version.py"))

// hasConventionalName reports whether build tools look for the file by its exact name. Such a file matters even if it
// isn't read, and reading it says nothing about other files with the same extension.
func hasConventionalName(name string) bool {
	base := path.Base(name)
	if base == "requirements.txt" {
		return false // it's often one of several that a script finds with requirements*.txt
	}
	return conventionalNames[base]
}

// selector holds Inputs in a form that's quick to match paths against.
type selector struct {
	read, listed, probed map[string]bool

	readPatterns, probedPatterns *regexp.Regexp
}

func newSelector(in Inputs) *selector {
	var probedPatterns []string
	for _, name := range in.Probed {
		if strings.Contains(name, "*") {
			probedPatterns = append(probedPatterns, name)
		}
	}

	return &selector{
		read:           setOf(in.Read),
		listed:         setOf(in.Listed),
		probed:         setOf(in.Probed),
		readPatterns:   compilePatterns(in.Patterns),
		probedPatterns: compilePatterns(probedPatterns),
	}
}

// isRead reports whether a file's content matters, either by itself or as part of a directory.
func (s *selector) isRead(name string) bool {
	for ; name != "."; name = path.Dir(name) {
		if s.read[name] || s.readPatterns.MatchString(name) {
			return true
		}
	}
	return s.read["."]
}

// isProbed reports whether a path's existence matters.
func (s *selector) isProbed(name string) bool {
	return s.probed[name] || s.probedPatterns.MatchString(name)
}

func setOf(names []string) map[string]bool {
	set := make(map[string]bool, len(names))
	for _, name := range names {
		set[name] = true
	}
	return set
}

// wildcards translates the wildcards in a pattern that has gone through regexp.QuoteMeta.
var wildcards = strings.NewReplacer(`\*\*/`, `(.*/)?`, `\*\*`, `.*`, `\*`, `[^/]*`, `\?`, `[^/]`)

// compilePatterns returns a regular expression for the paths that match any of the patterns.
func compilePatterns(patterns []string) *regexp.Regexp {
	var choices []string
	for _, pattern := range patterns {
		pattern = path.Clean(strings.ToValidUTF8(pattern, "?"))
		if pattern == "." {
			pattern = "*"
		}
		choices = append(choices, wildcards.Replace(regexp.QuoteMeta(pattern)))
	}
	return regexp.MustCompile(`^(?s:` + strings.Join(choices, "|") + `)$`)
}
