package agent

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
	"sync"
	"syscall"

	"berth/agent/code"
	"berth/agent/containerspec"
	"berth/agent/uploads"
	"berth/internal/durablefile"
	"berth/internal/resume"
	"berth/internal/words"
	"berth/model"
	"berth/runtime"
	"berth/runtime/outputs"
)

// An upload is an archive of a user's files, usually their code, that must be in the data directory when a run starts.
// The node first fetches the archive into its own store. There are two ways to provide the files from there:
//   - A private copy is unpacked onto the run's disk.
//   - Shared code is unpacked once on the node, and the disks of several jobs refer to that one copy.

// StoreUpload implements model.NodeService.
func (a *Agent) StoreUpload(ctx context.Context, uploader string, archive io.Reader) (model.Upload, error) {
	// Jobs that have ended since the last sweep must not count toward the user's quota.
	a.removeUploads()

	id, size, err := a.uploads.Add(ctx, uploader, archive)
	return model.Upload{ID: id, Size: size, Node: a.cfg.Node}, err
}

// ListUploadChunks implements model.NodeService.
func (a *Agent) ListUploadChunks(_ context.Context, uploader, name string) ([]string, error) {
	return a.uploads.Chunks(uploader, name), nil
}

// ReadUpload implements model.NodeService.
func (a *Agent) ReadUpload(_ context.Context, id string, offset int64) ([]byte, error) {
	return a.uploads.Read(id, offset)
}

// removeUploads deletes the uploads that no instance needs. The archives of this node's own runs always stay, because
// the cluster counts on them in place of a backup. It does nothing until the cluster has said which are needed.
func (a *Agent) removeUploads() {
	a.mu.Lock()
	if !a.view.received {
		a.mu.Unlock()
		return
	}
	needed := slices.Clone(a.view.neededUploads)
	for _, assignment := range a.view.assignments {
		if upload := assignment.Spec.Upload; upload != nil {
			needed = append(needed, upload.ID)
		}
	}
	a.mu.Unlock()

	if err := a.uploads.RemoveUnused(needed); err != nil {
		a.warn("failed to delete unused uploads; will retry", err)
	}
}

// prefetchUpload starts to fetch the run's archive, so that it can arrive while the disk is being created. The caller
// must call stop.
func (p *preparer) prefetchUpload(ctx context.Context) (stop func()) {
	if p.assignment.Spec.Upload == nil || p.agent.disk.IsFull() {
		return func() {}
	}

	ctx, cancel := context.WithCancel(ctx)
	var fetching sync.WaitGroup
	fetching.Go(func() {
		// After an error, provideUpload tries again and explains it.
		if archive, err := p.fetchUpload(ctx); err == nil {
			archive.Close()
		}
	})
	return func() {
		cancel()
		fetching.Wait()
	}
}

// provideUpload makes the run's uploaded files appear in its data directory, and explains any error to the user.
func (p *preparer) provideUpload(ctx context.Context, image string, resources *containerspec.Resources) *failure {
	err := p.addUploadOnce(ctx, image, resources)
	_, downloadFailed := errors.AsType[downloadError](err)
	switch {
	case err == nil:
		return nil
	case errors.Is(err, errHostDiskFull), errors.Is(err, code.ErrNoRoom):
		return &failure{
			err:     runtime.ErrNoSpace,
			reason:  model.ReasonDiskFull,
			message: fmt.Sprintf("node %s is too low on disk space for the uploaded files", p.agent.cfg.Facts.Name),
		}
	case downloadFailed:
		return &failure{
			err:       err,
			reason:    reasonUploadFailed,
			permanent: model.CodeOf(err) == model.CodeNotFound || errors.Is(err, uploads.ErrMismatch),
			message:   "can't fetch the uploaded files from any server",
		}
	case errors.Is(err, runtime.ErrTooLarge): // the run's own volume is full
		return &failure{
			err:       err,
			reason:    reasonUploadFailed,
			permanent: true,
			advice:    "Use a larger --storage",
			message:   fmt.Sprintf("uploaded files don't fit on the %s volume", words.Size(p.diskSpec().SizeMiB)),
		}
	default:
		return &failure{
			err:       err,
			reason:    reasonUploadFailed,
			permanent: errors.Is(err, runtime.ErrInvalid) || errors.Is(err, code.ErrUnshareable),
			message:   "can't unpack the uploaded files",
		}
	}
}

