// Package formats checks berth's formats against descriptions frozen at each release. freeze.sh writes each description
// once, and no test flag regenerates it. See docs/internals/formats.md.
package formats

import (
	"bytes"
	"compress/gzip"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// freezeVariable is the environment variable with the release whose files the tests write.
const freezeVariable = "BERTH_FREEZE"

// Store is the folder with one folder for each release, and with the file renames.txt.
type Store string

func (s Store) write(release, name string, content []byte) error {
	dir := filepath.Join(string(s), release)
	if err := os.MkdirAll(dir, 0o750); err != nil {
		return err
	}
	file, err := os.OpenFile(filepath.Join(dir, name+".gz"), os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o644) // #nosec G302 G304 -- test data
	if err != nil {
		return fmt.Errorf("the files of a release are never written again: %w", err)
	}
	compressor := gzip.NewWriter(file)
	_, err = compressor.Write(content)
	return errors.Join(err, compressor.Close(), file.Close())
}

// Freeze writes the file that record returns for the present source, if freeze.sh runs the test.
func (s Store) Freeze(t testing.TB, name string, record func() []byte) {
	t.Helper()
	release := os.Getenv(freezeVariable)
	if release == "" {
		return
	}
	if err := s.write(release, name, record()); err != nil {
		t.Fatal(err)
	}
}

// ForEachRelease calls check with the file of each release, except one that freeze.sh is writing.
func (s Store) ForEachRelease(t testing.TB, name string, check func(release string, content []byte)) {
	t.Helper()
	folders, err := os.ReadDir(string(s))
	if err != nil {
		t.Fatal(err)
	}
	if !slices.ContainsFunc(folders, os.DirEntry.IsDir) {
		t.Fatalf("%s has no release: get it back from git", s)
	}
	for _, folder := range folders {
		if !folder.IsDir() || folder.Name() == os.Getenv(freezeVariable) {
			continue
		}
		content, err := readCompressed(filepath.Join(string(s), folder.Name(), name+".gz"))
		if err != nil {
			t.Fatalf("%v: get the file back from git", err)
		}
		check(folder.Name(), content)
	}
}

func readCompressed(path string) ([]byte, error) {
	compressed, err := os.ReadFile(path) // #nosec G304 -- test data
	if err != nil {
		return nil, err
	}
	r, err := gzip.NewReader(bytes.NewReader(compressed))
	if err != nil {
		return nil, err
	}
	return io.ReadAll(r)
}

// Check freezes the description of a format, if freeze.sh runs the test, and compares the description with
// those of all releases.
func (s Store) Check(t testing.TB, name string, now Description) {
	t.Helper()
	s.forEachDescription(t, name, now, func(release string, kept Description) {
		for _, problem := range Compare(kept, now) {
			t.Errorf("against %s: %s (docs/internals/formats.md)", release, problem)
		}
	})
}

// forEachDescription freezes the present description of a format, if freeze.sh runs the test. Then it calls check with
// the description of each release, after the changes in renames.txt.
func (s Store) forEachDescription(t testing.TB, name string, now Description, check func(release string, kept Description)) {
	t.Helper()
	s.Freeze(t, name+".json", func() []byte {
		text, err := json.MarshalIndent(now, "", "")
		if err != nil {
			t.Fatal(err)
		}
		return text
	})

	renames, err := os.ReadFile(filepath.Join(string(s), "renames.txt"))
	if err != nil {
		t.Fatal(err)
	}
	s.ForEachRelease(t, name+".json", func(release string, content []byte) {
		var kept Description
		if err := json.Unmarshal(applyRenames(content, name, string(renames)), &kept); err != nil {
			t.Fatal(err)
		}
		check(release, kept)
	})
}

// applyRenames replaces names from their beginning in a description, for each line "FORMAT OLD NEW" with the name of the format.
func applyRenames(description []byte, format, renames string) []byte {
	for line := range strings.Lines(renames) {
		if words := strings.Fields(line); len(words) == 3 && words[0] == format {
			old := regexp.MustCompile(`([^\w./])` + regexp.QuoteMeta(words[1]) + `\b`)
			description = old.ReplaceAll(description, []byte("${1}"+words[2]))
		}
	}
	return description
}
