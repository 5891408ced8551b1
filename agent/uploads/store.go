// Package uploads stores directories uploaded for new instances as compressed archives. A server receives an archive
// from a client, and the node that starts the instance fetches a copy. Both transfers skip the chunks that the
// receiver has from the same user's earlier uploads.
package uploads

import (
	"bufio"
	"context"
	"crypto/rand"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"golang.org/x/sync/semaphore"
	"golang.org/x/sys/unix"

	"berth/internal/chunked"
	"berth/internal/keylock"
	"berth/internal/words"
	"berth/model"
)

const (
	// unfinishedPrefix starts the names of archives that are still being uploaded.
	unfinishedPrefix = ".new-"
	// minSize is the minimum size that an archive counts as toward the quotas, in bytes.
	minSize = 4 << 20
	// minAge is how long an unused archive is kept before it becomes a spare (see Store). That gives its user time to
	// create an instance with it.
	minAge = time.Hour
	// maxUnusedBytes limits a user's unused archives that are kept for minAge. Every edit of a project leaves a whole
	// archive behind, so an hour of edits would otherwise use up the user's quota, or fill a worker's disk.
	maxUnusedBytes = model.MaxUploadBytes
	// checkBytes is how many bytes are written between checks of the quotas and the disk's free space.
	checkBytes = 16 << 20
	// At least 1/minFreeDivisor of the disk must stay free.
	minFreeDivisor = 10
	// writeBufferBytes is the size of the buffer for writing an archive.
	writeBufferBytes = 512 << 10
)

// Store keeps archives in one directory. An archive that no instance needs becomes a spare, which is kept for a while
// so that a job can be resubmitted. Add and Read return API errors. All methods are safe for concurrent use.
type Store struct {
	dir      string
	users    sync.Map      // maps each uploader to a *semaphore.Weighted that's held during an upload
	fetching keylock.Locks // keyed by upload ID
	moving   sync.Mutex    // held while turning archives into spares or back
}

// Open returns the store in dir, creating the directory if necessary. It deletes unfinished archives, since their
// uploads died with the previous process.
func Open(dir string) (*Store, error) {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, fmt.Errorf("create upload directory: %w", err)
	}
	s := &Store{dir: dir}

	unfinished, err := filepath.Glob(filepath.Join(dir, unfinishedPrefix+"*"))
	if err != nil {
		return s, err
	}

	var errs []error
	for _, name := range unfinished {
		errs = append(errs, os.Remove(name))
	}
	return s, errors.Join(errs...)
}

// Add stores an archive, and returns its ID and size. uploader identifies the user (see model.UploaderID). The ID is
// uploader followed by the archive's checksum, so uploading the same files again takes no extra space. Each user's
// uploads are stored one at a time.
//
// Archives are split into chunks (see package chunked). The client can omit the chunks that Store.Chunks listed, and
// Add copies those from earlier archives. If one has been deleted in the meantime, the error has CodeNotFound.
func (s *Store) Add(ctx context.Context, uploader string, archive io.Reader) (id string, size int64, err error) {
	stored, _ := s.users.LoadOrStore(uploader, semaphore.NewWeighted(1))
	slot := stored.(*semaphore.Weighted)
	if err := slot.Acquire(ctx, 1); err != nil {
		return "", 0, context.Cause(ctx)
	}
	defer slot.Release(1)

	used, err := s.usedBy(model.UploadAccount(uploader))
	if err != nil {
		return "", 0, storeError(err)
	}

	// Fill in the chunks that the client skipped.
	earlier := s.latestArchives(uploader, 2*offeredArchives)
	defer earlier.close()

	archive, err = chunked.Expand(archive, earlier.find)
	if err != nil {
		return "", 0, storeError(err)
	}

	quotaLeft := model.MaxUserUploadBytes - used
	draft, err := s.writeDraft(uploader, func(w io.Writer) (err error) {
		size, err = s.copyArchive(w, archive, model.UploadGroup(uploader), quotaLeft)
		return err
	})
	if err != nil {
		return "", 0, storeError(err)
	}
	defer s.discard(draft)

	if !model.IsUploadID(draft.id) {
		return "", 0, model.InvalidField("uploader", "invalid value %.80q", uploader)
	}

	err = s.move(draft.name, draft.id)
	return draft.id, size, storeError(err)
}

// draft is a complete archive that still has a temporary name, because its ID isn't known until it has been written.
type draft struct{ name, id string }

// writeDraft durably stores what write produces. Unless it fails, the caller must call discard.
func (s *Store) writeDraft(uploader string, write func(io.Writer) error) (draft, error) {
	d := draft{name: unfinishedPrefix + uploader + rand.Text()}
	file, err := os.OpenFile(filepath.Join(s.dir, d.name), os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return draft{}, err
	}

	sum := sha256.New()
	out := bufio.NewWriterSize(io.MultiWriter(eagerFile{file}, sum), writeBufferBytes)
	err = write(out)
	if err == nil {
		err = out.Flush()
	}
	if err == nil {
		err = file.Sync()
	}
	if err := errors.Join(err, file.Close()); err != nil {
		s.discard(d)
		return draft{}, err
	}

	d.id = uploader + hex.EncodeToString(sum.Sum(nil))
	return d, nil
}

