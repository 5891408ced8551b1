// Package snapshotfile defines the format of a snapshot file, which holds a copy of the cluster's state. It can
// validate a file without decoding the state.
package snapshotfile

import (
	"bufio"
	"bytes"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"hash"
	"io"
	"strings"

	"berth/model"
)

// A snapshot file starts with three lines of text, followed by the state. The lines are the file type and format
// number, the header as JSON, and the SHA-256 of those first two lines. The header contains the SHA-256 of the state,
// so the third line protects every byte of the file.
const (
	FileType      = "berth-snapshot, format "
	format        = "1"
	MaxHeaderLine = 64 << 10
)

// EncodeHeader returns the three lines that precede the state.
func EncodeHeader(header model.SnapshotHeader) ([]byte, error) {
	text, err := json.Marshal(header)
	if err != nil {
		return nil, fmt.Errorf("encode snapshot header: %w", err)
	}
	lines := fmt.Appendf(nil, "%s%s\n%s\n", FileType, format, text)
	return fmt.Appendf(lines, "%x\n", sha256.Sum256(lines)), nil
}

// Reader reads the state from a snapshot file. If the state's size or checksum doesn't match the header, the last Read
// fails with CodeInvalid instead of returning io.EOF.
type Reader struct {
	Header model.SnapshotHeader
	from   *bufio.Reader
	hash   hash.Hash
	read   int64 // bytes of state read so far
}

// Open reads and checks the header of a snapshot file. Like the rest of this package, it reports problems with the
// file's contents as CodeInvalid.
func Open(r io.Reader) (*Reader, error) {
	s := &Reader{from: bufio.NewReaderSize(r, MaxHeaderLine), hash: sha256.New()}

	// On a short file, Peek returns io.EOF along with the bytes that are there, which is enough to tell its type.
	start, err := s.from.Peek(len(FileType))
	switch {
	case err != nil && !errors.Is(err, io.EOF):
		return nil, fmt.Errorf("read snapshot: %w", err)
	case len(start) == 0:
		return nil, Errorf("file is empty")
	case !strings.HasPrefix(FileType, string(start)):
		// A file that ends partway through FileType doesn't get here. It's reported as truncated below.
		return nil, Errorf("not a berth snapshot (starts with %.20q)", start)
	}

	// Check the format before reading on, since it determines what follows.
	typeLine, err := s.readLine()
	if err != nil {
		return nil, err
	}
	if string(typeLine) != FileType+format+"\n" {
		return nil, Errorf("unsupported format %.60q (expected format %s)", typeLine, format).
			Advise("Upgrade berth, or try another copy of the file")
	}

	headerLine, err := s.readLine()
	if err != nil {
		return nil, err
	}
	checksumLine, err := s.readLine()
	if err != nil {
		return nil, err
	}

	sum := sha256.Sum256(bytes.Join([][]byte{typeLine, headerLine}, nil))
	if string(checksumLine) != hex.EncodeToString(sum[:])+"\n" {
		return nil, Errorf("header checksum mismatch").Advise("Try another copy of the file, or a different snapshot")
	}

	if err := json.Unmarshal(headerLine, &s.Header); err != nil {
		return nil, Errorf("malformed header (%v)", err)
	}
	return s, nil
}

// Errorf returns an error about the content of a snapshot file.
func Errorf(format string, args ...any) *model.Error {
	return model.Errorf(model.CodeInvalid, "invalid snapshot file: "+format, args...)
}

// readLine returns a copy of the next header line, including its newline.
func (s *Reader) readLine() ([]byte, error) {
	line, err := s.from.ReadSlice('\n')
	switch {
	case errors.Is(err, io.EOF):
		return nil, Errorf("header is truncated").Advise("Try another copy of the file")
	case errors.Is(err, bufio.ErrBufferFull):
		return nil, Errorf("header is too long").Advise("Try another copy of the file")
	case err != nil:
		return nil, fmt.Errorf("read snapshot: %w", err)
	}
	return bytes.Clone(line), nil
}

// Read reads the next bytes of the state.
func (s *Reader) Read(p []byte) (int, error) {
	if s.read >= s.Header.Bytes {
		return 0, s.verify()
	}

	remaining := s.Header.Bytes - s.read
	if int64(len(p)) > remaining {
		p = p[:remaining]
	}

	n, err := s.from.Read(p)
	s.hash.Write(p[:n])
	s.read += int64(n)
	if !errors.Is(err, io.EOF) {
		return n, err
	}

	// The file has ended.
	if s.read < s.Header.Bytes {
		return n, Errorf("truncated after %d of %d bytes", s.read, s.Header.Bytes).
			Advise("Try another copy of the file")
	}
	return n, nil // hold back io.EOF until the next call has verified the checksum
}

// verify checks the file once all of the state has been read. It returns io.EOF if the file is intact.
func (s *Reader) verify() error {
	if hex.EncodeToString(s.hash.Sum(nil)) != s.Header.SHA256 {
		return Errorf("checksum mismatch").Advise("Try another copy of the file, or a different snapshot")
	}
	if _, err := s.from.Peek(1); err == nil {
		return Errorf("unexpected trailing data").Advise("Try another copy of the file")
	}
	return io.EOF
}

// Verify reads and checks a whole snapshot file, and returns its header.
func Verify(r io.Reader) (model.SnapshotHeader, error) {
	s, err := Open(r)
	if err != nil {
		return model.SnapshotHeader{}, err
	}
	_, err = io.Copy(io.Discard, s)
	return s.Header, err
}
