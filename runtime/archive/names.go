package archive

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"regexp"
	"strings"

	"berth/internal/platform"
)

// refusal is the error for an entry that this machine can't store as it is. The copy continues without the entry.
type refusal string

func (r refusal) Error() string { return string(r) }

// invalidOnWindows matches the names that Windows refuses, or takes for a path, a stream of another file, the name without its
// last characters, or a device.
var invalidOnWindows = regexp.MustCompile(`(?i)[\\:*?"<>|]|[. ]$|^(con|conin\$|conout\$|prn|aux|nul|(com|lpt)[0-9¹²³]) *(\.|$)`)

// nameChecker finds the names that would reach a file with another name: many file systems ignore case or the form of accents,
// and Windows has short names such as GIT~1. The rules differ even between directories, so nameChecker asks the file system:
// a name that exists must be in the list of its directory, byte for byte.
type nameChecker struct {
	lstat  func(name string) (fs.FileInfo, error)
	open   func(name string) (*os.File, error)
	dirs   map[int]*knownNames // by depth: archives have the entries of a directory together
	latest openDir             // of the latest name; the user of the nameChecker closes it
}

// knownNames has the names that the copy has created in a directory, and if listed, also all other names.
type knownNames struct {
	dir    string
	names  map[string]bool
	listed bool
}

func newNameChecker(root *os.Root) *nameChecker {
	c := &nameChecker{open: root.Open, dirs: map[int]*knownNames{}, latest: openDir{top: root}}
	c.lstat = func(name string) (fs.FileInfo, error) {
		if err := c.latest.change(path.Dir(name)); err != nil {
			return nil, err
		}
		return c.latest.Lstat(path.Base(name))
	}
	return c
}

// check is called before a name is created, replaced or entered. The directory of the name must have been checked.
func (c *nameChecker) check(name string) error {
	dir := path.Dir(name)
	base := path.Base(name)
	depth := strings.Count(name, "/")
	if platform.IsWindows && invalidOnWindows.MatchString(base) {
		return refusal(fmt.Sprintf("name %.200q isn't allowed on Windows", base))
	}

	known := c.dirs[depth]
	if known == nil || known.dir != dir {
		known = &knownNames{dir: dir, names: map[string]bool{".": true}}
		c.dirs[depth] = known
	}

	_, err := c.lstat(name)
	if errors.Is(err, fs.ErrNotExist) {
		known.names[base] = true
		return nil
	}

	if err == nil && !known.listed {
		err = c.list(known)
	}
	if err == nil && !known.names[base] {
		return refusal(fmt.Sprintf("%.200q collides with another name on this filesystem (e.g. differing only in case). Rename one of them", base))
	}
	return err
}

func (c *nameChecker) list(known *knownNames) error {
	dir, err := c.open(known.dir)
	if err != nil {
		return err
	}
	defer dir.Close()
	names, err := dir.Readdirnames(0)
	for _, name := range names {
		known.names[name] = true
	}
	known.listed = err == nil
	return err
}
