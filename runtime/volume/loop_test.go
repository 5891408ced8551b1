package volume

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"berth/test/support/need"
)

func newSparseFile(t *testing.T, mib int64) *os.File {
	t.Helper()
	image, err := os.Create(filepath.Join(t.TempDir(), "image"))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { image.Close() })
	if err := image.Truncate(mib * mebibyte); err != nil {
		t.Fatal(err)
	}
	return image
}

func TestConfigureLoopLegacy(t *testing.T) {
	image := newSparseFile(t, 8)
	device := attachLoopLegacy(t, image)
	if backed, err := device.isBackedBy(image); !backed || err != nil {
		t.Errorf("the image isn't the backing file of the device: %v", err)
	}
	if backed, err := device.isBackedBy(newSparseFile(t, 8)); backed || err != nil {
		t.Errorf("another file counts as the backing file of the device: %v", err)
	}
	status, err := unix.IoctlLoopGetStatus64(int(device.Fd()))
	if err != nil || status.Flags&unix.LO_FLAGS_AUTOCLEAR == 0 {
		t.Errorf("flags %x (%v), want LO_FLAGS_AUTOCLEAR", status.Flags, err)
	}
	size, err := device.Seek(0, 2)
	if err != nil || size != 8*mebibyte {
		t.Errorf("the device has %d bytes, %v", size, err)
	}
}

// attachLoopLegacy attaches an image in the same way as attachLoop on kernels before 5.8.
func attachLoopLegacy(t *testing.T, image *os.File) *loopDevice {
	t.Helper()
	need.Root(t)
	control, err := os.OpenFile("/dev/loop-control", os.O_RDWR, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer control.Close()
	for range 64 {
		number, err := unix.IoctlRetInt(int(control.Fd()), unix.LOOP_CTL_GET_FREE)
		if err != nil {
			t.Fatal(err)
		}
		device, err := openLoop(number)
		if err != nil {
			t.Fatal(err)
		}
		err = configureLoopLegacy(int(device.Fd()), int(image.Fd()), unix.LoopInfo64{})
		if err == nil {
			t.Cleanup(func() { device.Close() })
			return device
		}
		device.Close()
		if !errors.Is(err, unix.EBUSY) {
			t.Fatal(err)
		}
	}
	t.Fatal("no free loop device")
	return nil
}

func TestMissingNode(t *testing.T) {
	need.Root(t)
	path := filepath.Join(t.TempDir(), "loop-control")
	for range 2 {
		node, err := openDeviceNode(path, unix.S_IFCHR, unix.Mkdev(miscMajor, loopControlMinor))
		if err != nil {
			t.Fatal(err)
		}
		if _, err := unix.IoctlRetInt(int(node.Fd()), unix.LOOP_CTL_GET_FREE); err != nil {
			t.Errorf("the device node isn't /dev/loop-control: %v", err)
		}
		node.Close()
	}
}

func TestBadSuperblocks(t *testing.T) {
	for name, text := range map[string]string{
		"short": strings.Repeat("x", 1500),
		"zeros": strings.Repeat("\x00", 4096),
		"noise": strings.Repeat("\xff", 4096),
	} {
		if super, err := readSuperblock(strings.NewReader(text)); err == nil {
			t.Errorf("%s: readSuperblock returns %+v, want an error", name, super)
		}
	}
}
