package stream

import (
	"bytes"
	"encoding/binary"
	"strings"
	"testing"
	"testing/iotest"

	"berth/model"
	"berth/model/process"
	"berth/test/support/tier"
)

// TestFramesOfANode checks which frames of a node a client gets, also if the bytes come one by one.
func TestFramesOfANode(t *testing.T) {
	tier.Invariant(t)
	frame := func(first, length byte, content int) string {
		return string([]byte{first, length}) + strings.Repeat("x", content)
	}
	long := func(size uint64) string {
		return string(binary.BigEndian.AppendUint64([]byte{finalBinary, 127}, size)) + strings.Repeat("x", int(min(size, maxMessage+1)))
	}
	for _, test := range []struct {
		name, sent string
		refused    bool
	}{
		{"small frames", frame(finalBinary, 0, 0) + frame(finalBinary, 125, 125) + frame(finalPing, 3, 3) + frame(finalPong, 0, 0), false},
		{"a medium frame", string([]byte{finalBinary, 126, 1, 0}) + strings.Repeat("x", 256), false},
		{"the largest frame", long(maxMessage), false},
		{"a frame that is too large", long(maxMessage + 1), true},
		{"an enormous frame", long(1 << 63), true},
		{"a part of a message", frame(0x02, 1, 1), true},
		{"text", frame(0x81, 1, 1), true},
		{"a compressed frame", frame(0xc2, 1, 1), true},
		{"a masked frame", frame(finalBinary, 0x81, 5), true},
	} {
		var got bytes.Buffer
		f := &frameScanner{}
		err := f.copy(&got, iotest.OneByteReader(strings.NewReader(test.sent+frame(finalClose, 0, 0))))
		if (err != nil) != test.refused || err == nil && (got.Len() != len(test.sent)+2 || !f.closed || f.isMidFrame()) {
			t.Errorf("%s: %d of %d bytes came, %v", test.name, got.Len(), len(test.sent)+2, err)
		}
	}
	f := &frameScanner{}
	if err := f.copy(new(bytes.Buffer), strings.NewReader(frame(finalBinary, 5, 4))); err != nil || !f.isMidFrame() || f.closed {
		t.Errorf("an incomplete frame: %+v, %v", f, err)
	}
}

// The length of a frame has another form from 126 bytes on. A frame is incomplete until its last byte.
func TestAppendFrame(t *testing.T) {
	for size, wantHeader := range map[int]int{125: 2, 126: 4} {
		frame := appendFrame(nil, finalBinary, make([]byte, size))
		if header, content := frameSizes(frame); header != wantHeader || content != size {
			t.Errorf("%d bytes: a header of %d bytes says %d", size, header, content)
		}
		var f frameScanner
		for i := range frame {
			if err := f.scan(frame[i : i+1]); err != nil || f.isMidFrame() != (i < len(frame)-1) {
				t.Fatalf("%d bytes, after byte %d: incomplete %t, %v", size, i, f.isMidFrame(), err)
			}
		}
	}
}

func TestReceivedEnd(t *testing.T) {
	for content, want := range map[string]model.Code{`{"code":3}`: "",
		`{"error":{"code":"` + string(model.CodeDenied) + `"}}`: model.CodeDenied, `{`: model.CodeInternal} {
		var end receivedEnd
		if end.onFrame(Resize, []byte(content)); end.Load() != nil || end.err() != nil {
			t.Errorf("%s on another channel is an end", content)
		}
		if end.onFrame(Ended, []byte(content)); end.Load() == nil || model.CodeOf(end.err()) != want {
			t.Errorf("%s: %v", content, end.err())
		}
	}
}

// A process gets only the newest valid size of its terminal.
func TestOnResize(t *testing.T) {
	resize := make(chan process.TerminalSize, 1)
	onResize(resize, Ended, []byte("{}"))
	if onResize(resize, Resize, []byte("{")); len(resize) > 0 {
		t.Error("an invalid frame is a size")
	}
	onResize(resize, Resize, []byte("{}"))
	if onResize(resize, Resize, []byte("{}")); len(resize) != 1 {
		t.Error("the size is missing")
	}
}
