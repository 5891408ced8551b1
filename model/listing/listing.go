// Package listing defines the directory listing format for files in a container.
package listing

import "time"

// MaxEntries is the maximum number of entries in a Listing.
const MaxEntries = 5000

// Type is the type of a file.
type Type string

// The file types. TypeOther is a device, a pipe or a socket.
const (
	TypeFile      Type = "file"
	TypeDirectory Type = "directory"
	TypeLink      Type = "link"
	TypeOther     Type = "other"
)

// File describes a file or directory. Name and Target are chosen by the file's owner and can contain any character.
type File struct {
	Name       string    `json:"name"`
	Type       Type      `json:"type" enum:"file,directory,link,other"`
	Size       *int64    `json:"size_bytes,omitempty" doc:"size in bytes (files only)"`
	Mode       string    `json:"mode" doc:"octal permissions, e.g. 0644"`
	ModifiedAt time.Time `json:"modified_at"`
	Target     string    `json:"target,omitempty" doc:"link target (symlinks only)"`
	TargetType Type      `json:"target_type,omitempty" enum:"file,directory,other" doc:"type of the link target (symlinks only); omitted for a broken link"`
}

// Listing describes a file, or a directory and its entries.
type Listing struct {
	File
	Path      string `json:"path"`
	Entries   []File `json:"entries,omitzero" doc:"directory entries, sorted by name; omitted for a file"`
	Truncated bool   `json:"truncated,omitempty" doc:"whether the listing is incomplete"`
}
