package workload

import (
	"archive/tar"
	"errors"
	"fmt"
	"io"
	"strings"
	"testing"

	"berth/cmd/berth/cli"
	"berth/cmd/berth/output"
	"berth/internal/prompt"
)

// TestTransferNotes checks that the notes are limited, and that only a missing file makes a copy fail.
func TestTransferNotes(t *testing.T) {
	for _, c := range []struct {
		first        byte // type of the first skipped entry; the others are links
		count, lines int
	}{{tar.TypeSymlink, maxCopyNotes, maxCopyNotes}, {tar.TypeReg, maxCopyNotes + 1, maxCopyNotes + 1}, {tar.TypeReg, 100, maxCopyNotes + 1}} {
		var notes strings.Builder
		copying := newTransfer(&cli.App{Printer: &output.Printer{Stdout: io.Discard}, Console: prompt.Console{Stderr: &notes}})
		copying.skip(&tar.Header{Typeflag: c.first}, "reason")
		for range c.count - 1 {
			copying.skip(&tar.Header{Typeflag: tar.TypeSymlink}, "reason")
		}
		err := copying.finish(nil, "here")
		if (err != nil) != (c.first == tar.TypeReg) || strings.Count(notes.String(), "\n") != c.lines {
			t.Errorf("%+v: %v\n%s", c, err, &notes)
		}
	}
}

func TestPipeReturnsTheCause(t *testing.T) {
	cause := errors.New("cause")
	fill := func(w io.Writer) error { _, err := w.Write([]byte("x")); return err }
	if err := pipe(fill, func(io.Reader) error { return cause }); err != cause {
		t.Errorf("the reader fails: %v", err)
	}
	drain := func(r io.Reader) error { _, err := io.ReadAll(r); return fmt.Errorf("effect of %v", err) }
	if err := pipe(func(io.Writer) error { return cause }, drain); err != cause {
		t.Errorf("the writer fails: %v", err)
	}
}
