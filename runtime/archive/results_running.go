package archive

import (
	"fmt"
	"io"
	"path"
	"strings"
)

// ListOutputs encodes relative paths for PackWithOutputs and PackPart. For the former, the path "." stands for the whole
// directory.
func ListOutputs(relPaths []string) io.Reader {
	return strings.NewReader(strings.Join(relPaths, "\x00"))
}

// PackWithOutputs packs the results of a running job, together with the files that would become results if it ended
// now. Those are in the outputs directory, and list, which comes from ListOutputs, names them. Both sources appear as a
// single directory in the archive. Otherwise, it works like Pack.
func PackWithOutputs(w io.Writer, report func(error), results, outputs Source, list io.Reader) error {
	text, err := io.ReadAll(list)
	if err != nil {
		return err
	}

	// Unless the whole directory is wanted, leave out everything but the listed files and their parent directories.
	if string(text) != "." {
		wanted := withParents(strings.Split(string(text), "\x00"))
		outputs.IsIgnored = func(relPath string, _ bool) bool { return !wanted[relPath] }
	}

	outputs.Name = results.Name
	_, err = Pack(w, report, results, outputs)
	return err
}

// PackPart is like Pack, but only packs the files and directories in source that list names. list comes from
// ListOutputs.
func PackPart(w io.Writer, report func(error), source Source, list io.Reader) error {
	text, err := io.ReadAll(list)
	if err != nil {
		return fmt.Errorf("read the list of files: %w", err)
	}

	relPaths := strings.Split(string(text), "\x00")
	leadsToListed := withParents(relPaths)
	listed := map[string]bool{}
	for _, relPath := range relPaths {
		listed[relPath] = true
	}

	source.IsIgnored = func(relPath string, _ bool) bool {
		for dir := path.Dir(relPath); dir != "."; dir = path.Dir(dir) {
			if listed[dir] {
				return false
			}
		}
		return !leadsToListed[relPath]
	}
	_, err = Pack(w, report, source)
	return err
}

// withParents returns the set of the given relative paths and all of their parent directories, including ".".
func withParents(relPaths []string) map[string]bool {
	set := map[string]bool{".": true}
	for _, relPath := range relPaths {
		// Climb until a directory is already in the set. At the latest, that's ".".
		for !set[relPath] {
			set[relPath] = true
			relPath = path.Dir(relPath)
		}
	}
	return set
}
