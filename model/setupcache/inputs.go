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

// Tree describes an upload. It maps the slash-separated path of each file and symlink to its description. As in git, a
// directory exists only if it contains a file.
type Tree map[string]File

// File describes a file or symlink in an upload. Its functions are called only if their results matter.
type File struct {
	// Version returns the FileVersion or LinkVersion.
	Version func() string

	// Stat returns the FileStat or LinkVersion.
	Stat func() string
}

// FileStat returns a string with what a script can test about a regular file without reading it, as with -x and -s.
func FileStat(size int64, executable bool) string {
	return fmt.Sprintf("empty=%t executable=%t", size == 0, executable)
}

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
//
// Listed holds what an installer can see of a directory (see listing.go). Where all names matter, Probed also has the
// pattern DIR/*.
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

// digestRules is part of every digest. Raise it when the rules for inputs get stricter, so that images whose inputs
// were recorded under the old rules are no longer reused.
const digestRules = 2

// Digest returns a checksum of the parts of tree that the inputs select. A setup's image is valid for every upload with
// the same digest. Digest asks only for the versions of the files whose content matters.
func (in Inputs) Digest(tree Tree) string {
	s := newSelector(in)

	// The digest covers a set of facts about the tree, each written as a sentence.
	facts := map[string]bool{}
	addFact := func(format string, args ...any) { facts[fmt.Sprintf(format, args...)] = true }
	addFact("the rules are number %d", digestRules)

	for name, file := range tree {
		kind, seenByInstallers := kindForInstallers(name)
		switch {
		case s.isRead(name):
			addFact("%q is %q", name, file.Version())
		case s.isProbed(name):
			addFact("%q looks like %q", name, file.Stat())
		case seenByInstallers && s.listed[path.Dir(name)]:
			addFact("%q has unread files like %q", path.Dir(name), kind)
		}

		for dir := path.Dir(name); dir != "."; dir = path.Dir(dir) {
			if (seenByInstallers && s.listed[path.Dir(dir)]) || s.isProbed(dir) {
				addFact("%q is a directory", dir)
			}
		}
	}

	text := strings.Join(slices.Sorted(maps.Keys(facts)), "\n")
	return fmt.Sprintf("%x", sha256.Sum256([]byte(text)))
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
