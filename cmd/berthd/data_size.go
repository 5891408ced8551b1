package main

import (
	"cmp"
	"os"
	"path/filepath"
	"sync"
	"time"
)

// folderSize measures a tree with very many files that never change. It reads a folder again only if its entries have changed.
type folderSize struct {
	path string

	mu        sync.Mutex
	changedAt time.Time
	fileBytes int64
	folders   map[string]*folderSize
}

// bytes returns the size of all files that can be read.
func (f *folderSize) bytes() int64 {
	f.mu.Lock()
	defer f.mu.Unlock()
	info, err := os.Stat(f.path)
	if err != nil {
		return 0
	}
	if !info.ModTime().Equal(f.changedAt) {
		f.changedAt = info.ModTime()
		f.readEntries()
	}
	total := f.fileBytes
	for _, folder := range f.folders {
		total += folder.bytes()
	}
	return total
}

func (f *folderSize) readEntries() {
	known := f.folders
	f.fileBytes, f.folders = 0, map[string]*folderSize{}
	dir, err := os.Open(f.path)
	if err != nil {
		return
	}
	defer dir.Close()
	for entries, _ := dir.Readdir(1024); len(entries) > 0; entries, _ = dir.Readdir(1024) {
		for _, entry := range entries {
			if name := entry.Name(); entry.IsDir() {
				f.folders[name] = cmp.Or(known[name], &folderSize{path: filepath.Join(f.path, name)})
			} else {
				f.fileBytes += entry.Size()
			}
		}
	}
}
