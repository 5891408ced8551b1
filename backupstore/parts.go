package backupstore

import (
	"context"
	"io"
	"strconv"

	"berth/internal/chunks"
)

// Snapshots and outputs are byte streams, stored as the objects DIR/part-0, DIR/part-1, and so on.

// streamHead is the name of the object in DIR that describes the stream. It's written last.
const streamHead = "head"

// streamPart returns the object name of one part of the stream in dir.
func streamPart(dir string, number int) string {
	return dir + "/" + partPrefix + strconv.Itoa(number)
}

// writeParts splits the stream that write produces into parts, and calls put for each. Every part but the last is
// chunks.Size bytes long. It returns the number of calls to put, including one that failed.
func writeParts(
	dir string, write func(io.Writer) error, put func(name string, part []byte) error,
) (count int, err error) {
	out := &partWriter{put: func(part []byte) error {
		name := streamPart(dir, count)
		count++
		return put(name, part)
	}}
	if err := write(out); err != nil {
		return count, err
	}

	// Flush the last part, which isn't full.
	if len(out.part) > 0 {
		if err := out.put(out.part); err != nil {
			return count, err
		}
	}
	return count, out.err
}

// partWriter buffers writes, and calls put whenever it has a full part.
type partWriter struct {
	put  func([]byte) error
	part []byte
	err  error // the first error from put
}

func (w *partWriter) Write(data []byte) (n int, err error) {
	for w.err == nil && n < len(data) {
		taken := min(len(data)-n, chunks.Size-len(w.part))
		w.part = append(w.part, data[n:n+taken]...)
		n += taken

		if len(w.part) == chunks.Size {
			w.err = w.put(w.part)
			w.part = w.part[:0]
		}
	}
	return n, w.err
}

// readParts copies the first count parts of the stream in dir to a writer.
func (f *sealedDir) readParts(ctx context.Context, dir string, count int, to io.Writer) error {
	for number := range count {
		data, err := f.get(ctx, streamPart(dir, number))
		if err != nil {
			return err
		}
		if _, err := to.Write(data); err != nil {
			return err
		}
	}
	return nil
}
