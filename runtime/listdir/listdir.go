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

	"golang.org/x/sys/unix"

	"berth/model/listing"
)

// maxText limits the bytes of all names and targets in a listing. As JSON, a byte needs up to 6 bytes.
const maxText = 512 << 10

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

// addEntries adds the files of a directory, in any order, up to MaxEntries and maxText.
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
			if len(l.Entries) == listing.MaxEntries || text > maxText {
				l.Truncated = true
				return nil
			}
			l.Entries = append(l.Entries, file)
		}
	}
}

func describe(info fs.FileInfo) listing.File {
	f := listing.File{Name: info.Name(), Type: typeOf(info), Mode: fmt.Sprintf("%04o", info.Mode().Perm()), ModifiedAt: info.ModTime().UTC()}
	if f.Type == listing.TypeFile {
		f.Size = new(info.Size())
	}
	return f
}

func typeOf(info fs.FileInfo) listing.Type {
	switch info.Mode().Type() {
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
		f.TargetType = typeOf(info)
	}
}
