package folder

import (
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"time"

	"berth/cmd/berth/output"
	"berth/internal/platform"
)

// Manifest describes the files and links of an upload, by their names.
type Manifest map[string]fileVersion

type fileVersion struct {
	Size       int64     `json:"size"`
	ModifiedAt time.Time `json:"modified_at"`
	Content    string    `json:"content"` // result of Entry.content
}

// Manifest returns the manifest of the selection. Manifest reads each file to compute its hash.
func (s *Selection) Manifest() Manifest {
	m := Manifest{}
	for _, e := range s.Entries {
		if !e.Info.IsDir() {
			m[e.Name] = fileVersion{e.Info.Size(), e.Info.ModTime(), e.content()}
		}
	}
	return m
}

// content returns the SHA-256 of a file, the target of a link, or "" for a file that can't be read.
func (e Entry) content() string {
	if e.Info.Mode().Type() == fs.ModeSymlink {
		target, _ := os.Readlink(e.File)
		return target
	}
	if !e.Info.Mode().IsRegular() {
		return ""
	}
	file, err := os.OpenFile(e.File, platform.ReadFlags, 0)
	if err != nil {
		return ""
	}
	defer file.Close()
	sum := sha256.New()
	if _, err := io.CopyN(sum, file, e.Info.Size()); err != nil {
		return ""
	}
	return hex.EncodeToString(sum.Sum(nil))
}

// ChangesSince returns the names of the files that are new, changed or deleted. A new modification time alone, as after
// git checkout, isn't a change.
func (s *Selection) ChangesSince(old Manifest) (names []string) {
	deleted := maps.Clone(old)
	for _, e := range s.Entries {
		if e.Info.IsDir() {
			continue
		}
		was, isKnown := old[e.Name]
		delete(deleted, e.Name)
		if !isKnown || e.differsFrom(was) {
			names = append(names, e.Name)
		}
	}
	return append(names, slices.Sorted(maps.Keys(deleted))...)
}

// differsFrom reads the file only if its size is the same and its modification time is not.
func (e Entry) differsFrom(old fileVersion) bool {
	if old.Size != e.Info.Size() {
		return true
	}
	return !old.ModifiedAt.Equal(e.Info.ModTime()) && old.Content != e.content()
}

// Upload is what berth up has uploaded to an instance of the folder.
type Upload struct {
	Dir      string   `json:"dir"`      // absolute path
	Followed []string `json:"followed"` // links into these directories were replaced by copies of their targets
	Files    Manifest `json:"files"`
}

func (f *Folder) uploadFile(instance string) string {
	return filepath.Join(f.state, "uploads", f.ID+"-"+hex.EncodeToString([]byte(instance))+".json")
}

// SaveUpload stores the last upload to an instance. instance is a key that is unique among the instances of the folder.
func (f *Folder) SaveUpload(instance string, u *Upload) error {
	text, err := json.Marshal(u)
	if err == nil {
		err = output.WritePrivate(f.uploadFile(instance), text)
	}
	if err != nil {
		return fmt.Errorf("save list of uploaded files: %w", err)
	}
	return nil
}

// LastUpload returns the upload that SaveUpload has stored, or nil.
func (f *Folder) LastUpload(instance string) (u *Upload) {
	text, err := os.ReadFile(f.uploadFile(instance))
	if err != nil || json.Unmarshal(text, &u) != nil {
		return nil
	}
	return u
}