// addUploadOnce adds the upload to the disk, unless an earlier run already has. Adding it again could overwrite that
// run's changes. The check uses a marker on the disk, because a run may have started without the cluster hearing of it.
func (p *preparer) addUploadOnce(ctx context.Context, image string, resources *containerspec.Resources) error {
	if p.assignment.Spec.Upload == nil {
		// There's nothing to add, but the disk may depend on shared code from an earlier run.
		return p.openCode(ctx, image, resources)
	}

	// A marker file on the disk records which upload has been added.
	markerPath := filepath.Join(resources.Disk, runtime.DiskUploadMark)
	marker := p.assignment.Instance + " " + p.assignment.Spec.Upload.ID
	if _, _, isTask := model.SplitTaskRef(p.assignment.Instance); isTask {
		// For a task in a job array, leave the instance ID out, because that ID changes when the array changes owners.
		// Leaving it out is safe, because a task's disk never moves to another instance.
		marker = p.assignment.Spec.Upload.ID
	}

	existing, err := os.ReadFile(markerPath) // #nosec G304 -- users can't write there
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("check whether the upload is already unpacked: %w", err)
	}
	if string(existing) == marker {
		return p.openCode(ctx, image, resources)
	}

	if err := p.addUpload(ctx, image, resources); err != nil {
		return err
	}

	// A job that takes over a volume starts with new files, which aren't the outputs of the job before it.
	if err := outputs.Reset(resources.Disk); err != nil {
		p.agent.warn("failed to reset the job's outputs; uploaded files may become results", err, "run", p.run)
	}

	// If the marker can't be written, the run must not start, because the next run would overwrite its changes.
	if err := durablefile.Write(markerPath, []byte(marker)); err != nil {
		return fmt.Errorf("mark upload as unpacked: %w", err)
	}
	return nil
}

// addUpload adds the upload to the disk. A job on a new disk uses shared code if it can. Any other run gets a private
// copy.
func (p *preparer) addUpload(ctx context.Context, image string, resources *containerspec.Resources) error {
	// Don't start on a full disk, since the files may be much larger than the archive.
	if p.agent.disk.IsFull() {
		return errHostDiskFull
	}

	_, statErr := os.Lstat(filepath.Join(resources.Disk, runtime.DiskData))
	newDisk := errors.Is(statErr, fs.ErrNotExist)
	if newDisk && p.assignment.Kind == model.KindJob {
		err := p.shareCode(ctx, image, resources)
		if err == nil {
			return nil
		}
		if _, downloadFailed := errors.AsType[downloadError](err); downloadFailed || ctx.Err() != nil {
			return err // a private copy would fail the same way
		}

		p.agent.cfg.Log.Info("can't share uploaded files; unpacking a private copy", "run", p.run, "reason", err)
		resources.Code = ""
	}
	return p.unpackPrivateCopy(ctx, image, resources)
}

// shareCode adds the upload to the node's store of shared code, and sets resources.Code to the shared copy.
func (p *preparer) shareCode(ctx context.Context, image string, resources *containerspec.Resources) error {
	a := p.assignment
	user, err := p.agent.cfg.Runtime.ImageUser(ctx, image, a.Spec.ImageDigest)
	if err != nil {
		return err
	}

	archive, err := p.fetchUpload(ctx)
	if err != nil {
		return err
	}
	defer archive.Close()

	disk := p.diskSpec()
	job, _, _ := model.SplitTaskRef(a.Instance)
	upload := code.Upload{
		ID:       a.Spec.Upload.ID,
		Archive:  archive,
		Job:      job,
		Owner:    user,
		MaxBytes: disk.SizeMiB << 20,
	}
	resources.Code, err = p.agent.code.Add(ctx, code.Disk{ID: disk.ID, Dir: resources.Disk}, upload)
	return err
}

