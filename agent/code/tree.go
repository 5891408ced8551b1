package code

import (
	"archive/tar"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	goruntime "runtime"
	"slices"
	"strings"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sys/unix"

	"berth/runtime"
)

// An upload is a tar archive made of separately compressed chunks, and successive uploads of a project have most of
// their chunks in common. This file unpacks an archive over the directory of an earlier one, and skips the chunks whose
// files are already there.

// tree describes an unpacked archive. It's immutable.
type tree struct {
	dir      string
	archive  string // archive.id
	stamp    stamp
	bytes    int64
	segments map[uint64]*segment // keyed by the hash of their first chunk
	entries  map[string]entry    // keyed by path
}

// segment is a sequence of chunks that holds only whole tar entries, so it can be skipped as a unit.
type segment struct {
	sums    []uint64 // the hash of each chunk
	entries []entry
}

// entry is a file, directory or symlink in a tree.
type entry struct {
	name    string
	isDir   bool
	bytes   int64 // how much it counts toward the size limits
	segment *segment
}

// stamp is the owner and the modification time, in Unix nanoseconds, of all files in a tree.
type stamp struct {
	owner   runtime.User
	modTime int64
}

func (s stamp) apply(path string) error {
	return errors.Join(s.chown(unix.AT_FDCWD, path), s.touch(unix.AT_FDCWD, path))
}

func (s stamp) chown(dir int, name string) error {
	return unix.Fchownat(dir, name, int(s.owner.UID), int(s.owner.GID), unix.AT_SYMLINK_NOFOLLOW)
}

func (s stamp) touch(dir int, name string) error {
	at := unix.NsecToTimespec(s.modTime)
	return unix.UtimesNanoAt(dir, name, []unix.Timespec{at, at}, unix.AT_SYMLINK_NOFOLLOW)
}

// countShared estimates how many of an archive's segments the tree already has.
func (t *tree) countShared(a *archive) (shared int) {
	for _, sum := range a.sums {
		if t.segments[sum] != nil {
			shared++
		}
	}
	return shared
}

// unpacker updates a directory from one tree to another. The archive is untrusted, but nothing else writes to the
// directory, and admit requires every parent to be a directory that was already unpacked. So no path can lead through a
// symlink.
type unpacker struct {
	*tree            // the tree being built
	old     *tree    // what the directory held before
	from    *archive // the archive being unpacked
	top     int      // file descriptor of tree.dir
	reserve func(bytes int64) error
	buffer  []byte
	// order lists the entries in archive order, which keeps a directory's files together.
	order []string
}

// unpack updates dir to match an archive. dir must hold the files of old, or not exist if old is nil. Before each
// entry, unpack calls reserve with the tree's new size. After an error, the caller must delete dir.
func unpack(
	ctx context.Context, dir string, old *tree, from *archive, s stamp, reserve func(int64) error,
) (*tree, error) {
	if old == nil {
		old = &tree{}
		if err := os.Mkdir(dir, 0o700); err != nil {
			return nil, err
		}
	}

	top, err := unix.Open(dir, unix.O_DIRECTORY|unix.O_CLOEXEC, 0)
	if err != nil {
		return nil, err
	}
	defer unix.Close(top)

	t := &tree{
		dir:      dir,
		archive:  from.id,
		stamp:    s,
		segments: map[uint64]*segment{},
		entries:  make(map[string]entry, len(old.entries)),
	}
	u := &unpacker{tree: t, old: old, from: from, top: top, reserve: reserve, buffer: make([]byte, 64<<10)}

	for {
		last, err := u.addSegment(ctx)
		if err != nil {
			return nil, err
		}
		if last {
			return t, u.finish()
		}
	}
}

// addSegment adds the archive's next segment to the tree, and reports whether it was the last one.
func (u *unpacker) addSegment(ctx context.Context) (last bool, err error) {
	// Skip the segment if the old tree has the same chunks.
	firstChunk := u.from.next
	if rest := u.from.sums[firstChunk:]; len(rest) > 0 {
		match := u.old.segments[rest[0]]
		if match != nil && len(match.sums) <= len(rest) && slices.Equal(match.sums, rest[:len(match.sums)]) {
			return false, u.keep(match)
		}
	}

	// Otherwise, unpack entries until one ends at a chunk boundary.
	s := new(segment)
	for ctx.Err() == nil {
		err := u.addEntry(s)
		if errors.Is(err, io.EOF) {
			return true, u.from.finish()
		}
		if err != nil {
			return false, err
		}

		if u.from.isBetweenChunks() {
			s.sums = slices.Clone(u.from.sums[firstChunk:u.from.next])
			u.segments[s.sums[0]] = s
			return false, nil
		}
	}
	return false, context.Cause(ctx)
}

// keep adds a segment of the old tree to the new one without unpacking it, since its files are already on disk. If an
// earlier entry has overwritten one of those files, keep fails, because admit finds a duplicate or a missing parent.
func (u *unpacker) keep(s *segment) error {
	for _, e := range s.entries {
		if err := u.admit(e); err != nil {
			return err
		}
	}
	u.segments[s.sums[0]] = s
	u.from.next += len(s.sums)
	return nil
}

