package runtimetest

import (
	"archive/tar"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"

	"berth/internal/chunks"
	"berth/runtime"
)

// A volume moves between nodes as a disk image that's split into 1 MiB chunks. The receiver lists the chunks that it
// already has (the base), and the sender sends only those that differ. The disk image of a fake volume is a tar archive
// of its files, padded with zeros. The chunks of a volume that hasn't fully arrived yet are called a part.

// Send implements runtime.Volumes. For a mounted volume, it calls pause and then resumes right away. A test can stop
// Send between the two with Block("Pause").
func (f *FakeVolumes) Send(
	ctx context.Context, id string, base *chunks.List, stream io.Writer, pause runtime.Pause,
) error {
	if err := f.enter(ctx, "Send"); err != nil {
		return err
	}

	image, volume, err := f.pack(id, pause != nil)
	if err != nil {
		return err
	}
	if volume.mounted {
		if err := f.pauseBriefly(ctx, pause); err != nil {
			return err
		}
	}

	w, err := chunks.NewWriter(stream, base, volume.sizeMiB)
	if err != nil {
		return err
	}

	// If the receiver has chunks beyond the end of the archive, they must be overwritten with zeros.
	end := int64(len(image) / chunks.Size)
	for index := range base.All() {
		end = max(end, index+1)
	}

	for index := range end {
		data := image[:min(len(image), chunks.Size)]
		image = image[len(data):]
		if err := w.Put(index, chunks.SumOf(data), data); err != nil {
			return err
		}
		if err := context.Cause(ctx); err != nil {
			return err
		}
	}

	if err := f.checkUnused(id, volume.uses); err != nil {
		return err
	}
	return w.Finish()
}

func (f *FakeVolumes) pauseBriefly(ctx context.Context, pause runtime.Pause) error {
	resume, err := pause(ctx)
	if err != nil {
		return err
	}
	defer resume()
	return f.enter(ctx, "Pause")
}

// checkUnused returns ErrInUse if the volume has been removed or used (mounted, for example) since its counter of uses
// had the given value.
func (f *FakeVolumes) checkUnused(id string, uses int) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if v := f.volumes[id]; v == nil || v.uses != uses {
		return fmt.Errorf("volume %s: %w", id, runtime.ErrInUse)
	}
	return nil
}

// pack returns a volume's disk image, padded to a whole number of chunks, and a copy of the volume's state. A mounted
// volume can be packed only if canPause is set.
func (f *FakeVolumes) pack(id string, canPause bool) ([]byte, fakeVolume, error) {
	f.mu.Lock()
	defer f.mu.Unlock()

	v := f.volumes[id]
	if v == nil {
		return nil, fakeVolume{}, fmt.Errorf("volume %s: %w", id, runtime.ErrNotFound)
	}

	dir := f.unmountedPath(id)
	if v.mounted && canPause {
		dir = f.path(id)
	} else if v.mounted || v.holders > 0 {
		return nil, *v, fmt.Errorf("volume %s: %w", id, runtime.ErrInUse)
	}

	v.uses++

	var image bytes.Buffer
	if err := tar.NewWriter(&image).AddFS(os.DirFS(dir)); err != nil {
		return nil, *v, err
	}
	padding := make([]byte, chunks.Size-image.Len()%chunks.Size)
	return append(image.Bytes(), padding...), *v, nil
}

// ListReceived implements runtime.Volumes.
func (f *FakeVolumes) ListReceived(ctx context.Context, id string, to io.Writer) error {
	if err := f.enter(ctx, "ListReceived"); err != nil {
		return err
	}
	list, _ := f.listPart(id)
	return list.Encode(to)
}

// listPart lists the chunks of a volume that have arrived so far, and reports whether the volume is complete.
func (f *FakeVolumes) listPart(id string) (list *chunks.List, complete bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	list = &chunks.List{}
	for index, data := range f.parts[id] {
		list.Set(index, chunks.SumOf(data))
	}
	return list, f.volumes[id] != nil
}

