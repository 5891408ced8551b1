package runtimetest

import (
	"bytes"
	"io"
	"path/filepath"
	"strings"
	"testing"

	"berth/internal/chunks"
	"berth/runtime"
)

// These are the conformance tests for transferring a volume, which is sent as a stream of chunks. Each test sends the
// 16 MiB volume vol-1, and receives it as vol-2 on the same host.

// largeText doesn't fit in a single chunk.
var largeText = strings.Repeat("x", chunks.Size+1)

// makeSource creates vol-1 with one large file, and leaves it unmounted.
func (s *volumesSuite) makeSource(t *testing.T) (path string) {
	path = s.mustMount(t, spec("vol-1"))
	write(t, filepath.Join(path, "file"), largeText)
	s.mustUnmount(t, "vol-1")
	return path
}

// listTarget returns the chunks of vol-2 that have been received so far.
func (s *volumesSuite) listTarget(t *testing.T) *chunks.List {
	t.Helper()
	var encoded bytes.Buffer
	wantError(t, "ListReceived", s.Volumes.ListReceived(t.Context(), "vol-2", &encoded), nil)
	list, err := chunks.Decode(&encoded, 16)
	if err != nil {
		t.Fatal(err)
	}
	return list
}

// sendMissing returns a stream of the chunks of vol-1 that vol-2 is still missing.
func (s *volumesSuite) sendMissing(t *testing.T) []byte {
	t.Helper()
	var stream bytes.Buffer
	err := s.Volumes.Send(t.Context(), "vol-1", s.listTarget(t), &stream, nil)
	wantError(t, "Send", err, nil)
	return stream.Bytes()
}

// receive stores the chunks in stream as vol-2, which can be at most maxMiB in size.
func (s *volumesSuite) receive(t *testing.T, maxMiB int64, stream []byte) error {
	target := runtime.VolumeSpec{ID: "vol-2", SizeMiB: maxMiB}
	return s.Volumes.Receive(t.Context(), target, bytes.NewReader(stream), func(int64) {})
}

// transfer checks that Receive rejects an oversized or corrupt volume, and that a failed transfer can be resumed.
func (s *volumesSuite) transfer(t *testing.T) {
	path := s.makeSource(t)
	whole := s.sendMissing(t)
	wantError(t, "Receive of a too large volume", s.receive(t, 15, whole), chunks.ErrInvalid)

	whole[len(whole)-100]++ // corrupt the last chunk
	wantError(t, "Receive of a changed last chunk", s.receive(t, 16, whole), chunks.ErrInvalid)
	s.want(t, runtime.Volume{ID: "vol-1", SizeMiB: 16, Path: path})

	// After a restart, the transfer resumes where it failed.
	again := &volumesSuite{VolumesHost: s.VolumesHost}
	again.Volumes = s.Reopen(t)
	rest := again.sendMissing(t)
	if n := len(rest) / chunks.Size; n != 1 {
		t.Errorf("%d chunks are sent again, want only the last one", n)
	}
	wantError(t, "Receive", again.receive(t, 16, rest), nil)
	wantError(t, "Receive of a complete volume", again.receive(t, 16, nil), nil)

	// A complete volume survives RemoveIncomplete, even if it isn't wanted.
	err := s.Volumes.RemoveIncomplete(t.Context(), func(string) bool { return false })
	wantError(t, "RemoveIncomplete", err, nil)
	received := s.mustMount(t, spec("vol-2"))
	wantFile(t, filepath.Join(received, "file"), largeText)
}

// incomplete checks that a partly received volume is kept while it's wanted, and deleted once it's unwanted or removed.
func (s *volumesSuite) incomplete(t *testing.T) {
	s.makeSource(t)
	truncated := s.sendMissing(t)[:chunks.Size+100]

	for _, how := range []string{"wanted", "unwanted", "removed"} {
		wantError(t, "Receive", s.receive(t, 16, truncated), io.ErrUnexpectedEOF)

		err := s.Volumes.RemoveIncomplete(t.Context(), func(string) bool { return how != "unwanted" })
		wantError(t, "RemoveIncomplete", err, nil)
		if how == "removed" {
			s.mustRemove(t, "vol-2")
		}

		kept := s.listTarget(t).Get(0) != (chunks.Sum{})
		wantKept := how == "wanted"
		if kept != wantKept {
			t.Errorf("%s: the first chunk is left: %t", how, kept)
		}
	}
}

// onWrite is an io.Writer that calls the function on every write, and discards the data.
type onWrite func()

func (do onWrite) Write(p []byte) (int, error) {
	do()
	return len(p), nil
}

// sendAndUse checks that Send fails if the volume is mounted or removed while it's being sent.
func (s *volumesSuite) sendAndUse(t *testing.T) {
	s.makeSource(t)
	sendWhile := func(use onWrite) error {
		return s.Volumes.Send(t.Context(), "vol-1", &chunks.List{}, use, nil)
	}

	err := sendWhile(func() { s.mustMount(t, spec("vol-1")) })
	wantError(t, "Send during a Mount", err, runtime.ErrInUse)

	s.mustUnmount(t, "vol-1")
	err = sendWhile(func() { s.mustRemove(t, "vol-1") })
	wantError(t, "Send during a Remove", err, runtime.ErrInUse)

	err = sendWhile(func() {})
	wantError(t, "Send of a missing volume", err, runtime.ErrNotFound)
}
