//go:build unix

// Package disktally keeps the total size of very many files without reading them all for each answer.
package disktally

import (
	"maps"
	"os"
	"slices"
	"sync"
	"syscall"
	"time"
)

// recheckInterval is how long an unannounced change can go unnoticed, such as a file that an operator has deleted.
const recheckInterval = 10 * time.Minute

// Tally adds up a set of paths. A file counts with its allocated blocks. A directory counts with the length of the files
// directly in it, which must not change in place. The zero value is empty. All methods are safe for concurrent use.
type Tally struct {
	mu      sync.Mutex
	writers map[string]int // has the paths to measure again, also after their last writer is done

	measuring   sync.Mutex // separate from mu, so that writers never wait for the disk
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

func (t *Tally) addWriters(path string, count int) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.writers == nil {
		t.writers = map[string]int{}
	}
	t.writers[path] += count
}

func (t *Tally) takeChanged() []string {
	t.mu.Lock()
	defer t.mu.Unlock()
	all := t.writers
	t.writers = map[string]int{}
	for path, count := range all {
		if count > 0 {
			t.writers[path] = count
		}
	}
	return slices.Collect(maps.Keys(all))
}

// Bytes returns the total. Paths that can't be read count as empty.
func (t *Tally) Bytes() int64 {
	t.measuring.Lock()
	defer t.measuring.Unlock()

	if t.sizes == nil {
		t.sizes = map[string]size{}
	}

	if time.Since(t.recheckedAt) >= recheckInterval {
		t.recheckedAt = time.Now()
		for path, known := range t.sizes {
			if info, err := os.Stat(path); err != nil || !info.IsDir() || !info.ModTime().Equal(known.modifiedAt) {
				t.Changed(path)
			}
		}
	}

	for _, path := range t.takeChanged() {
		now := measure(path)
		t.total += now.bytes - t.sizes[path].bytes
		if t.sizes[path] = now; now.bytes == 0 {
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
		return size{bytes: info.Sys().(*syscall.Stat_t).Blocks * 512}
	}

	dir, err := os.Open(path)
	if err != nil {
		return s
	}
	defer dir.Close()

	s.modifiedAt = info.ModTime()
	for entries, _ := dir.Readdir(1024); len(entries) > 0; entries, _ = dir.Readdir(1024) {
		for _, entry := range entries {
			if !entry.IsDir() {
				s.bytes += entry.Size()
			}
		}
	}
	return s
}
