package transfer

import (
	"context"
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
// the original on the server that received it if possible, and otherwise the backup. It returns model.CodeNotFound if
// both are permanently gone.
func ReadUpload(ctx context.Context, c Reader, upload *model.Upload, offset int64) ([]byte, error) {
	view := c.View()
	server := view.Node(upload.Node)
	backup := state.BackupToRead(view, state.UploadOf(upload.ID))

	// Without a backup, even a server that's marked unreachable is worth a try.
	if server != nil && (server.Reachable || backup == nil) {
		data, err := readOriginalUpload(ctx, c, upload, offset)
		code := model.CodeOf(err)
		if err == nil || code == model.CodeInvalid {
			return data, err
		}

		// The original is permanently gone if the server says it doesn't have it, or if an operator has fenced the
		// server (confirmed that nothing runs on it anymore).
		temporary := code != model.CodeNotFound && server.FencedAt.IsZero()
		if backup == nil && temporary {
			return nil, model.Errorf(model.CodeUnavailable,
				"can't read uploaded files from server %s, which has the only copy: %s",
				server.Name, model.ErrorOf(err).Message)
		}
	}

	if backup == nil {
		return nil, model.Errorf(model.CodeNotFound, "uploaded files no longer exist").
			Advise("Create a new instance to upload them again")
	}
	return readBackup(ctx, c, backup, offset, upload.Size)
}

// CheckUpload returns the error that ReadUpload would, without transferring any data.
func CheckUpload(ctx context.Context, c Reader, upload *model.Upload) error {
	_, err := ReadUpload(ctx, c, upload, model.MaxUploadBytes) // an offset past the end reads nothing
	return err
}

func readOriginalUpload(ctx context.Context, c Reader, upload *model.Upload, offset int64) ([]byte, error) {
	node, err := c.Node(upload.Node)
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
