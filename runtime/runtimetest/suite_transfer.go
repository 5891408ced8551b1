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

// largeText doesn't fit in a single chunk.
var largeText = strings.Repeat("x", chunks.Size+1)

// makeSource creates vol-1 and leaves it unmounted. The transfer tests send it, and receive it as vol-2.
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
	wantError(t, "Send", s.Volumes.Send(t.Context(), "vol-1", s.listTarget(t), &stream, nil), nil)
	return stream.Bytes()
}

// receive receives stream as vol-2.
func (s *volumesSuite) receive(t *testing.T, maxMiB int64, stream []byte) error {
	return s.Volumes.Receive(t.Context(), runtime.VolumeSpec{ID: "vol-2", SizeMiB: maxMiB}, bytes.NewReader(stream), func(int64) {})
}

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
	wantError(t, "RemoveIncomplete", s.Volumes.RemoveIncomplete(t.Context(), func(string) bool { return false }), nil)
	wantFile(t, filepath.Join(s.mustMount(t, spec("vol-2")), "file"), largeText)
}

func (s *volumesSuite) incomplete(t *testing.T) {
	s.makeSource(t)
	cut := s.sendMissing(t)[:chunks.Size+100]
	for _, how := range []string{"wanted", "unwanted", "removed"} {
		wantError(t, "Receive", s.receive(t, 16, cut), io.ErrUnexpectedEOF)
		wantError(t, "RemoveIncomplete", s.Volumes.RemoveIncomplete(t.Context(), func(string) bool { return how != "unwanted" }), nil)
		if how == "removed" {
			s.mustRemove(t, "vol-2")
		}
		if isLeft := s.listTarget(t).Get(0) != (chunks.Sum{}); isLeft != (how == "wanted") {
			t.Errorf("%s: the first chunk is left: %t", how, isLeft)
		}
	}
}

// onWrite is an io.Writer that calls the function on every write, and discards the data.
type onWrite func()

func (do onWrite) Write(p []byte) (int, error) {
	do()
	return len(p), nil
}

func (s *volumesSuite) sendAndUse(t *testing.T) {
	s.makeSource(t)
	send := func(use onWrite) error { return s.Volumes.Send(t.Context(), "vol-1", &chunks.List{}, use, nil) }
	wantError(t, "Send during a Mount", send(func() { s.mustMount(t, spec("vol-1")) }), runtime.ErrInUse)
	s.mustUnmount(t, "vol-1")
	wantError(t, "Send during a Remove", send(func() { s.mustRemove(t, "vol-1") }), runtime.ErrInUse)
	wantError(t, "Send of a missing volume", send(func() {}), runtime.ErrNotFound)
}
