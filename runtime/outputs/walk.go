// Package outputs finds the files that a job wrote on its volume, and makes them its results. See DESIGN.md.
//
// The files are untrusted. All access goes through os.Root, and every search has a limit.
//
// The package uses these terms:
//
//   - An output is a file that the job created or changed outside $BERTH_RESULTS.
//   - The source is the directory whose outputs can become results, usually the job's working directory.
//   - The root layer is the directory on the volume that holds the job's changes to its image.
//   - A trim frees space on the volume of a finished job, by deleting files that aren't results.
package outputs

import (
	"context"
	"errors"
	"io"
	"io/fs"
	"os"
	"path"
	"slices"
	"strings"
	"syscall"

	"berth/internal/platform"
)

// Each access through os.Root opens all the directories in a name, so these limits bound both time and memory.
const (
	maxDepth     = 64
	maxNameBytes = 2048
)

// walk calls visit for each entry below dir, shallowest first. It skips hidden entries, environments and caches, and
// doesn't follow symlinks. A missing directory counts as empty.
//
// It subtracts the entries that it reads from *budget, and reports whether that was enough to see all of them.
func (v *volume) walk(dir string, budget *int, visit func(name string, info fs.FileInfo)) (complete bool) {
	complete = true
	for queue := []string{dir}; len(queue) > 0; queue = queue[1:] {
		parent := queue[0]
		names, err := readNames(v.root, parent, *budget+1)
		if err != nil {
			complete = false
		}
		if slices.ContainsFunc(names, marksEnvironment) {
			*budget -= min(len(names), *budget)
			continue
		}

		for _, base := range names {
			if *budget == 0 {
				return false
			}
			*budget--

			name := path.Join(parent, base)
			if IsIgnored(base) {
				v.rememberIfHiddenWork(name)
				continue
			}
			if IsTooLong(name) {
				complete = false
				continue
			}
			info, err := v.root.Lstat(name)
			if err != nil {
				complete = complete && errors.Is(err, fs.ErrNotExist) // a running job has just deleted it
				continue
			}

			if info.IsDir() {
				queue = append(queue, name)
			}
			visit(name, info)
		}
	}
	return complete
}

// IsTooLong reports whether a name on a volume is too long or too deep for a search to visit it.
func IsTooLong(name string) bool {
	return len(name) > maxNameBytes || strings.Count(name, "/") > maxDepth
}

// readNames returns up to limit names in a directory, sorted. A missing directory counts as empty. After an error, the
// names before it are still valid.
func readNames(root *os.Root, dir string, limit int) ([]string, error) {
	file, err := openDir(root, dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	defer file.Close()

	names, err := file.Readdirnames(limit)
	slices.Sort(names)
	if errors.Is(err, io.EOF) {
		return names, nil
	}
	return names, err
}

func openDir(root *os.Root, dir string) (*os.File, error) {
	// With the dot, opening fails instead of blocking if dir has become a pipe.
	return root.OpenFile(dir+"/.", platform.ReadFlags, 0)
}

// IsIgnored reports whether a file or directory with this base name isn't an output. Hidden entries often hold
// credentials or caches, but Hydra records a run's configuration in .hydra.
func IsIgnored(base string) bool {
	hidden := strings.HasPrefix(base, ".") && base != ".hydra"
	return hidden || base == "__pycache__" || base == "node_modules"
}

// EnvironmentMarkers are the base names of the entries that make their directory an environment or a cache.
var EnvironmentMarkers = []string{"pyvenv.cfg", "conda-meta", "CACHEDIR.TAG"}

func marksEnvironment(base string) bool { return slices.Contains(EnvironmentMarkers, base) }

// walkAll calls visit for every entry below dir, depth first and without a limit on their number. It enters a directory
// if visit returns true. It stops at the first error.
func walkAll(ctx context.Context, root *os.Root, dir string, visit visitor) error {
	const batchSize = 256

	file, err := openDir(root, dir)
	if err != nil {
		return err
	}
	defer file.Close()

	for ctx.Err() == nil {
		names, err := file.Readdirnames(batchSize)
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}

		for _, base := range names {
			if err := walkEntry(ctx, root, path.Join(dir, base), visit); err != nil {
				return err
			}
		}
	}
	return ctx.Err()
}

type visitor func(name string, info fs.FileInfo) (enter bool, err error)

// walkEntry is like walkAll, but starts with the entry itself.
func walkEntry(ctx context.Context, root *os.Root, name string, visit visitor) error {
	if IsTooLong(name) {
		return syscall.ENAMETOOLONG
	}
	info, err := root.Lstat(name)
	if err != nil {
		return err
	}

	enter, err := visit(name, info)
	if err != nil || !enter || !info.IsDir() {
		return err
	}
	return walkAll(ctx, root, name, visit)
}
