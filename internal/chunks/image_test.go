//go:build linux

package chunks

import (
	"bytes"
	"context"
	"errors"
	"io"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

// newImage returns a sparse image in which some chunks end with the byte 1.
func newImage(t *testing.T, chunks int64, written ...int64) *Image {
	file, err := os.Create(filepath.Join(t.TempDir(), "image"))
	check(t, err)
	defer file.Close()
	check(t, file.Truncate(chunks*Size))
	for _, index := range written {
		_, err := file.WriteAt([]byte{1}, (index+1)*Size-1)
		check(t, err)
	}
	image, err := OpenImage(file.Name())
	check(t, err)
	t.Cleanup(func() { image.Close() })
	return image
}

func TestSparseTebibyteSendsOnlyDifferences(t *testing.T) {
	written := []int64{0, 1, 2, 3, 4, 5, 6, 7, 5000, 1<<20 - 1}
	image := newImage(t, 1<<20, written...)
	var stream bytes.Buffer
	check(t, image.Send(t.Context(), listOf(1, 99), &stream))
	if sent := stream.Len() / Size; sent != len(written)-1 {
		t.Errorf("%d chunks were sent", sent)
	}
	received := listOf(1, 99)
	check(t, receive(stream.Bytes(), received, image.Chunks))
	list, err := image.List(t.Context())
	if want := listOf(written...).Sum(); err != nil || list.Sum() != want || received.Sum() != want {
		t.Errorf("the lists differ; error: %v", err)
	}
}

func TestSenderWithoutChangesKeepsAlive(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var stream bytes.Buffer
		check(t, newImage(t, 1, 0).sendChunks(t.Context(), &Writer{&stream, listOf(0)}, func(yield func(int64) bool) {
			time.Sleep(KeepAliveInterval)
			yield(0)
		}))
		if stream.Len() != entrySize {
			t.Errorf("%d bytes were sent", stream.Len())
		}
	})
}

func TestImageReportsFailures(t *testing.T) {
	image := newImage(t, 2, 0, 1)
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	wantError(t, image.Send(ctx, &List{}, io.Discard), context.Canceled)

	from, to := io.Pipe()
	from.Close()
	wantError(t, image.sendChunks(t.Context(), &Writer{to, &List{}}, slices.Values([]int64{0, 1})), io.ErrClosedPipe)

	check(t, errors.Join(image.Close(), os.Truncate(image.file.Name(), Size+1)))
	wantError(t, image.Send(t.Context(), &List{}, io.Discard), os.ErrClosed)
	_, err := OpenImage(image.file.Name())
	wantError(t, err, ErrInvalid)
}
