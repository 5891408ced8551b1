package volume

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"
	"testing"

	"golang.org/x/sys/unix"

	"berth/runtime"
)

func TestLimitsOfSuperblock(t *testing.T) {
	for _, c := range []struct {
		shift, features uint32
		want            int64 // 0: an error
	}{{6, 0, 1 << 16}, {7, 0, 0}, {0, 0x80, (1<<32 + 1) << 10}} {
		image := make([]byte, 2048)
		for offset, value := range map[int]uint32{0x4: 1, 0x18: c.shift, 0x38: 0xef53, 0x60: c.features, 0x150: 1} {
			binary.LittleEndian.PutUint32(image[1024+offset:], value)
		}
		if super, err := readSuperblock(bytes.NewReader(image)); super.bytes != c.want || (err != nil) != (c.want == 0) {
			t.Errorf("%+v: %+v, %v", c, super, err)
		}
	}
}

func TestLargestVolume(t *testing.T) {
	v := &Volumes{dir: t.TempDir()}
	_, total, err := v.FreeSpace()
	if err := cmp.Or(err, v.checkFreeSpace(total/mebibyte)); err != nil {
		t.Errorf("as large as the disk: %v", err)
	}
	if err := v.checkFreeSpace(total/mebibyte + 1); !errors.Is(err, runtime.ErrNoSpace) {
		t.Errorf("larger than the disk: %v", err)
	}
}

func TestExitCodesOfTools(t *testing.T) {
	for script, want := range map[string]bool{"exit 1": true, "exit 2": true, "exit 3": false, "kill -9 $$": false} {
		if err := runTool(t.Context(), 2, "sh", "-c", script); (err == nil) != want {
			t.Errorf("%s: %v", script, err)
		}
	}
	for err, want := range map[error]bool{unix.ENOSPC: true, unix.EFBIG: true, errors.New("mkfs: No space left on device"): true, unix.EIO: false} {
		if errors.Is(markNoSpace(err), runtime.ErrNoSpace) != want {
			t.Errorf("%v: want ErrNoSpace %t", err, want)
		}
	}
}
