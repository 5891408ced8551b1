package volume

import (
	"bytes"
	"encoding/binary"
	"testing"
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
