package terminal

import (
	"encoding/binary"
	"io"
)

// A persistent terminal outlives its connection. It takes two processes in the container: the holder owns the shell's
// pseudoterminal and remembers its output, and berthd starts a client for each connection. The holder doesn't depend on
// berthd, and its memory is charged to the container. The client sends frames to the holder, and copies whatever comes
// back to its standard output.

// A frame consists of one of these kinds, the length of the content as a big-endian uint16, and the content.
const (
	frameAttach = 'a' // a client's first frame if it displays the terminal, with the same content as frameResize
	frameEnd    = 'e' // a client's only frame if it wants to terminate the shell
	frameResize = 'r' // columns and rows, each a big-endian uint16
	frameInput  = 'i' // keyboard input
)

func writeFrame(w io.Writer, kind byte, content []byte) error {
	frame := []byte{kind}
	frame = binary.BigEndian.AppendUint16(frame, uint16(len(content)))
	frame = append(frame, content...)
	_, err := w.Write(frame)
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
