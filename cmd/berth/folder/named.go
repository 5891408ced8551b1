package folder

import (
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"io"
	"maps"
	"os"
	"path"
	"regexp"
	"slices"
	"strings"

	"berth/internal/platform"
)

// implicitFiles are patterns of files that programs read without their names, as "uv sync" and "make" do.
var implicitFiles = []string{
	"requirements*.txt", "pyproject.toml", "setup.py", "setup.cfg", "uv.lock", "poetry.lock", "Pipfile", "Pipfile.lock",
	"pixi.toml", "pixi.lock", "environment.y*ml", "package.json", "package-lock.json",
}

var (
	// pathWord matches a word that may be a path.
	pathWord = regexp.MustCompile(`[\pL\pN_./*+@~-]+`)
	// namesOtherFiles matches the files that are searched for further names: scripts, and lists of packages.
	namesOtherFiles = regexp.MustCompile(`(\.(sh|bash|txt|in|ya?ml)|Makefile)$`)
)

// maxSearchedSize limits the search in a file, in bytes.
const maxSearchedSize = 64 << 10

// NamedFiles returns a checksum of the files on which a script for a shell depends, and their names. These are the
// implicitFiles, and the files and directories that the script, a named script or a list of packages
// names. Only files of the selection count.
func (s *Selection) NamedFiles(script string) (checksum string, names []string) {
	n := namedFiles{map[string]Entry{}, map[string]Entry{}, map[string]Entry{}, map[string]bool{}, map[string]bool{}, map[string]bool{}}
	for _, e := range s.Entries {
		if n.dirs[e.Name] = e.Info.IsDir(); !e.Info.IsDir() {
			n.all[e.Name], n.byPath[e.File] = e, e
		}
	}
	n.search(script, ".")
	sum := sha256.New()
	names = slices.Sorted(maps.Keys(n.found))
	for _, name := range names {
		fmt.Fprintf(sum, "%q %q\n", name, n.found[name].content())
	}
	return hex.EncodeToString(sum.Sum(nil)), names
}

// namedFiles is the state of a search for named files.
type namedFiles struct {
	all, found map[string]Entry // by Entry.Name
	byPath     map[string]Entry // by Entry.File
	dirs       map[string]bool

	searched, patterns map[string]bool // files and patterns that were handled
}

// search adds the files that a text in a directory names.
func (n namedFiles) search(text, dir string) {
	n.addImplicit(".")
	for line := range strings.Lines(text) {
		previous := ""
		for _, word := range pathWord.FindAllString(line, -1) {
			if word == "make" {
				n.add("Makefile")
			}
			for _, name := range []string{path.Clean(word), path.Join(dir, word)} {
				n.addMatches(name)
				n.addImplicit(name)
				if backupsDirectory(line, previous, word) {
					n.addDirectory(name)
				}
			}
			previous = word
		}
	}
}

// backupsDirectory reports whether a word of a line may be a directory whose content matters. Other words may be names of
// packages, or the dot with which a shell reads a script. An editable installation copies no code.
func backupsDirectory(line, previous, word string) bool {
	switch {
	case previous == "-e" || previous == "--editable":
		return false
	case word == ".":
		return previous != "" && (strings.Contains(line, "install ") || strings.Contains(line, "cp ")) && !shellSource.MatchString(line)
	}
	return strings.Contains(word, "/") || previous == "cd" || previous == "-C"
}

var shellSource = regexp.MustCompile(`[;&|] *\. `)

func (n namedFiles) addImplicit(dir string) {
	if dir == "." || n.dirs[dir] {
		for _, pattern := range implicitFiles {
			n.addMatches(path.Join(dir, pattern))
		}
	}
}

func (n namedFiles) addMatches(pattern string) {
	if n.add(pattern); !strings.Contains(pattern, "*") || n.patterns[pattern] {
		return
	}
	n.patterns[pattern] = true
	for name := range n.all {
		if isNamed, _ := path.Match(pattern, name); isNamed { // an invalid pattern names no file
			n.add(name)
		}
	}
}

func (n namedFiles) addDirectory(dir string) {
	if dir != "." && !n.dirs[dir] {
		return
	}
	for name, e := range n.all {
		if dir == "." || strings.HasPrefix(name, dir+"/") {
			n.found[name] = e
		}
	}
}

// add adds a file if it exists, with the target of a link, and with the files that it names.
func (n namedFiles) add(name string) {
	e, exists := n.all[name]
	if !exists || n.searched[name] {
		return
	}
	n.found[name], n.searched[name] = e, true
	if target, err := platform.ResolveLinks(e.File); err == nil {
		n.add(n.byPath[target].Name)
	}
	if namesOtherFiles.MatchString(name) {
		n.search(e.head(), path.Dir(name))
	}
}

// head returns the beginning of a regular file, or "".
func (e Entry) head() string {
	if !e.Info.Mode().IsRegular() {
		return ""
	}
	file, err := os.OpenFile(e.File, platform.ReadFlags, 0)
	if err != nil {
		return ""
	}
	defer file.Close()
	text, _ := io.ReadAll(io.LimitReader(file, maxSearchedSize)) // error ignored: content notices an unreadable file
	return string(text)
}
