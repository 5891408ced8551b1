package layerdiff

import (
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// TestLoaderCache removes the C library from the cache of this host, and lets ldconfig read the result.
func TestLoaderCache(t *testing.T) {
	list := func(cache string) []string {
		output, err := exec.Command("/sbin/ldconfig", "-p", "-C", cache).Output()
		if err != nil {
			t.Fatal(err)
		}
		return slices.DeleteFunc(strings.Split(string(output), "\n"), func(line string) bool { return !strings.Contains(line, "=>") })
	}
	isRemoved := func(library string) bool { return strings.HasSuffix(library, "/libc.so.6") }
	data, err := os.ReadFile(loaderCache)
	if err != nil {
		t.Fatal(err)
	}
	for size := range 200 { // a damaged cache causes no panic
		removeFromLoaderCache(slices.Clone(data[:size]), isRemoved)
	}
	removeFromLoaderCache(data, isRemoved)
	changed := filepath.Join(t.TempDir(), "cache")
	if err := os.WriteFile(changed, data, 0o600); err != nil {
		t.Fatal(err)
	}
	before, after := list(loaderCache), list(changed)
	if len(after) == len(before) || !slices.Equal(after, slices.DeleteFunc(before, isRemoved)) {
		t.Errorf("the cache has %q", after)
	}
}
