package volume

import (
	"context"
	"os"
	"path/filepath"

	"berth/internal/durablefile"
	"berth/runtime"
)

// createVolume creates the ext4 image file of a new volume. A crash at any point leaves either a complete volume or a
// directory that removeLeftovers deletes.
func (v *Volumes) createVolume(ctx context.Context, spec runtime.VolumeSpec) error {
	if err := v.checkFreeSpace(spec.SizeMiB); err != nil {
		return err
	}

	workDir := unfinishedPrefix + spec.ID
	if err := v.images.RemoveAll(workDir); err != nil {
		return err
	}
	defer func() { _ = v.images.RemoveAll(workDir) }() // if this fails, removeLeftovers tries again

	image := filepath.Join(workDir, "image")
	if err := v.buildImage(ctx, workDir, image, spec); err != nil {
		return markNoSpace(err)
	}

	if err := v.images.Rename(image, spec.ID+imageSuffix); err != nil {
		return err
	}
	return durablefile.SyncDir(v.images.Name())
}

// buildImage creates the file image, with a filesystem that contains only the marker file (see markerName). It
// assembles the filesystem's content in workDir. Both paths are relative to the images directory.
func (v *Volumes) buildImage(ctx context.Context, workDir, image string, spec runtime.VolumeSpec) error {
	content := filepath.Join(workDir, "root")
	if err := v.images.MkdirAll(content, 0o755); err != nil {
		return err
	}

	// The marker file later proves that a mounted file system is this volume.
	marker := filepath.Join(content, markerName)
	if err := v.images.WriteFile(marker, []byte(spec.ID+"\n"), 0o444); err != nil {
		return err
	}

	// Set the modes explicitly, so that they don't depend on the umask.
	if err := v.images.Chmod(content, 0o755); err != nil {
		return err
	}
	if err := v.images.Chmod(marker, 0o444); err != nil {
		return err
	}

	file, err := v.images.OpenFile(image, os.O_RDWR|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	defer file.Close()

	if err := file.Truncate(spec.SizeMiB * mebibyte); err != nil {
		return err
	}
	if err := v.mkfs(ctx, content, file); err != nil {
		return err
	}
	return file.Sync()
}

// mkfs creates an ext4 filesystem in an image, and populates it from the directory content. The
// less obvious options are:
//   - -b 4096: mkfs would choose smaller blocks for small volumes, and those can't be mounted on a
//     disk with 4 KiB sectors.
//   - -I, -O: the inode size and features are fixed, whatever this host's defaults are, because other nodes reject an
//     image with any other values.
//   - -m 0: no blocks are reserved for root.
//   - discard: this tells mkfs that the image is empty, so neither mkfs nor the kernel zeroes the
//     inode tables, and the image stays sparse.
func (v *Volumes) mkfs(ctx context.Context, content string, image *os.File) error {
	dir, err := v.images.Open(content)
	if err != nil {
		return err
	}
	defer dir.Close()

	mkfs := tool{
		name:  "mkfs.ext4",
		input: dir,
		options: []string{
			"-q", "-F", "-b", "4096", "-m", "0", "-e", "remount-ro", "-I", "256", "-O", mkfsFeatures,
			"-E", "root_owner=0:0,discard,lazy_itable_init=1,lazy_journal_init=1", "-d", toolInput,
		},
	}
	return mkfs.run(ctx, image)
}
