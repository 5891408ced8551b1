package imagestore

import (
	"bufio"
	"context"
	"io"

	"github.com/containerd/containerd/v2/core/images"
	"github.com/containerd/containerd/v2/pkg/archive"
	"github.com/containerd/errdefs"
	"github.com/google/uuid"
	"github.com/opencontainers/go-digest"
	"github.com/opencontainers/image-spec/identity"

	"berth/runtime/containerd/connection"
)

// A save unpacks its layer while it writes it. Otherwise, containerd would have to read the blob back, decompress it
// and hash it again, while the save's progress stood still.

// newSnapshot is an uncommitted snapshot that receives the files of a layer that's being saved.
type newSnapshot struct {
	store *Store
	key   string
	dir   string
}

// prepareSnapshot creates an empty snapshot on top of base. Unless it's committed, it's deleted with ctx's lease.
func (s *Store) prepareSnapshot(ctx context.Context, base *baseImage) (*newSnapshot, error) {
	key := "save-" + uuid.NewString()
	mounts, err := s.snapshotter().Prepare(ctx, key, base.snapshot)
	if err != nil {
		return nil, s.client.WrapError(err, "create snapshot")
	}
	return &newSnapshot{store: s, key: key, dir: writableDir(mounts[0])}, nil
}

// tee returns a LayerWriter that calls write, and also unpacks the layer into the snapshot.
func (n *newSnapshot) tee(write LayerWriter) LayerWriter {
	return func(ctx context.Context, layer io.Writer, limit Limit) error {
		// Small files take more space on disk than in the layer, so the limit on the layer's size isn't enough.
		space, err := n.store.newWorkspaceDiskSpace(ctx)
		if err != nil {
			return err
		}
		space.max = limit.Bytes
		space.errMax = limit.Err

		watched, stop := space.watch(ctx)
		defer stop()

		reader, writer := io.Pipe()
		unpacked := make(chan error, 1)
		go func() {
			err := n.unpack(watched, reader)
			if err != nil {
				err = n.store.unpackError(ctx, watched, images.Image{Name: n.key}, err)
			}
			reader.CloseWithError(err) // makes write fail with the same error
			unpacked <- err
		}()

		writeErr := write(watched, io.MultiWriter(writer, layer), limit)
		writer.CloseWithError(writeErr)
		unpackErr := <-unpacked

		if writeErr != nil {
			return limitOrError(ctx, watched, writeErr)
		}
		return unpackErr
	}
}

// unpack writes a layer's files, with the code that containerd uses for overlayfs. It doesn't need the lower layers,
// because a saved layer has an entry for every parent directory.
func (n *newSnapshot) unpack(ctx context.Context, layer io.Reader) error {
	buffered := bufio.NewReaderSize(layer, maxWrite)
	_, err := archive.Apply(ctx, n.dir, buffered, archive.WithConvertWhiteout(archive.OverlayConvertWhiteout))
	if err != nil {
		return err
	}

	// Consume any padding, or the writer would block.
	_, err = io.Copy(io.Discard, buffered)
	return err
}

// commit gives the snapshot the name under which containerd looks for the layer, so that it doesn't unpack it again.
// diffID is the digest of the uncompressed layer.
func (n *newSnapshot) commit(ctx context.Context, base *baseImage, diffID digest.Digest) error {
	snapshotter := n.store.snapshotter()

	// If the base was flattened, the snapshot has the wrong parent. The image is then unpacked like an imported one.
	parent := identity.ChainID(base.config.RootFS.DiffIDs)
	if parent.String() != base.snapshot {
		return n.store.client.WrapError(snapshotter.Remove(ctx, n.key), "remove snapshot")
	}

	// containerd names a snapshot after its chain ID. For a layer without a parent, that's the layer's own diff ID.
	name := diffID
	if parent != "" {
		name = identity.ChainID([]digest.Digest{parent, diffID})
	}

	err := snapshotter.Commit(ctx, name.String(), n.key)
	if errdefs.IsAlreadyExists(connection.Native(err)) {
		return nil // an earlier save had the same files
	}
	return n.store.client.WrapError(err, "commit snapshot")
}
