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

// refusal is the error for an entry that can't be stored as is on this machine. Unpack skips the entry and continues.
type refusal string

func (r refusal) Error() string { return string(r) }

// invalidOnWindows matches names that Windows rejects or misinterprets: it may treat them as a path, an alternate data
// stream or a device, or drop their trailing dots and spaces.
var invalidOnWindows = regexp.MustCompile(
	`(?i)[\\:*?"<>|]|[. ]$|^(con|conin\$|conout\$|prn|aux|nul|(com|lpt)[0-9¹²³]) *(\.|$)`,
)

// nameChecker detects names that would resolve to an existing file with a different spelling. Many filesystems ignore
// case or Unicode normalization, and Windows has short names such as GIT~1. The rules can even differ between
// directories, so nameChecker asks the filesystem: if a name exists, it must appear byte for byte in the directory
// listing.
type nameChecker struct {
	lstat func(name string) (fs.FileInfo, error)
	open  func(name string) (*os.File, error)
	// dirs holds the names in the most recently checked directory at each depth. One directory per depth is enough,
	// because archives group entries by directory.
	dirs map[int]*knownNames
	// latest is the directory of the most recently checked name. The nameChecker's owner must close it.
	latest openDir
}

// knownNames holds the names that Unpack has created in a directory. If listed is true, the directory has been read, so
// knownNames also holds the names that were already there.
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

// check returns a refusal if name isn't safe to create, replace or enter. Its directory must already have been checked.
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
		// The name is free, and the caller is about to create it.
		known.names[base] = true
		return nil
	}
	if err != nil {
		return err
	}

	// The name resolves to an existing file. Make sure that the file's name is spelled exactly the same.
	if !known.listed {
		if err := c.list(known); err != nil {
			return err
		}
	}
	if !known.names[base] {
		return refusal(fmt.Sprintf(
			"%.200q collides with another name on this filesystem (e.g. differing only in case). Rename one of them",
			base))
	}
	return nil
}

// list reads the directory and adds its names to known.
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
