package outputs

import (
	"bytes"
	"encoding/gob"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"berth/internal/durablefile"
	"berth/runtime"
	"berth/runtime/inodes"
	"berth/runtime/tenantfiles"
)

// These files are at the top of a volume, where containers can't reach them.
const (
	recordFile = "outputs"
	// pendingFile exists from the start of an attempt until its outputs are linked. It also reserves the space for
	// linking them, because a job often ends by filling its volume.
	pendingFile = "outputs.pending"
)

const (
	maxRecordBytes = 32 << 20 // enough for the longest names of all the top-level entries that a search finds
	reservedBytes  = 1 << 20  // enough for the record and about 250 directories
)

// Job says where a job writes. Its paths are the ones that the container sees.
type Job struct {
	Image   string // the digest of the container's image
	DataDir string // where the volume's data directory is mounted
	WorkDir string // the container's working directory
	// ResultsDir is the directory that the user named with --results, relative to WorkDir. It may be empty.
	ResultsDir string
}

// record is the content of recordFile. It's in gob, since file names don't have to be UTF-8.
type record struct {
	Job Job
	// Since is when the job's first attempt on the volume started, or zero if the volume isn't a job's.
	Since time.Time
	// LinkedFrom is the directory on the volume whose files may have links in the results.
	LinkedFrom string
	// Collected lists the top-level entries of the results that berth chose by itself, sorted.
	Collected []string
	// Outcome is nil if no attempt has had anything to report.
	Outcome *Outcome
}

// volume is a mounted volume and its record.
type volume struct {
	record
	dir  string
	root *os.Root

	budget int // how many more entries may be read in search of outputs
	// hiddenWork has the hidden entries that searches have passed so far, if they may hold the job's work.
	hiddenWork map[string]bool
	// restoration is readRestoration, but only reads the file once.
	restoration func() restoration
}

// hasJob reports whether a job has started on the volume, and Reset hasn't been called since.
func (r *record) hasJob() bool { return !r.Since.IsZero() }

// openVolume opens the volume mounted at dir. The caller must close it.
func openVolume(dir string) (*volume, error) {
	v := &volume{dir: dir, budget: maxSearchedEntries, hiddenWork: map[string]bool{}}
	v.restoration = sync.OnceValue(v.readRestoration)

	data, err := tenantfiles.ReadFile(dir, recordFile, maxRecordBytes)
	if err == nil {
		err = gob.NewDecoder(bytes.NewReader(data)).Decode(&v.record)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("read the record of the job's outputs: %w", err)
	}

	v.root, err = os.OpenRoot(dir)
	if err != nil {
		return nil, err
	}
	return v, nil
}

func (v *volume) close() {
	_ = v.root.Close() // only a handle: no data is lost
}

// save durably stores the record, if it has changed.
func (v *volume) save() error {
	var data bytes.Buffer
	if err := gob.NewEncoder(&data).Encode(v.record); err != nil {
		return err
	}

	giveBack := inodes.ForSetup.Borrow(v.dir)
	defer giveBack()
	return durablefile.Update(filepath.Join(v.dir, recordFile), data.Bytes())
}

// Begin prepares the volume mounted at dir for an attempt of a job. Call it between creating the container and starting
// it, so that the files from the image and the upload don't count as outputs.
func Begin(dir string, job Job) error {
	v, err := openVolume(dir)
	if err != nil {
		return err
	}
	defer v.close()

	v.Job = job
	if !v.hasJob() {
		v.Since = nextFileTime()
	}
	if err := v.save(); err != nil {
		return err
	}
	if err := v.markPending(); err != nil {
		return err
	}

	inodes.ForResults.Fill(dir)
	return nil
}

// nextFileTime returns a time that's after all earlier changes to files, and not after any later ones.
func nextFileTime() time.Time {
	// Files get their times from the coarse clock, which is up to 10 ms behind. Wait until it has caught up.
	const maxWaits = 20

	now := readClock(unix.CLOCK_REALTIME)
	for range maxWaits {
		if !readClock(unix.CLOCK_REALTIME_COARSE).Before(now) {
			break
		}
		pause := unix.NsecToTimespec(time.Millisecond.Nanoseconds())
		_ = unix.Nanosleep(&pause, nil) // an interruption only shortens the pause
	}
	return now
}

func readClock(id int32) time.Time {
	var now unix.Timespec
	_ = unix.ClockGettime(id, &now) // fails only for an unknown clock
	return time.Unix(now.Unix()).UTC()
}

// markPending records that the outputs have to be linked. That works even on a full volume.
func (v *volume) markPending() error {
	giveBack := inodes.ForSetup.Borrow(v.dir)
	defer giveBack()

	file, err := v.root.OpenFile(pendingFile, os.O_WRONLY|os.O_CREATE, 0o600)
	if err != nil {
		return err
	}
	_ = unix.Fallocate(int(file.Fd()), 0, 0, reservedBytes) // without the space, Link reports what it can't link
	return file.Close()
}

// IsPending reports whether a job has started on the volume mounted at dir since the last complete call to Link.
func IsPending(dir string) bool {
	_, err := os.Lstat(filepath.Join(dir, pendingFile))
	return err == nil
}

// Reset forgets the job that used the volume mounted at dir, so that the files that are there now aren't outputs of the
// next one. Its results stay.
func Reset(dir string) error {
	v, err := openVolume(dir)
	if err != nil {
		return err
	}
	defer v.close()

	if !v.hasJob() {
		return nil
	}
	if err := v.root.RemoveAll(pendingFile); err != nil {
		return err
	}

	// Collected stays, because those results are still private.
	v.LinkedFrom = ""
	v.Job = Job{}
	v.Since = time.Time{}
	return v.save()
}

// Declared reports whether the results on the volume mounted at dir include files that berth collected by itself. If so,
// it also returns the other top-level entries. If it can't tell, everything counts as collected, which keeps it private.
func Declared(dir string) (declared []string, hasCollected bool) {
	v, err := openVolume(dir)
	if err != nil {
		return nil, true
	}
	defer v.close()

	if len(v.Collected) == 0 {
		return nil, false
	}
	return v.declaredNames(), true
}

// declaredNames returns the top-level entries of the results that berth didn't collect by itself.
func (v *volume) declaredNames() []string {
	// The list has to fit in a tar header. Any entries that it lacks count as collected.
	const maxDeclared = 1000

	names, _ := readNames(v.root, runtime.DiskResults, len(v.Collected)+maxDeclared)
	names = slices.DeleteFunc(names, v.isCollected)
	return names[:min(len(names), maxDeclared)]
}

func (v *volume) isCollected(base string) bool {
	_, found := slices.BinarySearch(v.Collected, base)
	return found
}
