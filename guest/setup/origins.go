package setup

import (
	"fmt"
	"os"
	"path"
	"regexp"
)

// uv keeps an installed package whose version matches the lock file, even if the lock file now names another index for
// it. That can happen without any change to the project's settings, because uv only applies those when it resolves the
// dependencies again. So the lock files are compared as the scripts left them.

// origins maps a package's name and version to the indexes that it's locked to.
type origins map[string]string

// lockedPackage matches the start of a package in uv.lock, and captures its name, version and index.
var lockedPackage = regexp.MustCompile(`(?m)^name = "(.*)"\r?\nversion = "(.*)"\r?\nsource = \{ registry = "(.*)"`)

// readOrigins reads the uv.lock in each of the snapshot's directories. The scripts may have created it.
func (s *snapshot) readOrigins() origins {
	found := origins{}
	for dir, e := range s.entries {
		if !e.isDir() {
			continue
		}

		lock, _ := os.ReadFile(path.Join(s.dir, dir, "uv.lock")) // #nosec G304 -- most directories have none
		for _, match := range lockedPackage.FindAllStringSubmatch(string(lock), -1) {
			release := path.Join(dir, match[1]) + " " + match[2]
			found[release] += match[3] + " " // a lock file can have one index for each platform
		}
	}
	return found
}

// checkSame returns an error if a release is in both o and earlier, but from different indexes.
func (o origins) checkSame(earlier origins) error {
	for release, indexes := range o {
		if before, existed := earlier[release]; existed && before != indexes {
			return fmt.Errorf("%s now comes from another index", release)
		}
	}
	return nil
}
