// Package listing lists the files of a directory. berth-helper uses the package inside of a container, so links
// can't lead out of the container.
package listing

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
)

// MaxEntries limits the entries of a Listing.
const MaxEntries = 5000

// Type is the type of a file.
type Type string

// The types. TypeOther is a device, a pipe or a socket.
const (
	TypeFile      Type = "file"
	TypeDirectory Type = "directory"
	TypeLink      Type = "link"
	TypeOther     Type = "other"
)

// File describes a file or directory. All texts come from the owner of the files: names and targets may
// have any character.
type File struct {
	Name       string    `json:"name"`
	Type       Type      `json:"type" enum:"file,directory,link,other"`
	Size       *int64    `json:"size_bytes,omitempty" doc:"only of files"`
	Mode       string    `json:"mode" doc:"permissions in octal digits, such as 0644"`
	ModifiedAt time.Time `json:"modified_at"`
	Target     string    `json:"target,omitempty" doc:"only of links: the path that the link contains"`
	TargetType Type      `json:"target_type,omitempty" enum:"file,directory,other" doc:"only of links: the type of the file to which the link leads; absent: the link leads nowhere"`
}

// Listing describes a file or directory and, for a directory, the files in the directory.
type Listing struct {
	File
	Path      string `json:"path"`
	Entries   []File `json:"entries,omitzero" doc:"in order of name; absent for a file"`
	Truncated bool   `json:"truncated,omitempty" doc:"the directory has more files than the entries"`
}

// maxText limits the bytes of all names and targets in a listing. As JSON, a byte needs up to 6 bytes.
const maxText = 512 << 10

// Read describes a file or directory. If the path is a link, Read describes the file to which the link
// leads.
func Read(name string) (*Listing, error) {
	info, err := os.Stat(name)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("%s doesn't exist", name)
	}
	if err != nil {
		return nil, err
	}
	l := &Listing{Path: name, File: describe(info)}
	l.Name = path.Base(name)
	if !info.IsDir() {
		return l, nil
	}
	l.Entries = []File{}
	// Another program may replace the directory by a pipe, which would block the open call.
	dir, err := os.OpenFile(name, os.O_RDONLY|unix.O_DIRECTORY|unix.O_NONBLOCK, 0)
	if err != nil {
		return nil, err
	}
	defer dir.Close()
	if err := addEntries(l, dir); err != nil {
		return nil, err
	}
	slices.SortFunc(l.Entries, func(a, b File) int { return cmp.Compare(a.Name, b.Name) })
	return l, nil
}

// addEntries adds the files of a directory, in any order, up to MaxEntries and maxText.
func addEntries(l *Listing, dir *os.File) error {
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
			if file.Type == TypeLink {
				followLink(&file, filepath.Join(dir.Name(), file.Name))
			}
			text += len(file.Name) + len(file.Target)
			if len(l.Entries) == MaxEntries || text > maxText {
				l.Truncated = true
				return nil
			}
			l.Entries = append(l.Entries, file)
		}
	}
}

func describe(info fs.FileInfo) File {
	f := File{Name: info.Name(), Type: typeOf(info), Mode: fmt.Sprintf("%04o", info.Mode().Perm()), ModifiedAt: info.ModTime().UTC()}
	if f.Type == TypeFile {
		f.Size = new(info.Size())
	}
	return f
}

func typeOf(info fs.FileInfo) Type {
	switch info.Mode().Type() {
	case 0:
		return TypeFile
	case fs.ModeDir:
		return TypeDirectory
	case fs.ModeSymlink:
		return TypeLink
	}
	return TypeOther
}

// followLink adds where a link leads.
func followLink(f *File, name string) {
	f.Target, _ = os.Readlink(name) // empty if the link was deleted meanwhile
	if info, err := os.Stat(name); err == nil {
		f.TargetType = typeOf(info)
	}
}
