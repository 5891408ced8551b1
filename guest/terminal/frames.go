package terminal

import (
	"encoding/binary"
	"io"
)

// A persistent terminal outlives its network connection. It involves two processes in the container. The holder owns
// the shell's pseudoterminal and stores its recent output. It doesn't depend on berthd, and its memory is charged to
// the container. The client, which berthd starts for each connection, sends frames to the holder and copies the
// holder's output to its own standard output.

// These are the kinds of frame. A frame is a kind byte, the content's length as a big-endian uint16, and the content.
const (
	frameAttach = 'a' // sent first by a client that displays the terminal; same content as frameResize
	frameEnd    = 'e' // terminates the shell; the client sends nothing else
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
