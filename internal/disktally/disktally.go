//go:build unix

// Package disktally tracks the total size of a large number of files without measuring them all for every query.
package disktally

import (
	"maps"
	"os"
	"slices"
	"sync"
	"syscall"
	"time"
)

// recheckInterval is how often Bytes looks for changes that weren't announced with Changed or Changing, such as a file
// that an operator has deleted.
const recheckInterval = 10 * time.Minute

// Tally adds up the sizes of a set of paths. A file's size is its allocated blocks. A directory's size is the total
// length of the files directly in it, which must not be modified in place. The zero value is an empty tally.
// All methods are safe for concurrent use.
type Tally struct {
	mu sync.Mutex
	// writers counts the active writers of each path that needs to be measured again. A path stays in the map until it
	// has been measured after its last writer finished.
	writers map[string]int

	// measuring guards the fields below. It's separate from mu, so that writers never wait for the disk.
	measuring   sync.Mutex
	sizes       map[string]size
	total       int64
	recheckedAt time.Time
}

type size struct {
	bytes      int64
	modifiedAt time.Time
}

// Changed announces that a path was created, changed or deleted.
func (t *Tally) Changed(path string) { t.addWriters(path, 0) }

// Changing announces that a path may change at any time until done is called.
func (t *Tally) Changing(path string) (done func()) {
	t.addWriters(path, 1)
	return func() { t.addWriters(path, -1) }
}

// addWriters adjusts the number of a path's active writers. Even a count of 0 marks the path to be measured again.
func (t *Tally) addWriters(path string, count int) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.writers == nil {
		t.writers = map[string]int{}
	}
	t.writers[path] += count
}

// takeChanged returns the paths that need to be measured, and forgets those that have no active writers.
func (t *Tally) takeChanged() []string {
	t.mu.Lock()
	defer t.mu.Unlock()

	changed := t.writers
	t.writers = map[string]int{}
	for path, count := range changed {
		if count > 0 {
			t.writers[path] = count
		}
	}
	return slices.Collect(maps.Keys(changed))
}

// Bytes returns the total. Paths that can't be read count as empty.
func (t *Tally) Bytes() int64 {
	t.measuring.Lock()
	defer t.measuring.Unlock()

	if t.sizes == nil {
		t.sizes = map[string]size{}
	}

	// Look for unannounced changes. Directories are costly to measure, so skip those that haven't been modified.
	if time.Since(t.recheckedAt) >= recheckInterval {
		t.recheckedAt = time.Now()
		for path, known := range t.sizes {
			info, err := os.Stat(path)
			unchangedDir := err == nil && info.IsDir() && info.ModTime().Equal(known.modifiedAt)
			if !unchangedDir {
				t.Changed(path)
			}
		}
	}

	for _, path := range t.takeChanged() {
		current := measure(path)
		t.total += current.bytes - t.sizes[path].bytes
		t.sizes[path] = current
		if current.bytes == 0 {
			delete(t.sizes, path)
		}
	}
	return t.total
}

func measure(path string) (s size) {
	info, err := os.Stat(path)
	if err != nil {
		return s
	}
	if !info.IsDir() {
		const blockSize = 512 // the unit of st_blocks
		return size{bytes: info.Sys().(*syscall.Stat_t).Blocks * blockSize}
	}

	dir, err := os.Open(path)
	if err != nil {
		return s
	}
	defer dir.Close()

	s.modifiedAt = info.ModTime()
	for {
		entries, _ := dir.Readdir(1024) // entries that can't be read count as empty
		if len(entries) == 0 {
			return s
		}

		for _, entry := range entries {
			if !entry.IsDir() {
				s.bytes += entry.Size()
			}
		}
	}
}
