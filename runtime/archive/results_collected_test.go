package archive

import (
	"archive/tar"
	"bytes"
	"errors"
	"io"
	"strings"
	"testing"
)

func archiveOfEmptyFiles(t *testing.T, names ...string) []byte {
	t.Helper()
	var packed bytes.Buffer
	out := tar.NewWriter(&packed)
	for _, name := range names {
		if err := out.WriteHeader(&tar.Header{Name: name}); err != nil {
			t.Fatal(err)
		}
	}
	if err := out.Close(); err != nil {
		t.Fatal(err)
	}
	return packed.Bytes()
}

func TestCopyResults(t *testing.T) {
	all := archiveOfEmptyFiles(t, "results/", "results/own\xff/a", "results/own\xff/../out/b", "results/out/model.pt")
	declared := archiveOfEmptyFiles(t, "results/", "results/own\xff/a")

	for name, c := range map[string]struct {
		marked, withCollected bool
		want                  []byte
	}{
		"no mark": {want: all},
		"owner":   {marked: true, withCollected: true, want: all},
		"reader":  {marked: true, want: declared},
	} {
		write := func(w io.Writer) error {
			if c.marked {
				w = MarkCollected(w, Mark{Declared: []string{"metrics.json", "own\xff"}})
			}
			_, err := w.Write(all)
			return err
		}

		var got bytes.Buffer
		mark, err := CopyResults(&got, write, c.withCollected)
		if err != nil || (mark != nil) != c.marked || !bytes.Equal(got.Bytes(), c.want) {
			t.Errorf("%s: mark %v, %v, %q", name, mark, err, strings.ReplaceAll(got.String(), "\x00", ""))
		}
	}
}

// Callers fall back to a backup only if nothing has been sent.
func TestFailedResultsWriteNothing(t *testing.T) {
	var got bytes.Buffer
	MarkCollected(&got, Mark{})
	_, err := CopyResults(&got, func(io.Writer) error { return io.ErrNoProgress }, false)
	if !errors.Is(err, io.ErrNoProgress) || got.Len() > 0 {
		t.Errorf("got %v after %d bytes", err, got.Len())
	}
}
