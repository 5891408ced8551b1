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

// Reader is the part of a server that reads originals and backups.
type Reader interface {
	backupstore.Cluster
	View() state.View
}

// readTimeout limits the read of one part: the connection to a host without power stays open.
const readTimeout = 30 * time.Second

// ReadUpload returns at most model.MaxUploadChunk bytes of an upload from an offset on, and nothing at its end. It reads the
// original, or else the backup. The error has model.CodeNotFound if neither can come back.
func ReadUpload(ctx context.Context, c Reader, upload *model.Upload, offset int64) ([]byte, error) {
	view := c.View()
	server := view.Node(upload.Node)
	saved := state.BackupToRead(view, state.UploadOf(upload.ID))
	failure := error(model.Errorf(model.CodeNotFound, "uploaded files no longer exist").Advise("Create a new instance to upload them again"))
	if server != nil && (server.Reachable || saved == nil) {
		data, err := readOriginalUpload(ctx, c, upload, offset)
		switch code := model.CodeOf(err); {
		case err == nil || code == model.CodeInvalid:
			return data, err
		case code != model.CodeNotFound && server.FencedAt.IsZero():
			failure = model.Errorf(model.CodeUnavailable, "can't read uploaded files from server %s, which has the only copy: %s",
				server.Name, model.ErrorOf(err).Message)
		}
	}

	if saved == nil {
		return nil, failure
	}
	return readBackup(ctx, c, saved, offset, upload.Size)
}

// CheckUpload returns the error of ReadUpload without transferring data.
func CheckUpload(ctx context.Context, c Reader, upload *model.Upload) error {
	_, err := ReadUpload(ctx, c, upload, model.MaxUploadBytes) // beyond the end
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

// ReadBlobBackup returns a part of a blob of an image from its backup. The caller checks who may have the image. The error
// has model.CodeNotFound if the image has no such blob, or the blob has no backup.
func ReadBlobBackup(ctx context.Context, c Reader, image *model.ImageName, digest string, offset int64) (part oci.BlobPart, err error) {
	i := slices.IndexFunc(image.Blobs, func(b model.ImageBlob) bool { return b.Digest == digest })
	saved := state.BackupToRead(c.View(), state.BlobOf(image, digest))
	if i < 0 || saved == nil {
		return part, model.Errorf(model.CodeNotFound, "no backup found for blob %.80q", digest)
	}
	part.Size = image.Blobs[i].Bytes
	part.Data, err = readBackup(ctx, c, saved, offset, part.Size)
	return part, err
}

// readBackup returns the next bytes of a stream of the given size.
func readBackup(ctx context.Context, c Reader, b *model.Backup, offset, size int64) ([]byte, error) {
	if offset < 0 || offset >= size {
		return nil, nil
	}

	ctx, cancel := context.WithTimeout(ctx, readTimeout)
	defer cancel()

	view := c.View()
	objects, err := backupstore.OpenStore(c, view.Cluster().Bucket, b.Target)
	var data []byte
	if err == nil {
		data, err = backupstore.OpenOutputs(objects, c).ReadAt(ctx, b.ID, b.Head, offset)
	}
	if err != nil {
		return nil, model.Errorf(model.CodeUnavailable, "can't read backup from %s: %s", describeEnd(view, b.Target), model.ErrorOf(err).Message)
	}
	return data, nil
}