// discard deletes a draft, unless it has been renamed.
func (s *Store) discard(d draft) {
	_ = os.Remove(filepath.Join(s.dir, d.name)) // if this fails, the next Open tries again
}

// eagerFile starts flushing each write to the disk right away, so that little is left for Sync to do.
type eagerFile struct{ file *os.File }

func (f eagerFile) Write(p []byte) (int, error) {
	n, err := f.file.Write(p)
	fd := int(f.file.Fd())                                       // #nosec G115 -- not negative
	_ = unix.SyncFileRange(fd, 0, 0, unix.SYNC_FILE_RANGE_WRITE) // Sync reports any error
	return n, err
}

// storeError converts err to an API error. It returns nil and API errors unchanged.
func storeError(err error) error {
	if err == nil {
		return nil
	}
	if _, ok := errors.AsType[*model.Error](err); ok {
		return err
	}

	code := model.CodeInternal
	switch {
	case errors.Is(err, chunked.ErrMissing):
		code = model.CodeNotFound
	case errors.Is(err, chunked.ErrInvalid):
		code = model.CodeInvalid
	}
	return model.Errorf(code, "can't store the upload: %v", err)
}

// copyArchive copies an archive to w, and fails if it exceeds a limit or the disk is close to full. group is the ID
// prefix of the uploaders that share model.MaxGroupUploadBytes. quota is the user's remaining quota in bytes.
func (s *Store) copyArchive(w io.Writer, archive io.Reader, group string, quota int64) (size int64, err error) {
	for {
		var disk unix.Statfs_t
		if err := unix.Statfs(s.dir, &disk); err != nil {
			return size, err
		}

		groupUsed, err := s.usedBy(group) // includes unfinished uploads
		if err != nil {
			return size, err
		}

		n, copyErr := io.CopyN(w, archive, checkBytes)
		size += n

		// Check the size limits before io.EOF, so that they also apply to the last piece of the archive.
		if err := checkSizeLimits(size, quota, groupUsed); err != nil {
			return size, err
		}
		if errors.Is(copyErr, io.EOF) {
			return size, nil
		}
		if copyErr != nil {
			return size, copyErr
		}

		// Free space only matters if there's more to copy.
		if disk.Bavail < disk.Blocks/minFreeDivisor {
			return size, model.Errorf(model.CodeConflict, "not enough disk space on the server for the upload")
		}
	}
}

// checkSizeLimits returns an error if an upload of size bytes is too large in itself or for its user's remaining quota,
// or if the groupUsed bytes stored by the user's group are too many.
func checkSizeLimits(size, quota, groupUsed int64) error {
	switch {
	case size > model.MaxUploadBytes:
		return model.Errorf(model.CodeInvalid,
			"upload is too large (max %s compressed)", words.Bytes(model.MaxUploadBytes)).
			Advise("To copy large data: `berth cp DIRECTORY INSTANCE:`")
	case size > quota:
		return model.Errorf(model.CodeConflict,
			"upload storage limit reached (%s per user)", words.Bytes(model.MaxUserUploadBytes)).
			Advise("To free up space, delete some of your unfinished jobs or any instances you never started")
	case groupUsed > model.MaxGroupUploadBytes:
		return model.Errorf(model.CodeConflict,
			"upload storage limit reached (%s across all workspaces created by the same user)",
			words.Bytes(model.MaxGroupUploadBytes)).
			Advise("To free up space, delete unfinished jobs or any instances that never started")
	}
	return nil
}

// usedBy returns the total size of the archives whose IDs start with owner, which is an uploader or a group of
// uploaders. Small archives count as minSize, which also limits how many there can be.
func (s *Store) usedBy(owner string) (used int64, err error) {
	entries, err := os.ReadDir(s.dir)
	if err != nil {
		return 0, err
	}

	for _, entry := range entries {
		id := strings.TrimPrefix(entry.Name(), unfinishedPrefix)
		info, err := entry.Info() // fails if the archive was deleted after ReadDir
		if err == nil && strings.HasPrefix(id, owner) {
			used += max(info.Size(), minSize)
		}
	}
	return used, nil
}

// Read returns up to model.MaxUploadChunk bytes of an archive, starting at offset. If the archive has become a spare,
// Read restores it.
func (s *Store) Read(id string, offset int64) ([]byte, error) {
	if !model.IsUploadID(id) {
		return nil, model.InvalidField("id", "invalid upload ID %.80q", id)
	}

	file, err := s.open(id)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, model.Errorf(model.CodeNotFound, "uploaded files no longer exist").
			Advise("Create a new instance to upload them again")
	}
	if err != nil {
		return nil, storeError(err)
	}
	defer file.Close()

	data := make([]byte, model.MaxUploadChunk)
	n, err := file.ReadAt(data, max(0, offset))
	if err != nil && !errors.Is(err, io.EOF) {
		return nil, storeError(err)
	}
	return data[:n], nil
}

// open opens the archive with a valid ID. If the archive has become a spare, open restores it.
func (s *Store) open(id string) (*os.File, error) {
	s.restoreSpare(id)
	return os.Open(filepath.Join(s.dir, id)) // #nosec G304 -- the id has no separators
}
