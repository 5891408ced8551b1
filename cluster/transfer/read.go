package transfer

import (
	"context"
	"io"
	"slices"
	"time"

	"berth/backupstore"
	"berth/model"
	"berth/model/oci"
	"berth/state"
)

// Reader is what a server needs in order to read uploads (archives of users' files) and image blobs, either from the
// nodes that hold them or from their backups.
type Reader interface {
	backupstore.Cluster
	View() state.View
}

// readTimeout limits the read of each part, because a connection to a node that has lost power stays open.
const readTimeout = 30 * time.Second

// ReadUpload returns up to model.MaxUploadChunk bytes of an upload, starting at offset, or no data at the end. It reads
// the original on the server that received it if possible, and otherwise the backup, or the copy of a node that's
// running a job with it. It returns model.CodeNotFound if all of them are permanently gone.
func ReadUpload(ctx context.Context, c Reader, upload *model.Upload, offset int64) ([]byte, error) {
	view := c.View()
	server := view.Node(upload.Node)
	backup := state.BackupToRead(view, state.UploadOf(upload.ID))

	// Without a backup, even a server that's marked unreachable is worth a try.
	failure := model.Errorf(model.CodeNotFound, "uploaded files no longer exist").
		Advise("Create a new instance to upload them again")
	if server != nil && (server.Reachable || backup == nil) {
		data, err := readUploadOn(ctx, c, server.ID, upload, offset)
		code := model.CodeOf(err)
		if err == nil || code == model.CodeInvalid {
			return data, err
		}

		// The original is permanently gone if the server says it doesn't have it, or if an operator has fenced the
		// server (confirmed that nothing runs on it anymore).
		if code != model.CodeNotFound && server.FencedAt.IsZero() {
			failure = model.Errorf(model.CodeUnavailable,
				"can't read uploaded files from server %s, which has the only copy: %s",
				server.Name, model.ErrorOf(err).Message)
		}
	}

	if backup != nil {
		return readBackup(ctx, c, backup, offset, upload.Size)
	}

	holder := state.UploadHolder(view, upload)
	if holder == nil {
		return nil, failure
	}
	data, err := readUploadOn(ctx, c, holder.ID, upload, offset)
	if model.CodeOf(err) == model.CodeNotFound {
		return nil, failure // the server may still come back
	}
	return data, err
}

// OpenUpload returns a reader for a whole upload. It reads from the same places as ReadUpload.
func OpenUpload(ctx context.Context, c Reader, upload *model.Upload) io.Reader {
	return &partReader{read: func(offset int64) ([]byte, error) { return ReadUpload(ctx, c, upload, offset) }}
}

// partReader is an io.Reader that fetches its data in parts by calling read. An empty part marks the end.
type partReader struct {
	read   func(offset int64) ([]byte, error)
	offset int64  // where the next part starts
	unread []byte // the rest of the current part
}

func (r *partReader) Read(p []byte) (int, error) {
	if len(r.unread) == 0 {
		part, err := r.read(r.offset)
		if err != nil {
			return 0, err
		}
		if len(part) == 0 {
			return 0, io.EOF
		}
		r.unread = part
		r.offset += int64(len(part))
	}

	n := copy(p, r.unread)
	r.unread = r.unread[n:]
	return n, nil
}

// CheckUpload returns the error that ReadUpload would, without transferring any data.
func CheckUpload(ctx context.Context, c Reader, upload *model.Upload) error {
	_, err := ReadUpload(ctx, c, upload, model.MaxUploadBytes) // an offset past the end reads nothing
	return err
}

func readUploadOn(ctx context.Context, c Reader, nodeID string, upload *model.Upload, offset int64) ([]byte, error) {
	node, err := c.Node(nodeID)
	if err != nil {
		return nil, err
	}

	ctx, cancel := context.WithTimeout(ctx, readTimeout)
	defer cancel()
	return node.ReadUpload(ctx, upload.ID, offset)
}

// ReadBlobBackup returns part of an image blob from its backup. The caller must check access to the image. It returns
// model.CodeNotFound if the image has no such blob, or the blob has no backup.
func ReadBlobBackup(
	ctx context.Context, c Reader, image *model.ImageName, digest string, offset int64,
) (part oci.BlobPart, err error) {
	i := slices.IndexFunc(image.Blobs, func(b model.ImageBlob) bool { return b.Digest == digest })
	backup := state.BackupToRead(c.View(), state.BlobOf(image, digest))
	if i < 0 || backup == nil {
		return part, model.Errorf(model.CodeNotFound, "no backup found for blob %.80q", digest)
	}

	part.Size = image.Blobs[i].Bytes
	part.Data, err = readBackup(ctx, c, backup, offset, part.Size)
	return part, err
}

// readBackup returns the part of a backed-up upload or blob that starts at offset. size is the total length.
func readBackup(ctx context.Context, c Reader, b *model.Backup, offset, size int64) ([]byte, error) {
	if offset < 0 || offset >= size {
		return nil, nil
	}

	ctx, cancel := context.WithTimeout(ctx, readTimeout)
	defer cancel()

	view := c.View()
	unavailable := func(err error) error {
		return model.Errorf(model.CodeUnavailable,
			"can't read backup from %s: %s", describeEnd(view, b.Target), model.ErrorOf(err).Message)
	}

	objects, err := backupstore.OpenStore(c, view.Cluster().Bucket, b.Target)
	if err != nil {
		return nil, unavailable(err)
	}
	data, err := backupstore.OpenOutputs(objects, c).ReadAt(ctx, b.ID, b.Head, offset)
	if err != nil {
		return nil, unavailable(err)
	}
	return data, nil
}
