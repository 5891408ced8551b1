package agent

import (
	"archive/tar"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"

	"berth/agent/containerspec"
	"berth/internal/words"
	"berth/model"
	"berth/runtime"
	"berth/runtime/archive"
	"berth/runtime/logwriter"
	"berth/runtime/tenantfiles"
)

// A run's inputs are the results of the jobs that it depends on. Each run gets a fresh copy, in a directory on its disk
// that's deleted when the run finishes.

// fetchInputs downloads the inputs as an archive, and unpacks them onto the run's mounted disk. It keeps a running
// count of the downloaded bytes in received.
func (p *preparer) fetchInputs(
	ctx context.Context, image string, resources *containerspec.Resources, received *atomic.Int64,
) *failure {
	// If an offline node is restarting the run by itself, any inputs are still on the disk from the first start.
	if p.restarting {
		dir := filepath.Join(resources.Disk, runtime.DiskInputs)
		if info, err := os.Lstat(dir); err == nil && info.IsDir() {
			resources.Inputs = dir
		}
		return nil
	}
	if p.assignment.InputsMiB == 0 {
		return nil
	}

	dir, user, err := p.makeInputsDir(ctx, image, resources.Disk)
	if err != nil {
		return p.explainInputsError(err, received.Load())
	}
	if err := p.unpackInputs(ctx, dir, user, received); err != nil {
		return p.explainInputsError(err, received.Load())
	}

	resources.Inputs = dir
	return nil
}

// explainInputsError converts an error from fetching the inputs to a failure that the user can act on.
func (p *preparer) explainInputsError(err error, receivedBytes int64) *failure {
	f := &failure{err: err, reason: model.ReasonInputsFailed, message: "can't fetch inputs"}
	clusterErr, fromCluster := errors.AsType[*model.Error](err)
	switch {
	case errors.Is(err, errHostDiskFull):
		f.err = runtime.ErrNoSpace
		f.reason = model.ReasonDiskFull
		f.message = fmt.Sprintf("node %s is too low on disk space for the inputs", p.agent.cfg.Facts.Name)
	case errors.Is(err, runtime.ErrNoSpace): // the run's own volume is full
		// Suggest a size that also fits the inputs, rounded up to a whole GiB.
		const gib = 1024
		sizeMiB := p.diskSpec().SizeMiB
		neededMiB := sizeMiB + max(p.assignment.InputsMiB, receivedBytes>>20)
		suggestedMiB := (neededMiB + gib - 1) / gib * gib

		f.err = runtime.ErrNoSpace
		f.permanent = true
		f.message = "inputs don't fit on the " + words.Size(sizeMiB) + " volume"
		f.advice = fmt.Sprintf("Try again with --storage %s", words.FlagSize(suggestedMiB))
	case fromCluster:
		f.permanent = clusterErr.Code == model.CodeDenied || clusterErr.Code == model.CodeInvalid
		f.err = errors.New(clusterErr.Message)
	default:
		f.permanent = errors.Is(err, runtime.ErrInvalid)
	}
	return f
}

// noteSkippedInputs adds a warning to the run's log if some results were left out of the inputs in dir. It's called
// before the run's container exists.
func (r *runner) noteSkippedInputs(dir string) {
	file, err := os.OpenInRoot(dir, archive.SkippedListName)
	if err != nil {
		return // nothing was skipped
	}
	defer file.Close()

	const maxRead = 4 << 10
	list, _ := io.ReadAll(io.LimitReader(file, maxRead)) // a partial list is enough for the warning
	firstSkipped, otherSkipped, _ := strings.Cut(string(list), "\n")
	missing := firstSkipped
	if otherSkipped != "" {
		missing += " (and more; see $BERTH_INPUTS/" + archive.SkippedListName + ")"
	}
	logwriter.Note(r.agent.LogPath(r.run), "warning: $BERTH_INPUTS is missing "+words.Sanitize(missing))
}

// makeInputsDir creates an empty inputs directory on disk, and returns it along with its owner.
func (p *preparer) makeInputsDir(ctx context.Context, image, disk string) (dir string, user runtime.User, err error) {
	if p.agent.disk.IsFull() {
		return "", user, errHostDiskFull
	}

	user, err = p.agent.cfg.Runtime.ImageUser(ctx, image, p.assignment.Spec.ImageDigest)
	if err != nil {
		return "", user, err
	}

	// Inputs are only copies, so it's safe to delete anything that an earlier run or attempt left behind.
	if err := removeInputs(ctx, disk); err != nil {
		return "", user, err
	}

	dir, err = makeUserDir(filepath.Join(disk, runtime.DiskInputs), user)
	if errors.Is(err, syscall.ENOSPC) {
		return "", user, runtime.ErrNoSpace
	}
	return dir, user, err
}

