package terminal

import (
	"encoding/binary"
	"io"
)

// A kept terminal outlives its connection. Two processes in the container implement a kept terminal: the holder has the
// pseudoterminal with the shell and remembers the output, and berthd starts a client for each connection. The holder
// doesn't depend on berthd, and its memory counts for the container. The client sends frames to the holder, and copies
// the answer to its standard output.

// The kinds of frames. A frame is the kind, the length of the content as a big-endian uint16, and the content.
const (
	frameAttach = 'a' // first frame of a client that shows the terminal; content as in frameResize
	frameEnd    = 'e' // only frame of a client that ends the shell
	frameResize = 'r' // columns and rows, each a big-endian uint16
	frameInput  = 'i'
)

func writeFrame(w io.Writer, kind byte, content []byte) error {
	_, err := w.Write(append(binary.BigEndian.AppendUint16([]byte{kind}, uint16(len(content))), content...))
	return err
}

func readFrame(r io.Reader) (kind byte, content []byte, err error) {
	var header [3]byte
	if _, err := io.ReadFull(r, header[:]); err != nil {
		return 0, nil, err
	}
	content = make([]byte, binary.BigEndian.Uint16(header[1:]))
	_, err = io.ReadFull(r, content)
	return header[0], content, err
}
