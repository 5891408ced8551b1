// Package listdir lists a directory. berth-helper runs it inside the container, so symlinks can't escape.
package listdir

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"berth/model/listing"
)

// MaxText limits the bytes of all names and targets in a listing. As JSON, a byte needs up to 6 bytes.
const MaxText = 512 << 10

// Read describes a file or directory. If the path is a link, Read describes the file to which the link
// leads.
func Read(name string) (*listing.Listing, error) {
	info, err := os.Stat(name)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("%s doesn't exist", name)
	}
	if err != nil {
		return nil, err
	}

	l := &listing.Listing{Path: name, File: describe(info)}
	l.Name = path.Base(name)
	if !info.IsDir() {
		return l, nil
	}

	l.Entries = []listing.File{}

	// Another program may replace the directory by a pipe, which would block the open call.
	dir, err := os.OpenFile(name, os.O_RDONLY|unix.O_DIRECTORY|unix.O_NONBLOCK, 0)
	if err != nil {
		return nil, err
	}
	defer dir.Close()

	if err := addEntries(l, dir); err != nil {
		return nil, err
	}

	slices.SortFunc(l.Entries, func(a, b listing.File) int { return cmp.Compare(a.Name, b.Name) })
	return l, nil
}

// addEntries adds the files of a directory, in any order, up to MaxEntries and MaxText.
func addEntries(l *listing.Listing, dir *os.File) error {
	for text := 0; ; {
		found, err := dir.ReadDir(256)
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}

		for _, entry := range found {
			info, err := entry.Info()
			if err != nil {
				continue // the file was deleted meanwhile
			}

			file := describe(info)
			if file.Type == listing.TypeLink {
				followLink(&file, filepath.Join(dir.Name(), file.Name))
			}

			text += len(file.Name) + len(file.Target)
			if len(l.Entries) == listing.MaxEntries || text > MaxText {
				l.Truncated = true
				return nil
			}
			l.Entries = append(l.Entries, file)
		}
	}
}

func describe(info fs.FileInfo) listing.File {
	return Describe(info.Name(), info.Mode(), info.Size(), info.ModTime())
}

// Describe returns a file's entry in a listing, without a link's target.
func Describe(name string, mode fs.FileMode, size int64, modified time.Time) listing.File {
	f := listing.File{
		Name:       name,
		Type:       TypeOf(mode),
		Mode:       fmt.Sprintf("%04o", mode.Perm()),
		ModifiedAt: modified.UTC(),
	}
	if f.Type == listing.TypeFile {
		f.Size = &size
	}
	return f
}

// TypeOf returns a file's type in a listing.
func TypeOf(mode fs.FileMode) listing.Type {
	switch mode.Type() {
	case 0:
		return listing.TypeFile
	case fs.ModeDir:
		return listing.TypeDirectory
	case fs.ModeSymlink:
		return listing.TypeLink
	}
	return listing.TypeOther
}

// followLink adds where a link leads.
func followLink(f *listing.File, name string) {
	f.Target, _ = os.Readlink(name) // empty if the link was deleted meanwhile
	if info, err := os.Stat(name); err == nil {
		f.TargetType = TypeOf(info.Mode())
	}
}
