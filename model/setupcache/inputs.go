package setupcache

import (
	"cmp"
	"crypto/sha256"
	"fmt"
	"io"
	"maps"
	"path"
	"regexp"
	"slices"
	"strings"
	"unicode/utf8"
)

// Tree maps the slash-separated paths of an upload's files and symlinks to functions that return their FileVersion or
// LinkVersion. As in git, directories exist only through their files.
type Tree map[string]func() string

// FileVersion identifies a regular file's content.
func FileVersion(content io.Reader, isExecutable bool) (string, error) {
	sum := sha256.New()
	_, err := io.Copy(sum, content)
	return fmt.Sprintf("%x %t", sum.Sum(nil), isExecutable), err
}

// LinkVersion identifies a symlink.
func LinkVersion(target string) string { return "-> " + target }

// Inputs selects the parts of a Tree that a setup depends on. A path that doesn't exist must stay that way.
type Inputs struct {
	Read     []string `json:"read,omitempty" cbor:"1,keyasint,omitempty" doc:"files, or whole directories, whose content matters"`
	Listed   []string `json:"listed,omitempty" cbor:"2,keyasint,omitempty" doc:"directories whose entry names matter"`
	Probed   []string `json:"probed,omitempty" cbor:"3,keyasint,omitempty" doc:"paths whose existence matters"`
	Patterns []string `json:"patterns,omitempty" cbor:"4,keyasint,omitempty" doc:"like read, with the wildcards *, ? and **"`
}

// Everything selects the whole upload.
func Everything() Inputs { return Inputs{Read: []string{"."}} }

// ProjectFiles are files that package managers look for. Looking for a missing file leaves no trace, so every setup
// counts as having probed these.
func ProjectFiles() []string {
	return []string{
		".python-version", "GNUmakefile", "MANIFEST.in", "Pipfile.lock", "environment.yaml", "environment.yml", "package-lock.json", "pixi.lock",
		"pixi.toml", "poetry.lock", "poetry.toml", "pyproject.toml", "requirements.txt", "setup.cfg", "setup.py", "uv.lock", "uv.toml",
	}
}

// Digest returns a checksum of the selected parts of a tree. It asks only for the versions of selected files.
func (in Inputs) Digest(tree Tree) string {
	read, listed, probed, pattern := setOf(in.Read), setOf(in.Listed), setOf(in.Probed), compile(in.Patterns)
	facts := map[string]bool{}
	for name, version := range tree {
		isRead := read["."]
		for at := name; at != "."; at = path.Dir(at) {
			isRead = isRead || read[at] || pattern.MatchString(at)
			if listed[path.Dir(at)] || probed[at] {
				facts[fmt.Sprintf("%q exists, is a file: %t", at, at == name)] = true
			}
		}
		if isRead {
			facts[fmt.Sprintf("%q is %q", name, version())] = true
		}
	}
	return fmt.Sprintf("%x", sha256.Sum256([]byte(strings.Join(slices.Sorted(maps.Keys(facts)), "\n"))))
}

func setOf(names []string) map[string]bool {
	set := make(map[string]bool, len(names))
	for _, name := range names {
		set[name] = true
	}
	return set
}

var wildcards = strings.NewReplacer(`\*\*/`, `(.*/)?`, `\*\*`, `.*`, `\*`, `[^/]*`, `\?`, `[^/]`)

func compile(patterns []string) *regexp.Regexp {
	var choices []string
	for _, pattern := range patterns {
		if pattern = path.Clean(strings.ToValidUTF8(pattern, "?")); pattern == "." {
			pattern = "*"
		}
		choices = append(choices, wildcards.Replace(regexp.QuoteMeta(pattern)))
	}
	return regexp.MustCompile(`^(?s:` + strings.Join(choices, "|") + `)$`)
}

func (in Inputs) paths() []string { return slices.Concat(in.Read, in.Listed, in.Probed) }

// maxPathsSize leaves room for the rest of an Observation.
const maxPathsSize = MaxObservationSize * 2 / 3

// Compact returns sorted inputs that can be stored. It replaces too many paths, and those that aren't valid UTF-8, by
// whole directories. That can cause an extra rebuild, but never a stale image.
func (in Inputs) Compact() Inputs {
	for _, name := range in.paths() {
		if !utf8.ValidString(name) {
			for !utf8.ValidString(name) {
				name = path.Dir(name)
			}
			in = in.withWhole(name)
		}
	}
	for sizeOf(in.paths()) > maxPathsSize {
		in = in.withWhole(in.busiestDir())
	}
	sorted := func(names []string) []string { return slices.Sorted(maps.Keys(setOf(names))) }
	return Inputs{sorted(in.Read), sorted(in.Listed), sorted(in.Probed), in.Patterns}
}

// busiestDir returns the deepest of the subdirectories that contain the most paths, or "." if there is none.
func (in Inputs) busiestDir() string {
	counts := map[string]int{".": 0}
	for _, name := range in.paths() {
		for dir := path.Dir(name); dir != "."; dir = path.Dir(dir) {
			counts[dir]++
		}
	}
	return slices.MaxFunc(slices.Collect(maps.Keys(counts)), func(a, b string) int { return cmp.Or(counts[a]-counts[b], cmp.Compare(a, b)) })
}

func (in Inputs) withWhole(dir string) Inputs {
	outside := func(names []string) []string {
		return slices.DeleteFunc(slices.Clone(names), func(name string) bool { return dir == "." || strings.HasPrefix(name+"/", dir+"/") })
	}
	return Inputs{append(outside(in.Read), dir), outside(in.Listed), outside(in.Probed), in.Patterns}
}
