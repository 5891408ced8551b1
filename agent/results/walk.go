package results

import (
	"bytes"
	"encoding/binary"
	"errors"
	"io"
	"io/fs"
	"os"
	"path"
	"slices"
	"strings"
	"unsafe"

	"golang.org/x/sys/unix"

	"berth/internal/platform"
	"berth/runtime/metricsfile"
	"berth/runtime/outputs"
)

// This file looks for training logs in a directory tree that may be too large to read completely. The work is split
// into short turns, each of which examines one file or lists part of one directory. A directory hands its turns to its
// entries in rotation, so a huge dataset gets no more turns than the small directory of logs next to it.

const (
	// listBytes is how much of a directory is listed in one turn. That's about a hundred names.
	listBytes = 4096
	// Every queuedPerTurn entries that are queued count as one more turn, so the limit on turns also limits memory.
	queuedPerTurn = 16
)

// skippedDirs hold installed packages, or the copies that MLflow and Ray make of a job's logs.
var skippedDirs = []string{"site-packages", "dist-packages", "mlruns", "mlartifacts", "driver_artifacts"}

// walker is the state of one call of walk.
type walker struct {
	root   *os.Root
	visit  func(name string, info fs.FileInfo)
	buffer []byte

	queued  int  // how many entries have been queued
	tooDeep bool // whether an entry was skipped because its name is too long
}

// walk calls visit for the regular files below dir that are named like logs or metrics files. Names are relative to root.
// It skips hidden entries, Python environments, caches and whatever it can't read, and doesn't follow symlinks.
//
// It stops after about maxTurns turns. It returns how many it took, and whether that was enough for the whole tree.
func walk(root *os.Root, dir string, maxTurns int, visit func(name string, info fs.FileInfo)) (turns int, complete bool) {
	w := &walker{root: root, visit: visit, buffer: make([]byte, listBytes)}
	top := newDirectory("", dir)

	for taken := 1; turns < maxTurns; taken++ {
		done := top.takeTurn(w)
		turns = taken + w.queued/queuedPerTurn
		if done {
			return turns, !w.tooDeep
		}
	}
	return turns, false
}

// task is a part of a walk.
type task interface {
	takeTurn(w *walker) (done bool)
}

// rotation is a task that passes each turn to the next of its unfinished tasks.
type rotation struct{ tasks []task }

func (r *rotation) takeTurn(w *walker) (done bool) {
	next := r.tasks[0]
	r.tasks = r.tasks[1:]
	if !next.takeTurn(w) {
		r.tasks = append(r.tasks, next)
	}
	return len(r.tasks) == 0
}

// candidate is the task of visiting a file. To save memory, the files in a directory share one parent string.
type candidate struct{ parent, base string }

func (c candidate) takeTurn(w *walker) (done bool) {
	name := path.Join(c.parent, c.base)
	if info, err := w.root.Lstat(name); err == nil && info.Mode().IsRegular() {
		w.visit(name, info)
	}
	return true
}

// listing is the task of reading a directory's names. It adds tasks for them to the directory's rotation.
type listing struct {
	parent, base string
	offset       int64 // where the next turn continues, since a walk can't keep thousands of directories open

	directory *rotation
	groups    map[string]*rotation // see enqueue
}

// newDirectory returns the task of walking a directory.
func newDirectory(parent, base string) task {
	directory := &rotation{}
	directory.tasks = []task{&listing{parent: parent, base: base, directory: directory}}
	return directory
}

func (l *listing) takeTurn(w *walker) (done bool) {
	name := path.Join(l.parent, l.base)

	// Append "/." so that opening fails, instead of blocking, if the job has replaced the directory with a pipe.
	dir, err := w.root.OpenFile(name+"/.", platform.ReadFlags, 0)
	if err != nil {
		return true
	}
	defer dir.Close()

	if l.offset == 0 && isEnvironment(dir) {
		return true
	}

	entries, offset, err := readEntries(dir, l.offset, w.buffer)
	l.offset = offset
	for _, e := range entries {
		l.add(w, name, e)
	}
	return err != nil // io.EOF at the end of the directory
}