// unpackPrivateCopy unpacks the upload onto the run's disk.
func (p *preparer) unpackPrivateCopy(ctx context.Context, image string, resources *containerspec.Resources) error {
	if err := p.openCode(ctx, image, resources); err != nil {
		return err
	}

	// The node's copy of the archive may have been damaged since it was fetched. That also makes shareCode fail, so
	// only this slower path has to check for it.
	if err := p.agent.uploads.RemoveIfDamaged(p.assignment.Spec.Upload.ID); err != nil {
		return err
	}

	archive, err := p.fetchUpload(ctx)
	if err != nil {
		return err
	}
	defer archive.Close()

	target := &containerspec.Resources{Disk: resources.Disk, Code: resources.Code}
	return p.agent.files.Unpack(ctx, p.assignment, image, target, archive)
}

// downloadError is a failure to get an upload's archive, as opposed to a failure to unpack it.
type downloadError struct{ error }

func (e downloadError) Unwrap() error { return e.error }

// fetchUpload opens the node's copy of the run's archive, and downloads it first if necessary.
func (p *preparer) fetchUpload(ctx context.Context) (*os.File, error) {
	cluster := p.agent.cfg.Cluster
	archive, err := p.agent.uploads.Fetch(ctx, uploads.Remote{
		ID:   p.assignment.Spec.Upload.ID,
		Name: path.Base(p.assignment.Spec.WorkDir),
		Changes: func(ctx context.Context, known []string, w io.Writer) error {
			return cluster.ReadUploadChanges(ctx, p.run, known, w)
		},
		Whole: &uploadReader{ctx: ctx, cluster: cluster, run: p.run},
	})
	if errors.Is(err, syscall.ENOSPC) {
		return nil, errHostDiskFull
	}
	if err != nil {
		return nil, downloadError{err}
	}
	return archive, nil
}

// openCode sets resources.Code to the shared code that the disk already refers to, if there is any.
func (p *preparer) openCode(ctx context.Context, image string, resources *containerspec.Resources) error {
	if _, err := os.Lstat(filepath.Join(resources.Disk, runtime.DiskUpload)); errors.Is(err, fs.ErrNotExist) {
		return nil
	}

	user, err := p.agent.cfg.Runtime.ImageUser(ctx, image, p.assignment.Spec.ImageDigest)
	if err != nil {
		return err
	}
	resources.Code, err = p.agent.code.Open(ctx, code.Disk{ID: p.diskSpec().ID, Dir: resources.Disk}, &user)
	return err
}

// uploadReader streams a run's upload from the cluster.
type uploadReader struct {
	ctx      context.Context
	cluster  ClusterClient
	run      string
	offset   int64
	progress resume.Progress
	data     []byte // received from the cluster, but not read yet
}

func (r *uploadReader) Read(p []byte) (int, error) {
	if len(r.data) == 0 {
		data, err := r.fetch()
		if err != nil {
			return 0, err
		}
		if len(data) == 0 {
			return 0, io.EOF
		}

		r.progress.Note() // fetch only retries if data has arrived recently
		r.data = data
		r.offset += int64(len(data))
	}

	n := copy(p, r.data)
	r.data = r.data[n:]
	return n, nil
}

// fetch requests the next chunk. If the upload is temporarily unavailable, it retries for a while.
func (r *uploadReader) fetch() ([]byte, error) {
	for {
		data, err := r.cluster.ReadUpload(r.ctx, r.run, r.offset)
		if model.CodeOf(err) != model.CodeUnavailable {
			return data, err
		}
		if !r.progress.AwaitRetry(r.ctx) {
			return data, err
		}
	}
}
