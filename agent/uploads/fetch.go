package uploads

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"golang.org/x/sys/unix"

	"berth/internal/chunked"
	"berth/model"
)

// ErrMismatch means that a downloaded archive doesn't have the checksum that its ID ends with.
var ErrMismatch = errors.New("archive is corrupt")

// maxFetchHeadroom is the disk space that a download leaves free, in bytes. On a small disk, it leaves a twentieth.
const maxFetchHeadroom = 1 << 30

// Remote is an archive on another node.
type Remote struct {
	ID   string
	Name string // name of the uploaded directory

	// Changes writes the archive to w, with references in place of the known chunks (see chunked.Reduce).
	Changes func(ctx context.Context, known []string, w io.Writer) error
	// Whole reads the complete archive.
	Whole io.Reader
}

// Fetch opens the store's copy of an archive, and downloads it first if there is none. It downloads only the chunks
// that the same uploader's earlier archives lack, or everything if that fails. The copy is verified and durable.
//
// Quotas don't apply, because the server that received the archive has enforced them. If the disk is nearly full, the
// error is ENOSPC.
func (s *Store) Fetch(ctx context.Context, remote Remote) (*os.File, error) {
	if !model.IsUploadID(remote.ID) {
		return nil, model.InvalidField("id", "invalid upload ID %.80q", remote.ID)
	}

	// The tasks of an array start together, and only one of them should download the archive.
	unlock, err := s.fetching.Lock(ctx, remote.ID)
	if err != nil {
		return nil, err
	}
	defer unlock()

	file, err := s.open(remote.ID)
	if !errors.Is(err, fs.ErrNotExist) {
		return file, err
	}

	// Whatever went wrong with the changes, the whole archive doesn't depend on anything that's stored here.
	if err := s.fetchChanges(ctx, remote); err != nil {
		if err := s.addVerified(remote.ID, remote.Whole); err != nil {
			return nil, err
		}
	}
	return s.open(remote.ID)
}

// fetchChanges stores an archive that it assembles from the uploader's earlier ones, and the chunks that those lack.
func (s *Store) fetchChanges(ctx context.Context, remote Remote) error {
	uploader := uploaderOf(remote.ID)
	known := s.Chunks(uploader, remote.Name)
	if len(known) == 0 {
		return chunked.ErrMissing
	}

	// Canceling and closing both end a download that's still going on after an error.
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	changes, w := io.Pipe()
	defer changes.Close()
	go func() { w.CloseWithError(remote.Changes(ctx, known, w)) }()

	earlier := s.latestArchives(uploader, 2*offeredArchives)
	defer earlier.close()

	archive, err := chunked.Expand(changes, earlier.find)
	if err != nil {
		return err
	}
	return s.addVerified(remote.ID, archive)
}

// addVerified stores an archive under id, unless its content doesn't match.
func (s *Store) addVerified(id string, archive io.Reader) error {
	draft, err := s.writeDraft(uploaderOf(id), func(w io.Writer) error {
		return s.copyWhileSpace(w, io.LimitReader(archive, model.MaxUploadBytes))
	})
	if err != nil {
		return err
	}
	defer s.discard(draft)

	if draft.id != id {
		return ErrMismatch
	}
	return s.move(draft.name, id)
}

// copyWhileSpace copies an archive to w, and fails if the disk is close to full.
func (s *Store) copyWhileSpace(w io.Writer, archive io.Reader) error {
	for {
		_, err := io.CopyN(w, archive, checkBytes)
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}

		var disk unix.Statfs_t
		if err := unix.Statfs(s.dir, &disk); err != nil {
			return err
		}
		blockSize := uint64(disk.Bsize) // #nosec G115 -- not negative
		if disk.Bavail < min(disk.Blocks/20, maxFetchHeadroom/blockSize) {
			return fmt.Errorf("store the upload: %w", unix.ENOSPC)
		}
	}
}

// RemoveIfDamaged deletes the store's copy of an archive if it no longer matches its ID, so that Fetch downloads it
// again. Nothing is lost, because a damaged archive can't be unpacked.
func (s *Store) RemoveIfDamaged(id string) error {
	file, err := s.open(id)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	defer file.Close()

	sum := sha256.New()
	if _, err := io.Copy(sum, file); err != nil {
		return err
	}
	if id == uploaderOf(id)+hex.EncodeToString(sum.Sum(nil)) {
		return nil
	}
	return os.Remove(filepath.Join(s.dir, id))
}

// uploaderOf returns the prefix of an upload's ID that identifies its uploader, including the "-".
func uploaderOf(id string) string {
	uploader, _, _ := strings.Cut(id, "-")
	return uploader + "-"
}
