package volume

import (
	"bytes"
	"context"
	"errors"
	"io"
	"io/fs"
	"os"
	"strings"
	"time"

	"berth/internal/chunks"
	"berth/internal/durablefile"
	"berth/runtime"
)

// This file receives a volume from another node. ListReceived tells the sender which chunks (1 MiB pieces of the image)
// are already here, and Receive writes the rest. Until it's complete, the image is called a "part". The part itself is
// the only record of progress: wherever a transfer is interrupted, listing the part's chunks shows what's missing.

// ListReceived implements runtime.Volumes.
func (v *Volumes) ListReceived(ctx context.Context, id string, to io.Writer) error {
	// Encode into a buffer first, so that the lock isn't held while writing to the network.
	var encoded bytes.Buffer
	err := v.withPart(ctx, id, func() error {
		list, err := v.listPart(ctx, id)
		if err != nil {
			return err
		}
		v.listed.Store(id, list) // saves the next Receive from reading the part again
		return list.Encode(&encoded)
	})
	if err != nil {
		return err
	}

	_, err = encoded.WriteTo(to)
	return err
}

// listPart lists the chunks in a volume's part. The list is empty if there is no part.
func (v *Volumes) listPart(ctx context.Context, id string) (*chunks.List, error) {
	part, err := v.images.Open(id + partSuffix)
	if err != nil {
		return &chunks.List{}, ignoreMissing(err)
	}
	defer part.Close()

	// An earlier, interrupted Receive may have mounted the part in setID. Wait until the kernel has let go of it.
	deadline := time.Now().Add(v.inUseTimeout)
	if err := waitUnused(ctx, part, deadline); err != nil {
		return nil, err
	}

	image, err := chunks.OpenImage(part.Name())
	if err != nil {
		return nil, err
	}

	list, err := image.List(ctx)
	return list, errors.Join(err, image.Close())
}

// Receive implements runtime.Volumes.
func (v *Volumes) Receive(
	ctx context.Context, spec runtime.VolumeSpec, stream io.Reader, progress func(mib int64),
) error {
	return v.withPart(ctx, spec.ID, func() error {
		// base lists the chunks that the part already has. Use the list that ListReceived saved, if there is one.
		base, cached := v.listed.LoadAndDelete(spec.ID)

		_, err := v.images.Lstat(spec.ID + imageSuffix)
		if err == nil {
			return nil // the volume is already complete, and must not be overwritten
		}
		if !errors.Is(err, fs.ErrNotExist) {
			return err
		}

		if !cached {
			base, err = v.listPart(ctx, spec.ID)
			if err != nil {
				return err
			}
		}

		if err := v.fillPart(ctx, spec, base.(*chunks.List), stream, progress); err != nil {
			return markNoSpace(err)
		}
		return v.finishPart(ctx, spec.ID)
	})
}

// finishPart checks a part whose chunks have all arrived, and turns it into a volume.
func (v *Volumes) finishPart(ctx context.Context, id string) error {
	part, err := v.images.OpenFile(id+partSuffix, os.O_RDWR, 0)
	if err != nil {
		return err
	}
	defer part.Close()

	// The data came from another node, so check the filesystem before mounting it to write the volume's ID.
	if err := checkForeignImage(ctx, part); err != nil {
		return err
	}
	if err := setID(part, id); err != nil {
		return err
	}

	// Wait for setID's mount to go away, and make the part durable before it becomes the volume.
	deadline := time.Now().Add(v.inUseTimeout)
	if err := waitUnused(ctx, part, deadline); err != nil {
		return err
	}
	if err := part.Sync(); err != nil {
		return err
	}
	if err := ctx.Err(); err != nil {
		return err
	}
	if err := v.images.Rename(id+partSuffix, id+imageSuffix); err != nil {
		return err
	}

	v.log.Info("received volume", "volume", id)
	return durablefile.SyncDir(v.images.Name())
}

// RemoveIncomplete implements runtime.Volumes.
func (v *Volumes) RemoveIncomplete(ctx context.Context, isWanted func(id string) bool) error {
	names, err := fs.Glob(os.DirFS(v.images.Name()), "*"+partSuffix)
	if err != nil {
		return err
	}

	// Deleting a part loses only the progress of its transfer, since it's a copy of data from another node.
	var errs []error
	for _, name := range names {
		id := strings.TrimSuffix(name, partSuffix)
		if !validID.MatchString(id) || isWanted(id) {
			continue
		}
		err := v.withPart(ctx, id, func() error { return v.removePart(id) })
		errs = append(errs, err)
	}
	return errors.Join(errs...)
}

func (v *Volumes) removePart(id string) error {
	v.listed.Delete(id)
	return ignoreMissing(v.images.Remove(id + partSuffix))
}

func ignoreMissing(err error) error {
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}
