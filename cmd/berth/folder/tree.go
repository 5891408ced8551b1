package folder

import (
	"cmp"
	"io"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"sync"

	"berth/internal/platform"
	"berth/model/setupcache"
	"berth/runtime/archive"
)

// Tree describes the selected files as a container will see them, for the setup cache. That cache reuses the result of
// a project's setup command as long as the files that the command depends on haven't changed.
//
// A file is read only when its version, a string that identifies its content, is needed, and at most once.
func (s *Selection) Tree() setupcache.Tree {
	tree := setupcache.Tree{}
	for _, e := range s.Entries {
		switch e.Info.Mode().Type() {
		case 0: // a regular file
			tree[e.Name] = setupcache.File{Version: sync.OnceValue(e.versionInContainer), Stat: e.statInContainer}
		case fs.ModeSymlink:
			target, _ := os.Readlink(e.File) // on error, the empty target matches no cached setup

			// If the upload rewrites the link's target, the container sees the rewritten one.
			archivePath := path.Join(s.Sources[0].Name, e.Name)
			target = filepath.ToSlash(cmp.Or(s.targets[archivePath], target))
			version := func() string { return setupcache.LinkVersion(target) }
			tree[e.Name] = setupcache.File{Version: version, Stat: version}
		}
	}
	return tree
}

// maxReadBytes is the most that a function from Readers returns. A larger file is data, not settings.
const maxReadBytes = 32 << 20

// Readers maps the name of each selected regular file, or symlink to one, to a function that reads it. The function
// returns nil if the file can't be read, which the upload will report.
func (s *Selection) Readers() map[string]func() []byte {
	readers := map[string]func() []byte{}
	byFile := map[string]func() []byte{} // the same functions, keyed by the file's path on this machine
	for _, e := range s.Entries {
		if e.Info.Mode().IsRegular() {
			readers[e.Name] = e.read
			byFile[e.File] = e.read
		}
	}

	// A symlink only counts if its target is selected too, so that nothing outside the upload is read.
	for _, e := range s.Entries {
		if e.Info.Mode().Type() != fs.ModeSymlink {
			continue
		}
		if target, err := filepath.EvalSymlinks(e.File); err == nil && byFile[target] != nil {
			readers[e.Name] = byFile[target]
		}
	}
	return readers
}

func (e Entry) read() []byte {
	file, err := os.OpenFile(e.File, platform.ReadFlags, 0)
	if err != nil {
		return nil
	}
	defer file.Close()

	content, _ := io.ReadAll(io.LimitReader(file, maxReadBytes))
	return content
}

// versionInContainer returns the file's version for the setup cache. If the file can't be read, it returns "", which
// matches no cached setup.
func (e Entry) versionInContainer() string {
	file, err := os.OpenFile(e.File, platform.ReadFlags, 0)
	if err != nil {
		return ""
	}
	defer file.Close()

	executable := archive.ModeOf(e.Info, file)&0o100 != 0
	version, err := setupcache.FileVersion(file, executable)
	if err != nil {
		return ""
	}
	return version
}

// statInContainer returns the file's setupcache.FileStat, or "" if that can't be determined.
func (e Entry) statInContainer() string {
	if !platform.IsWindows {
		return setupcache.FileStat(e.Info.Size(), e.Info.Mode()&0o100 != 0)
	}

	// Windows has no executable bit, so the upload goes by the file's content.
	file, err := os.OpenFile(e.File, platform.ReadFlags, 0)
	if err != nil {
		return ""
	}
	defer file.Close()
	return setupcache.FileStat(e.Info.Size(), archive.ModeOf(e.Info, file)&0o100 != 0)
}