// Receive implements runtime.Volumes. To inject a fault after the last chunk, pass "Finish" to FailNext or Block.
func (f *FakeVolumes) Receive(
	ctx context.Context, spec runtime.VolumeSpec, stream io.Reader, progress func(mib int64),
) error {
	if err := f.enter(ctx, "Receive"); err != nil {
		return err
	}

	base, complete := f.listPart(spec.ID)
	if complete {
		return nil
	}

	reader, err := chunks.NewReader(stream, base, spec.SizeMiB)
	if err != nil {
		return err
	}

	for {
		buffer := make([]byte, chunks.Size)
		index, _, err := reader.Next(buffer)
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			return err
		}

		receivedMiB := f.putChunk(spec.ID, index, buffer)
		progress(receivedMiB)
	}

	if err := f.enter(ctx, "Finish"); err != nil {
		return err
	}
	return f.finishPart(runtime.VolumeSpec{ID: spec.ID, SizeMiB: reader.Chunks})
}

// putChunk stores a chunk of an incomplete volume, and returns how much of the volume has arrived.
func (f *FakeVolumes) putChunk(id string, index int64, data []byte) (mib int64) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.parts[id] == nil {
		f.parts[id] = map[int64][]byte{}
	}
	f.parts[id][index] = data
	return int64(len(f.parts[id]))
}

// finishPart turns an incomplete volume into a complete, unmounted one, by unpacking the chunks that have arrived.
func (f *FakeVolumes) finishPart(spec runtime.VolumeSpec) error {
	f.mu.Lock()
	defer f.mu.Unlock()

	dir := f.unmountedPath(spec.ID)
	discard := func(cause error) error {
		err := fmt.Errorf("volume %s: %w: %w", spec.ID, cause, runtime.ErrCorrupt)
		return errors.Join(err, os.RemoveAll(dir))
	}

	if err := f.create(spec); err != nil {
		return discard(err)
	}
	image := tar.NewReader(&partReader{part: f.parts[spec.ID]})
	if err := unpackImage(image, dir); err != nil {
		return discard(err)
	}

	delete(f.parts, spec.ID)
	f.volumes[spec.ID] = &fakeVolume{sizeMiB: spec.SizeMiB}
	return nil
}

// partReader reads the chunks of an incomplete volume, with zeros for missing chunks.
type partReader struct {
	part   map[int64][]byte
	offset int64
}

func (r *partReader) Read(p []byte) (int, error) {
	start := int(r.offset % chunks.Size)
	p = p[:min(len(p), chunks.Size-start)]
	clear(p)
	if data := r.part[r.offset/chunks.Size]; data != nil {
		copy(p, data[start:])
	}
	r.offset += int64(len(p))
	return len(p), nil
}

func unpackImage(image *tar.Reader, dir string) error {
	root, err := os.OpenRoot(dir)
	if err != nil {
		return err
	}
	defer root.Close()

	for {
		header, err := image.Next()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}
		if err := unpackEntry(root, header, image); err != nil {
			return err
		}
	}
}

func unpackEntry(root *os.Root, header *tar.Header, content io.Reader) error {
	switch header.Typeflag {
	case tar.TypeDir:
		return root.Mkdir(header.Name, 0o755)
	case tar.TypeSymlink:
		return root.Symlink(header.Linkname, header.Name)
	}

	data, err := io.ReadAll(content)
	if err != nil {
		return err
	}
	return root.WriteFile(header.Name, data, header.FileInfo().Mode().Perm())
}

// RemoveIncomplete implements runtime.Volumes.
func (f *FakeVolumes) RemoveIncomplete(_ context.Context, isWanted func(id string) bool) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	maps.DeleteFunc(f.parts, func(id string, _ map[int64][]byte) bool { return !isWanted(id) })
	return nil
}
