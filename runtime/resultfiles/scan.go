// Package resultfiles reads $BERTH_RESULTS from a volume that no run is using, without a container. Its archives and
// listings are the ones that berth-helper would produce in a container. Where they might not be, it returns
// ErrNeedsContainer.
//
// The files are untrusted. All access goes through os.Root, only regular files in the results are read, and Limits bound
// the memory and time of a scan.
package resultfiles

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"berth/internal/platform"
	"berth/runtime"
	"berth/runtime/outputs"
)

// ErrNeedsContainer means that only a container can answer a request. Nothing has been written.
var ErrNeedsContainer = errors.New("results can't be read without a container")

// ErrTooLarge means that the results exceed a scan's limits.
var ErrTooLarge = fmt.Errorf("too large: %w", ErrNeedsContainer)

// Limits bound a scan.
type Limits struct {
	Entries int
	Bytes   int64 // apparent size of all files, counting holes and every hard link; 0 means no limit
}

const (
	maxDepth = 32

	// A scan's other limits are multiples of Limits.Entries.
	textPerEntry    = 200 // bytes of paths and link targets
	lookupsPerEntry = 8   // path elements in the resolution of links
)

// Tree is an index of a results directory. It's safe for concurrent use.
type Tree struct {
	entries []entry        // in archive order, starting with the directory itself
	byPath  map[string]int // index in entries
	dir     string         // on the host, if the content is on a mounted volume
	pack    io.ReaderAt    // otherwise
	privacy privacy
}

// privacy says which results are private, as returned by outputs.Declared. If berth has collected any files by itself,
// only the top-level entries in Declared are known not to be among them.
type privacy struct {
	HasCollected bool
	Declared     []string
}

// entry is a file of any type. All paths are as a container sees them.
type entry struct {
	Path    string
	Mode    fs.FileMode
	ModTime time.Time
	Size    int64 // of a regular file
	Offset  int64 // of the content in a pack

	Target string // of a link, as written
	Next   string // Target with its directory resolved; empty if that doesn't exist
	Final  string // Target, fully resolved; empty if the link is broken
}

func (e *entry) isLink() bool { return e.Mode.Type() == fs.ModeSymlink }

// nameInResults returns the entry's path relative to the results directory.
func (e *entry) nameInResults() string { return strings.TrimPrefix(e.Path, runtime.ResultsPath+"/") }

func (t *Tree) add(e entry) {
	t.byPath[e.Path] = len(t.entries)
	t.entries = append(t.entries, e)
}

// Contains reports whether a clean path in a container is $BERTH_RESULTS or below it.
func Contains(name string) bool { return isWithin(name, runtime.ResultsPath) }

func isWithin(name, dir string) bool {
	rest, ok := strings.CutPrefix(name, dir)
	return ok && (rest == "" || rest[0] == '/')
}

// scanner builds a Tree.
type scanner struct {
	*Tree
	limits  Limits
	volume  *os.Root
	dataDir string
	user    uint32 // the image's user, who owns the results directory

	// These count what the scan has used of its limits.
	names     int   // directory entries read
	textBytes int   // in paths and link targets
	lookups   int   // path elements visited while resolving links
	fileBytes int64 // sizes of regular files
}

// Scan indexes the results on a mounted volume. dataDir is where containers see its data directory, if anywhere.
func Scan(ctx context.Context, volume, dataDir string, limits Limits) (*Tree, error) {
	root, err := os.OpenRoot(volume)
	if err != nil {
		return nil, err
	}
	defer root.Close()

	info, err := root.Lstat(runtime.DiskResults)
	if err != nil || !info.IsDir() {
		return nil, ErrNeedsContainer
	}

	s := &scanner{
		Tree:    &Tree{byPath: map[string]int{}, dir: filepath.Join(volume, runtime.DiskResults)},
		limits:  limits,
		volume:  root,
		dataDir: dataDir,
		user:    ownerOf(info),
	}
	s.privacy.Declared, s.privacy.HasCollected = outputs.Declared(volume)

	if err := s.scan(ctx, root, runtime.DiskResults, runtime.ResultsPath); err != nil {
		return nil, err
	}
	if err := s.resolveLinks(ctx); err != nil {
		return nil, err
	}
	return s.Tree, nil
}

// scan adds the file base in parent, and everything below it. name is the file's path in a container.
func (s *scanner) scan(ctx context.Context, parent *os.Root, base, name string) error {
	info, err := parent.Lstat(base)
	if err != nil {
		return err
	}

	e := entry{Path: name, Mode: info.Mode(), ModTime: info.ModTime().UTC()}
	if e.Mode.IsRegular() {
		e.Size = info.Size()
	}
	if e.isLink() {
		e.Target, err = parent.Readlink(base)
		if err != nil {
			return err
		}
	}

	s.textBytes += len(name) + len(e.Target)
	tooManyBytes := s.limits.Bytes > 0 && e.Size > s.limits.Bytes-s.fileBytes
	if s.isOverLimit() || isTooDeep(name) || tooManyBytes {
		return ErrTooLarge
	}
	if !s.mayRead(info) {
		return ErrNeedsContainer
	}

	s.fileBytes += e.Size
	s.add(e)
	if !info.IsDir() {
		return ctx.Err()
	}

	dir, err := parent.OpenRoot(base + "/.") // fails instead of blocking if base has become a pipe
	if err != nil {
		return err
	}
	defer dir.Close()

	names, err := s.readNames(dir)
	if err != nil {
		return err
	}
	for _, child := range names {
		if err := s.scan(ctx, dir, child, path.Join(name, child)); err != nil {
			return err
		}
	}
	return nil
}

// readNames returns a directory's sorted names. It stops reading at the limit.
func (s *scanner) readNames(dir *os.Root) ([]string, error) {
	file, err := dir.OpenFile(".", platform.ReadFlags, 0)
	if err != nil {
		return nil, err
	}
	defer file.Close()

	// Ask for one more name than the limit allows, to find out whether there are too many.
	names, err := file.Readdirnames(s.limits.Entries - s.names + 1)
	if err != nil && !errors.Is(err, io.EOF) {
		return nil, err
	}

	s.names += len(names)
	if s.isOverLimit() {
		return nil, ErrTooLarge
	}
	slices.Sort(names)
	return names, nil
}

func (s *scanner) isOverLimit() bool {
	n := s.limits.Entries
	return s.names > n || s.textBytes > n*textPerEntry || s.lookups > n*lookupsPerEntry
}

func isTooDeep(name string) bool {
	return strings.Count(name, "/") > maxDepth || len(name) >= syscall.PathMax
}

// mayRead reports whether the image's user can read a file, whatever groups that user is in.
func (s *scanner) mayRead(info fs.FileInfo) bool {
	needed := fs.FileMode(0o444)
	if info.IsDir() {
		needed = 0o555
	}
	if ownerOf(info) == s.user {
		needed &= 0o700 // only the owner's bits apply
	}
	return s.user == 0 || info.Mode()&needed == needed
}

func ownerOf(info fs.FileInfo) uint32 { return info.Sys().(*syscall.Stat_t).Uid }