// add queues an entry of the named directory, if it may be or contain a log.
func (l *listing) add(w *walker, name string, e entry) {
	switch {
	case outputs.IsIgnored(e.base) || slices.Contains(skippedDirs, e.base):
		// Skip names that never hold the job's own logs.
	case !e.isDir && !metricsfile.IsLog(e.base) && !metricsfile.IsMetricsFile(e.base):
		// Skip all other kinds of files.
	case outputs.IsTooLong(name + "/" + e.base):
		w.tooDeep = true
	case e.isDir:
		l.enqueue(w, e.base, newDirectory(name, e.base))
	default:
		l.enqueue(w, e.base, candidate{name, e.base})
	}
}

// enqueue adds an entry's task. Names that are the same up to their first digit share one place in the rotation, so that
// sample_1 to sample_99999 can't crowd out the logs next to them.
func (l *listing) enqueue(w *walker, base string, t task) {
	w.queued++

	stem := base
	if i := strings.IndexAny(base, "0123456789"); i >= 0 {
		stem = base[:i]
	}

	if l.groups == nil {
		l.groups = map[string]*rotation{}
	}
	group := l.groups[stem]
	if group == nil || len(group.tasks) == 0 { // a finished group has left the rotation
		group = &rotation{}
		l.groups[stem] = group
		l.directory.tasks = append(l.directory.tasks, group)
	}
	group.tasks = append(group.tasks, t)
}

// isEnvironment reports whether dir is a Python environment or a cache. It looks up the marker files by name, because
// they may come last in a long listing.
func isEnvironment(dir *os.File) bool {
	for _, marker := range outputs.EnvironmentMarkers {
		if _, err := lstatAt(dir, marker); err == nil {
			return true
		}
	}
	return false
}

func lstatAt(dir *os.File, base string) (stat unix.Stat_t, err error) {
	err = unix.Fstatat(int(dir.Fd()), base, &stat, unix.AT_SYMLINK_NOFOLLOW)
	return stat, err
}

// entry is an entry of a directory.
type entry struct {
	base  string
	isDir bool
}

// The positions of the fields in a record from getdents(2).
const (
	direntOffset = unsafe.Offsetof(unix.Dirent{}.Off)
	direntLength = unsafe.Offsetof(unix.Dirent{}.Reclen)
	direntType   = unsafe.Offsetof(unix.Dirent{}.Type)
	direntName   = unsafe.Offsetof(unix.Dirent{}.Name)
)

// readEntries returns about a buffer's worth of a directory's entries from offset on, and the offset of the next one. The
// error is io.EOF if there are no more. After any error, the entries before it are still valid.
//
// File.ReadDir can't continue from an offset, and calls lstat for every entry of a directory from os.Root.
func readEntries(dir *os.File, offset int64, buffer []byte) (entries []entry, next int64, err error) {
	if _, err := unix.Seek(int(dir.Fd()), offset, io.SeekStart); err != nil {
		return nil, offset, err
	}

	// Reading again after a short result finishes a small directory in one turn.
	for total := 0; total < len(buffer)/2; {
		n, err := unix.Getdents(int(dir.Fd()), buffer)
		if errors.Is(err, unix.EINTR) {
			continue
		}
		if err != nil {
			return entries, offset, err
		}
		if n == 0 {
			return entries, offset, io.EOF
		}
		total += n

		for records := buffer[:n]; len(records) > 0; {
			length := binary.NativeEndian.Uint16(records[direntLength:])
			entries = append(entries, parseEntry(dir, records[:length]))
			offset = int64(binary.NativeEndian.Uint64(records[direntOffset:])) // #nosec G115 -- the field is signed
			records = records[length:]
		}
	}
	return entries, offset, nil
}

func parseEntry(dir *os.File, record []byte) entry {
	name, _, _ := bytes.Cut(record[direntName:], []byte{0})
	base := string(name)

	if record[direntType] == unix.DT_UNKNOWN { // some file systems don't store types in directories
		stat, err := lstatAt(dir, base)
		return entry{base: base, isDir: err == nil && stat.Mode&unix.S_IFMT == unix.S_IFDIR}
	}
	return entry{base: base, isDir: record[direntType] == unix.DT_DIR}
}
