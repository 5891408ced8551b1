package volume

import (
	"testing"
	"time"
)

// SetInUseTimeout changes how long an unmount waits until no process uses the volume.
func (v *Volumes) SetInUseTimeout(timeout time.Duration) { v.inUseTimeout = timeout }

// WithoutTools hides the programs of e2fsprogs from this process until the end of the test.
func WithoutTools(t *testing.T) {
	t.Setenv("PATH", t.TempDir())
	previous := toolDirs
	toolDirs = nil
	t.Cleanup(func() { toolDirs = previous })
}

// WithUUIDLinks replaces udev's directory until the end of the test.
func WithUUIDLinks(t *testing.T, dir string) {
	previous := uuidLinks
	uuidLinks = dir
	t.Cleanup(func() { uuidLinks = previous })
}

// Trim does the first step of an unmount, and returns the path of the volume's image.
func (v *Volumes) Trim(id string) string {
	v.trimFreeBlocks(id)
	return v.imagePath(id + imageSuffix)
}
