// Package backup writes the whole state of a cluster to a snapshot file, by request or
// on a schedule, and restores a cluster from such a file.
package backup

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
	"time"

	"berth/model"
	"berth/state"
)

// A snapshot file has three lines of text before the state: the file type with the
// format's number, the header as JSON, and the SHA-256 of the first two lines. The header
// contains the SHA-256 of the state, so the third line protects every byte of the file.
const (
	fileType      = "berth cluster snapshot, format "
	format        = "1"
	maxHeaderLine = 64 << 10
)

// File is a snapshot that can be written several times.
type File struct {
	Header      model.SnapshotHeader
	state       *state.Snapshot
	headerLines []byte
}

// New prepares the snapshot file of a state in a Raft term. New encodes the whole state
// once for the size and checksum in the header; Write encodes the state again, so that
// memory never holds a copy.
func New(view state.View, term uint64, now time.Time) (*File, error) {
	c := view.Cluster()
	if c == nil {
		return nil, errors.New("the cluster has no state yet")
	}
	f := &File{state: view.Snapshot()}
	sum, size := sha256.New(), &byteCounter{}
	if err := f.state.Write(io.MultiWriter(sum, size)); err != nil {
		return nil, err
	}
	f.Header = model.SnapshotHeader{
		Cluster: c.ID, Name: c.Name, Incarnation: c.Incarnation, Version: c.Version, Release: releaseOf(view), Index: view.Index(), Term: term,
		TakenAt: now.UTC().Truncate(time.Second), Keys: append([]string{}, view.SealingKeys()...), Contents: view.Contents(),
		Bytes: size.n, SHA256: hex.EncodeToString(sum.Sum(nil)),
	}
	var err error
	if f.headerLines, err = encodeHeader(f.Header); err != nil {
		return nil, err
	}
	return f, nil
}

// encodeHeader returns the three lines before the state.
func encodeHeader(header model.SnapshotHeader) ([]byte, error) {
	text, err := json.Marshal(header)
	if err != nil {
		return nil, fmt.Errorf("encode the header of a snapshot: %w", err)
	}
	lines := fmt.Appendf(nil, "%s%s\n%s\n", fileType, format, text)
	return fmt.Appendf(lines, "%x\n", sha256.Sum256(lines)), nil
}

// releaseOf returns the release of a server's berthd. During an upgrade, the server with the oldest formats counts.
func releaseOf(view state.View) string {
	var oldest model.NodeFacts
	for n := range view.Nodes() {
		isKnown := n.Role == model.NodeServer && n.Facts.ClusterVersion >= view.Cluster().Version
		if isKnown && (oldest.ClusterVersion == 0 || n.Facts.ClusterVersion < oldest.ClusterVersion) {
			oldest = n.Facts
		}
	}
	return oldest.Version
}

type byteCounter struct{ n int64 }

func (c *byteCounter) Write(p []byte) (int, error) { c.n += int64(len(p)); return len(p), nil }

// Write writes the header and the state.
func (f *File) Write(w io.Writer) error {
	if _, err := w.Write(f.headerLines); err != nil {
		return fmt.Errorf("write snapshot: %w", err)
	}
	return f.state.Write(w)
}

// Reader reads the state from a snapshot file. The last Read returns CodeInvalid in place
// of io.EOF if the size or the checksum of the state differs from the header.
type Reader struct {
	Header model.SnapshotHeader
	from   *bufio.Reader
	hash   hash.Hash
	read   int64 // bytes of the state
}

// Open reads and checks the header of a snapshot file. All errors of this package about
// the content of a file have the code CodeInvalid.
func Open(r io.Reader) (*Reader, error) {
	s := &Reader{from: bufio.NewReaderSize(r, maxHeaderLine), hash: sha256.New()}
	start, _ := s.from.Peek(len(fileType))
	switch {
	case len(start) == 0:
		return nil, invalidFile("the file is empty")
	case !strings.HasPrefix(fileType, string(start)):
		return nil, invalidFile("not a snapshot of berth: the file begins with %.20q", start)
	}
	var lines [3][]byte
	for i := range lines {
		line, err := s.readLine()
		if err != nil {
			return nil, err
		}
		lines[i] = line
		if i == 0 && string(line) != fileType+format+"\n" {
			return nil, invalidFile("the first line is %.60q, but this berth reads format %s only: use a newer berth, or another copy of the file", line, format)
		}
	}
	if sum := sha256.Sum256(bytes.Join(lines[:2], nil)); string(lines[2]) != hex.EncodeToString(sum[:])+"\n" {
		return nil, invalidFile("the header is damaged (wrong checksum): use another copy of the file, or another snapshot")
	}
	if err := json.Unmarshal(lines[1], &s.Header); err != nil {
		return nil, invalidFile("can't decode the header: %v", err)
	}
	return s, nil
}

// invalidFile returns an error about the content of a snapshot file.
func invalidFile(format string, args ...any) error {
	return model.Errorf(model.CodeInvalid, "can't use the snapshot file: "+format, args...)
}

func (s *Reader) readLine() ([]byte, error) {
	line, err := s.from.ReadSlice('\n')
	switch {
	case errors.Is(err, io.EOF):
		return nil, invalidFile("the file ends within the header: use another copy of the file")
	case errors.Is(err, bufio.ErrBufferFull):
		return nil, invalidFile("the header has no end: use another copy of the file")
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
	n, err := s.from.Read(p[:min(int64(len(p)), s.Header.Bytes-s.read)])
	s.hash.Write(p[:n])
	s.read += int64(n)
	switch {
	case !errors.Is(err, io.EOF):
		return n, err
	case s.read < s.Header.Bytes:
		return n, invalidFile("the file ends after %d of the %d bytes of the state: use another copy of the file", s.read, s.Header.Bytes)
	}
	return n, nil
}

// verify is called after the last byte of the state, and returns io.EOF if the file is undamaged.
func (s *Reader) verify() error {
	if hex.EncodeToString(s.hash.Sum(nil)) != s.Header.SHA256 {
		return invalidFile("the state is damaged (wrong checksum): use another copy of the file, or another snapshot")
	}
	if _, err := s.from.Peek(1); err == nil {
		return invalidFile("the file has more data than the header says: use another copy of the file")
	}
	return io.EOF
}

// Verify reads a whole snapshot file and returns the header.
func Verify(r io.Reader) (model.SnapshotHeader, error) {
	s, err := Open(r)
	if err != nil {
		return model.SnapshotHeader{}, err
	}
	_, err = io.Copy(io.Discard, s)
	return s.Header, err
}