// unpackInputs streams the inputs from the cluster and unpacks them into dir. An archive that's cut off between two
// files still unpacks cleanly, so only the result of ReadInputs proves that the inputs are complete.
func (p *preparer) unpackInputs(ctx context.Context, dir string, owner runtime.User, received *atomic.Int64) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	reader, writer := io.Pipe()
	received.Store(0)

	// Limit the archive to twice the volume's size. Waiting for the volume to fill up isn't enough, because zeros take
	// no space on disk, so a hostile node could send them forever.
	limited := &limitedWriter{
		to:       writer,
		written:  received,
		limit:    2 * p.diskSpec().SizeMiB << 20,
		diskFull: p.agent.disk.IsFull,
	}

	fetchDone := make(chan error, 1)
	go func() {
		fetchDone <- p.agent.cfg.Cluster.ReadInputs(ctx, p.run, limited)
		_ = writer.Close() // never fails
	}()

	unpackErr := unpackAs(owner, dir, reader)
	stillFetching := len(fetchDone) == 0 // the result is sent before the pipe is closed
	if unpackErr != nil && stillFetching {
		// The fetch is still going, so it can't have caused the error. Abort it.
		cancel()
		_ = reader.Close() // never fails
		<-fetchDone        //nolint:errcheck // it only reports the cancellation
		return unpackErr
	}
	if unpackErr == nil {
		// Drain the pipe, so that the fetch can finish. Any error shows up in fetchErr below.
		_, _ = io.Copy(io.Discard, reader)
	}

	// A failed fetch also breaks the unpacking, so prefer the fetch's error. If limitedWriter caused that error, return
	// its reason directly.
	fetchErr := <-fetchDone
	switch {
	case received.Load() > limited.limit:
		return runtime.ErrNoSpace
	case fetchErr != nil && p.agent.disk.IsFull():
		return errHostDiskFull
	case fetchErr != nil:
		return fetchErr
	}
	return unpackErr
}

// unpackAs unpacks an untrusted archive into a directory that no container is using.
func unpackAs(owner runtime.User, dir string, from io.Reader) error {
	// The server has already left out the entries that can't be unpacked, so any entry skipped here is an error.
	var skipErr error
	_, err := archive.Unpack(from, dir, archive.Options{
		IsCaseSensitive: true, // volumes are ext4 without casefold
		Owner:           &archive.Owner{UID: int(owner.UID), GID: int(owner.GID)},
		Skip: func(entry *tar.Header, reason string) {
			skipErr = fmt.Errorf("%q: %s", entry.Name, reason)
		},
	})
	if err == nil {
		err = skipErr
	}

	if errors.Is(err, syscall.ENOSPC) {
		return runtime.ErrNoSpace
	}
	if err != nil {
		return fmt.Errorf("%w: %.500s", runtime.ErrInvalid, err.Error())
	}
	return nil
}

// limitedWriter is a writer that fails once it has exceeded limit bytes, or when the host's disk is full.
type limitedWriter struct {
	to       io.Writer
	written  *atomic.Int64
	limit    int64
	diskFull func() bool
}

func (w *limitedWriter) Write(p []byte) (int, error) {
	if w.written.Add(int64(len(p))) > w.limit {
		return 0, runtime.ErrNoSpace
	}
	if w.diskFull() {
		return 0, errHostDiskFull
	}
	return w.to.Write(p)
}

func removeInputs(ctx context.Context, disk string) error {
	top, err := os.Open(disk) // #nosec G304 -- the mount point of a volume
	if err != nil {
		return err
	}
	defer top.Close()
	return tenantfiles.RemoveAll(ctx, top, runtime.DiskInputs)
}

// freeInputs deletes the inputs from a volume after its run has finished, since the next run gets a fresh copy. A
// failure is only logged, so that it doesn't hold up the run's cleanup.
func (a *Agent) freeInputs(ctx context.Context, volume string) {
	info, err := a.cfg.Volumes.Inspect(ctx, volume)
	if info.Mounted {
		err = removeInputs(ctx, info.Path)
	}
	if err != nil && !errors.Is(err, runtime.ErrNotFound) {
		a.warn("failed to delete inputs from finished run; will retry the next time a run uses the volume",
			err, "volume", volume)
	}
}
