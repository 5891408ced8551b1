package agent

import (
	"archive/tar"
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	goruntime "runtime"
	"testing"

	"berth/runtime"
	"berth/test/support/tier"
)

func unpackTestInputs(dir string, entries []tar.Header, end io.Reader) error {
	var archive bytes.Buffer
	w := tar.NewWriter(&archive)
	for i := range entries {
		_ = w.WriteHeader(&entries[i])
	}
	defer goruntime.KeepAlive(&archive)
	return unpackAs(runtime.User{UID: uint32(os.Getuid()), GID: uint32(os.Getgid())}, dir, io.MultiReader(&archive, end))
}

func TestHostileInputs(t *testing.T) {
	tier.Invariant(t)
	outside := t.TempDir()
	for name, entries := range map[string][]tar.Header{
		"parent":         {{Name: "../" + filepath.Base(outside) + "/a"}},
		"through a link": {{Name: "l", Typeflag: tar.TypeSymlink, Linkname: outside}, {Name: "l/a"}},
		"hard link":      {{Name: "a", Typeflag: tar.TypeLink, Linkname: "/etc/passwd"}},
		"device":         {{Name: "a", Typeflag: tar.TypeBlock, Devmajor: 8}},
	} {
		err := unpackTestInputs(t.TempDir(), entries, io.MultiReader())
		if left, _ := os.ReadDir(outside); !errors.Is(err, runtime.ErrInvalid) || len(left) > 0 {
			t.Errorf("%s: wrote %v (%v)", name, left, err)
		}
	}
}

// heapProbe is an empty reader that measures the live heap.
type heapProbe struct{ bytes int64 }

func (p *heapProbe) Read([]byte) (int, error) {
	var stats goruntime.MemStats
	goruntime.GC()
	goruntime.GC() // empties the pools
	goruntime.ReadMemStats(&stats)
	p.bytes = int64(stats.HeapAlloc)
	return 0, io.EOF
}

// A job can leave millions of files, and berthd has no memory limit to protect it.
func TestInputNamesDontStayInMemory(t *testing.T) {
	const count, length = 2000, 250
	entries := make([]tar.Header, count)
	measure := func(name func(i int) string) int64 {
		for i := range entries {
			entries[i].Name = name(i)
		}
		var probe heapProbe
		if err := unpackTestInputs(t.TempDir(), entries, &probe); err != nil {
			t.Fatal(err)
		}
		goruntime.KeepAlive(entries)
		return probe.bytes
	}
	same := measure(func(int) string { return fmt.Sprintf("%0*d", length, 0) })
	if growth := measure(func(i int) string { return fmt.Sprintf("%0*d", length, i) }) - same; growth > count*length/2 {
		t.Errorf("%d names took %d bytes", count, growth)
	}
}
