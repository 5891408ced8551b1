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

// MaxText limits the total size of the names and link targets in a listing, in bytes. JSON escaping can make them up to
// six times larger.
const MaxText = 512 << 10

// Read describes the named file or directory, including a directory's entries. If name is a symlink, Read follows it.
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

	l.Entries = []listing.File{} // not nil, even if the directory is empty

	// Another process may have replaced the directory with a named pipe, which would block a plain open.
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

// addEntries adds the files in dir to l, in no particular order. It stops at listing.MaxEntries or MaxText, and then
// marks l as truncated.
func addEntries(l *listing.Listing, dir *os.File) error {
	const batchSize = 256

	textSize := 0
	for {
		batch, err := dir.ReadDir(batchSize)
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}

		for _, entry := range batch {
			info, err := entry.Info()
			if err != nil {
				continue // the file was just deleted
			}

			file := describe(info)
			if file.Type == listing.TypeLink {
				followLink(&file, filepath.Join(dir.Name(), file.Name))
			}

			textSize += len(file.Name) + len(file.Target)
			if len(l.Entries) == listing.MaxEntries || textSize > MaxText {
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

// Describe returns the listing entry for a file. For a symlink, the caller must fill in the target.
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

// TypeOf returns the listing type that corresponds to mode.
func TypeOf(mode fs.FileMode) listing.Type {
	switch mode.Type() {
	case 0: // regular file
		return listing.TypeFile
	case fs.ModeDir:
		return listing.TypeDirectory
	case fs.ModeSymlink:
		return listing.TypeLink
	}
	return listing.TypeOther
}

// followLink fills in f's target and the target's type from the symlink at name.
func followLink(f *listing.File, name string) {
	f.Target, _ = os.Readlink(name) // stays empty if the link was just deleted
	if info, err := os.Stat(name); err == nil {
		f.TargetType = TypeOf(info.Mode())
	}
}
