package setup

import (
	"fmt"
	"os"
	"path"
	"regexp"
)

// When a setup runs again on its earlier image (see update.go), uv keeps each installed package whose version matches
// uv.lock, even if the lock file now names another package index for it. This file detects that, so that the setup can
// start over with a clean build.
//
// The client can't detect it from the project's settings, because uv only applies a new index when it next resolves
// the dependencies. So the lock files are compared after the scripts have run.

// origins maps each locked release (a project directory, package name and version) to the indexes that it comes from.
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
