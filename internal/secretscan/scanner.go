package secretscan

import (
	"archive/tar"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"path"
	"slices"
	"time"
)

// MaxTime limits how long the scan of one image or volume can take.
const MaxTime = time.Hour

const (
	maxFindings = 10
	bufferSize  = 64 << 10
)

// Scanner searches files for secrets, knowing only their fingerprints, and collects the findings. At each position in
// a file, it computes a cheap hash of the preceding bytes, called the tail. It computes the full hash only where the
// tail matches a fingerprint's. It isn't safe for concurrent use.
type Scanner struct {
	search   Search
	hasTail  [1 << 16]bool // which keys byTail has, for a faster lookup
	byTail   map[uint16][]Fingerprint
	buffer   [maxBytes + bufferSize]byte
	findings []Finding
}

// NewScanner returns a Scanner that looks for the fingerprints in search.
func NewScanner(search Search) *Scanner {
	s := &Scanner{search: search, byTail: map[uint16][]Fingerprint{}}
	for _, f := range search.Fingerprints {
		s.hasTail[f.Tail] = true
		s.byTail[f.Tail] = append(s.byTail[f.Tail], f)
	}
	return s
}

// Findings returns the first few distinct findings.
func (s *Scanner) Findings() []Finding { return s.findings }

// Add records a finding, truncating long names. It ignores duplicates, and anything beyond the first maxFindings.
func (s *Scanner) Add(f Finding) {
	f.Secret = fmt.Sprintf("%.100s", f.Secret)
	f.File = fmt.Sprintf("%.200s", f.File)
	if len(s.findings) < maxFindings && !slices.Contains(s.findings, f) {
		s.findings = append(s.findings, f)
	}
}

// Scan searches the name and the content of a file.
func (s *Scanner) Scan(ctx context.Context, name string, content io.Reader) error {
	// If the name contains a secret, replace it so that no finding reveals the value.
	s.match([]byte(name), 0, func(secret string) {
		name = "a file whose name contains a secret"
		s.Add(Finding{Secret: secret, File: name})
	})

	found := func(secret string) { s.Add(Finding{Secret: secret, File: name}) }
	kept := 0 // bytes at the start of the buffer that were carried over from the previous read
	for ctx.Err() == nil {
		n, err := content.Read(s.buffer[kept:])
		text := s.buffer[:kept+n]
		s.match(text, kept, found)
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}

		// Keep the end of the text, because a value may span two reads.
		overlap := min(len(text), maxBytes)
		kept = copy(s.buffer[:], text[len(text)-overlap:])
	}
	return context.Cause(ctx)
}

// ScanTar searches the entries of a tar archive, including link targets and extended attributes.
func (s *Scanner) ScanTar(ctx context.Context, archive io.Reader) error {
	entries := tar.NewReader(archive)
	for {
		entry, err := entries.Next()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}

		name := path.Join("/", entry.Name)
		var head []byte
		if logins := s.search.Logins; logins != nil && IsSettingsFile(name, logins.Home) {
			head, err = io.ReadAll(io.LimitReader(entries, MaxSettingsBytes))
			if err != nil {
				return fmt.Errorf("read archive: %w", err)
			}
			s.ScanSettings(name, head)
		}
		if len(s.search.Fingerprints) == 0 {
			continue
		}

		header := bytes.NewBufferString(entry.Linkname + "\n")
		for _, value := range entry.PAXRecords {
			header.WriteString(value + "\n")
		}

		if err := s.Scan(ctx, name, io.MultiReader(header, bytes.NewReader(head), entries)); err != nil {
			return err
		}
	}
}

// match calls found with the name of each secret in text. The first alreadyScanned bytes have been searched before, so
// it ignores matches that end within them.
func (s *Scanner) match(text []byte, alreadyScanned int, found func(secret string)) {
	salt := s.search.Salt
	for end := max(alreadyScanned+1, minBytes); end <= len(text); end++ {
		tail := tailHash(text[end-minBytes:end], salt)
		if !s.hasTail[tail] {
			continue
		}

		for _, f := range s.byTail[tail] {
			if f.Size > end {
				continue
			}
			sum := s.search.sum(text[end-f.Size : end])
			if bytes.Equal(sum[:], f.Sum) {
				found(f.Secret)
			}
		}
	}
}
