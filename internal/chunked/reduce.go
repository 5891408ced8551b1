package chunked

import (
	"bufio"
	"errors"
	"io"
)

// Reduce copies a file that Expand has produced, and replaces the known chunks with references. It's for sending a
// stored file on to another receiver, whose Index.IDs are known. Data that isn't a chunk passes through unchanged.
func Reduce(w io.Writer, file io.Reader, known []string) error {
	isKnown := make(map[string]bool, len(known))
	for _, id := range known {
		isKnown[id] = true
	}

	in := bufio.NewReader(file)
	for {
		start, err := in.Peek(headerSize)
		if err != nil && !errors.Is(err, io.EOF) {
			return err
		}

		h, ok := parseHeader(start)
		if !ok {
			_, err := io.Copy(w, in)
			return err
		}

		size := headerSize + int(h.BodySize)
		if !isKnown[h.id()] {
			if _, err := io.CopyN(w, in, int64(size)); err != nil {
				return err
			}
			continue
		}

		if _, err := in.Discard(size); err != nil {
			return err
		}
		reference := header{Series: h.Series, Sum: h.Sum}
		if _, err := w.Write(reference.encode()); err != nil {
			return err
		}
	}
}
