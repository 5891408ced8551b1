package archive

import (
	"encoding/json"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"strings"

	"berth/internal/platform"
	"berth/model/setupcache"
)

// setupRecord is the file next to a synced directory that lists what a setup has written (see guest/setup).
const setupRecord = ".berth-setup.json"

// readSetupVersions returns the content versions that a setup has given to the files in dir, or "" for those that it has
// deleted. Without a valid record, it returns nil, so that all changes count as the user's.
func readSetupVersions(root *os.Root, dir string) Manifest {
	file, err := root.OpenFile(path.Join(path.Dir(dir), setupRecord), platform.ReadFlags, 0)
	if err != nil {
		return nil
	}
	defer func() { _ = file.Close() }() // nothing was written

	var record struct {
		Outputs []struct {
			Path              []byte
			Version, Original string
		}
	}
	if err := json.NewDecoder(io.LimitReader(file, maxManifestBytes)).Decode(&record); err != nil {
		return nil
	}

	versions := Manifest{}
	for _, output := range record.Outputs {
		relPath, inProject := strings.CutPrefix(string(output.Path), setupcache.Dir+"/project/")
		if !inProject {
			continue
		}

		// The record has the formats of setupcache.LinkVersion and setupcache.FileVersion.
		name := path.Join(dir, relPath)
		target, isLink := strings.CutPrefix(output.Version, setupcache.LinkVersion(""))
		sum, executable, isFile := strings.Cut(output.Version, " ")
		switch {
		case isLink:
			versions[name] = contentVersion(fs.ModeSymlink, target, nil)
		case isFile && executable == "true":
			versions[name] = fmt.Sprintf("exec:%.32s", sum)
		case isFile:
			versions[name] = fmt.Sprintf("file:%.32s", sum)
		case output.Version == "" && output.Original != "":
			versions[name] = ""
		}
	}
	return versions
}