// admit checks that an entry is safe to unpack, adds it to the tree, and reserves space for it.
func (u *unpacker) admit(e entry) error {
	const maxPath = 2048
	validName := e.name != "." && len(e.name) <= maxPath && filepath.IsLocal(e.name)
	_, duplicate := u.entries[e.name]
	if !validName || duplicate || !u.hasParent(e.name) {
		return fmt.Errorf("%w: entry %.100q", ErrUnshareable, e.name)
	}

	u.entries[e.name] = e
	u.order = append(u.order, e.name)
	u.bytes += e.bytes
	return u.reserve(u.bytes)
}

func (u *unpacker) hasParent(name string) bool {
	parent := path.Dir(name)
	return parent == "." || u.entries[parent].isDir
}

// addEntry unpacks the next entry and adds it to s. It returns io.EOF at the end of the archive.
func (u *unpacker) addEntry(s *segment) error {
	const (
		tarBlock   = 512
		diskBlock  = 4096
		maxHeaders = 16 << 10 // in bytes, for one entry
		nameCost   = 16       // names stay in memory, so each of their bytes counts this many times
	)

	// Limit how much the tar reader can consume: first to maxHeaders, and then to the entry's size.
	input := &io.LimitedReader{R: u.from, N: maxHeaders}
	content := tar.NewReader(input)
	h, err := content.Next()
	if headersTooLong := input.N == 0; headersTooLong {
		return errInvalidHeader()
	}
	if errors.Is(err, io.EOF) {
		return err
	}
	if err != nil {
		return errInvalidHeader()
	}
	if h.Size < 0 || h.Size > maxTreeBytes {
		return fmt.Errorf("%w: too large", ErrUnshareable)
	}
	input.N = h.Size

	e := entry{
		name:    strings.Clone(path.Clean(h.Name)),
		isDir:   h.Typeflag == tar.TypeDir,
		bytes:   h.Size + diskBlock + nameCost*int64(len(h.Name)),
		segment: s,
	}
	if err := u.admit(e); err != nil {
		return err
	}
	s.entries = append(s.entries, e)

	if err := u.create(e, h, content); err != nil {
		return fmt.Errorf("unpack %.100q: %w", e.name, err)
	}

	// Skip to the end of the tar block, where the next header starts.
	padding := (tarBlock - u.from.position%tarBlock) % tarBlock
	_, err = io.ReadFull(u.from, u.buffer[:padding])
	return err
}

func errInvalidHeader() error { return fmt.Errorf("%w: invalid header", ErrUnshareable) }

// create writes an entry to the directory, replacing whatever the old tree had at that path.
func (u *unpacker) create(e entry, h *tar.Header, content io.Reader) error {
	const umask = 0o022 // the same as in a container
	mode := uint32(h.FileInfo().Mode().Perm() &^ umask)

	before, exists := u.old.entries[e.name]
	if before.isDir && e.isDir { // keep the directory, since its files may be unchanged
		return unix.Fchmodat(u.top, e.name, mode|0o700, 0)
	}
	if exists {
		if err := os.RemoveAll(filepath.Join(u.dir, e.name)); err != nil {
			return err
		}
	}

	switch h.Typeflag {
	case tar.TypeSymlink:
		return unix.Symlinkat(h.Linkname, u.top, e.name)
	case tar.TypeDir:
		if err := unix.Mkdirat(u.top, e.name, 0o700); err != nil {
			return err
		}
		return unix.Fchmodat(u.top, e.name, mode|0o700, 0)
	case tar.TypeReg:
		fd, err := unix.Openat(u.top, e.name, unix.O_WRONLY|unix.O_CREAT|unix.O_EXCL|unix.O_CLOEXEC, 0o600)
		if err != nil {
			return err
		}
		file := os.NewFile(uintptr(fd), e.name) // #nosec G115 -- not negative

		// Hide the file's ReadFrom method, which would allocate its own buffer.
		_, err = io.CopyBuffer(struct{ io.Writer }{file}, content, u.buffer)
		return errors.Join(err, file.Chmod(fs.FileMode(mode)), file.Close())
	}
	return ErrUnshareable
}

// finish deletes the files that are no longer in the archive, and stamps the rest.
func (u *unpacker) finish() error {
	// An entry whose parent is no longer a directory is deleted along with that parent. Its path might now lead through
	// a symlink, so leave it alone.
	for name := range u.old.entries {
		if _, kept := u.entries[name]; !kept && u.hasParent(name) {
			if err := os.RemoveAll(filepath.Join(u.dir, name)); err != nil {
				return err
			}
		}
	}

	const batchSize = 512
	var batches errgroup.Group
	batches.SetLimit(goruntime.NumCPU())
	for batch := range slices.Chunk(u.order, batchSize) {
		batches.Go(func() error { return u.stampAll(batch) })
	}
	return batches.Wait()
}

// stampAll sets the modification time of the named entries, and the owner of those that don't have it yet.
func (u *unpacker) stampAll(names []string) error {
	ownerChanged := u.old.stamp.owner != u.stamp.owner
	for _, name := range names {
		if err := u.stamp.touch(u.top, name); err != nil {
			return fmt.Errorf("unpack %.100q: %w", name, err)
		}

		// An entry that was kept still points to the same segment as in the old tree.
		rewritten := u.old.entries[name].segment != u.entries[name].segment
		if rewritten || ownerChanged {
			if err := u.stamp.chown(u.top, name); err != nil {
				return fmt.Errorf("unpack %.100q: %w", name, err)
			}
		}
	}
	return nil
}
