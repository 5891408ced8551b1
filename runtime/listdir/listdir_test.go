package listdir

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"berth/model/listing"
	"berth/test/support/tier"
)

func noErrors(t *testing.T, errs ...error) {
	t.Helper()
	if err := errors.Join(errs...); err != nil {
		t.Fatal(err)
	}
}

func TestRead(t *testing.T) {
	dir := t.TempDir()
	name := func(n string) string { return filepath.Join(dir, n) }
	noErrors(t, os.Mkdir(name("b dir"), 0o755), os.WriteFile(name("a"), []byte("four"), 0o640), os.WriteFile(name("empty"), nil, 0o600),
		os.WriteFile(name("line\nbreak\x1b[31m"), nil, 0o600), os.Symlink("b dir", name("to-dir")),
		os.Symlink("/nothing", name("to-nothing")), unix.Mkfifo(name("zpipe"), 0o600))
	l, err := Read(dir)
	noErrors(t, err)
	if l.Type != listing.TypeDirectory || l.Name != filepath.Base(dir) || l.Path != dir || l.Truncated {
		t.Errorf("the directory is %+v", l)
	}
	var got []string
	for _, f := range l.Entries {
		size := int64(-1)
		if f.Size != nil {
			size = *f.Size
		}
		got = append(got, fmt.Sprintf("%q %s %s %d %s>%s", f.Name, f.Type, f.Mode, size, f.Target, f.TargetType))
	}
	want := []string{`"a" file 0640 4 >`, `"b dir" directory 0755 -1 >`, `"empty" file 0600 0 >`, `"line\nbreak\x1b[31m" file 0600 0 >`,
		`"to-dir" link 0777 -1 b dir>directory`, `"to-nothing" link 0777 -1 /nothing>`, `"zpipe" other 0600 -1 >`}
	if strings.Join(got, "|") != strings.Join(want, "|") {
		t.Errorf("entries\n%s\nwant\n%s", strings.Join(got, "\n"), strings.Join(want, "\n"))
	}
	if l, err = Read(name("to-dir")); err != nil || l.Type != listing.TypeDirectory || l.Name != "to-dir" {
		t.Errorf("a link to a directory: %+v, %v", l, err)
	}
	if l, err = Read(name("b dir")); err != nil || l.Entries == nil {
		t.Errorf("an empty directory: %+v, %v", l, err)
	}
	if l, err = Read(name("a")); err != nil || l.Type != listing.TypeFile || *l.Size != 4 || l.Entries != nil {
		t.Errorf("a file: %+v, %v", l, err)
	}
	if l, err = Read(name("zpipe")); err != nil || l.Type != listing.TypeOther {
		t.Errorf("a pipe: %+v, %v", l, err)
	}
	if _, err = Read(name("none")); err == nil || err.Error() != name("none")+" doesn't exist" {
		t.Errorf("a missing file: %v", err)
	}
}

// TestLimits checks the largest listing, and a directory with one file more.
func TestLimits(t *testing.T) {
	tier.Invariant(t)
	dir := t.TempDir()
	for i := range listing.MaxEntries {
		noErrors(t, os.WriteFile(filepath.Join(dir, fmt.Sprint(i)), nil, 0o600))
	}
	if l, err := Read(dir); err != nil || len(l.Entries) != listing.MaxEntries || l.Truncated {
		t.Errorf("%d entries, truncated: %v, %v", len(l.Entries), l.Truncated, err)
	}
	noErrors(t, os.WriteFile(filepath.Join(dir, "more"), nil, 0o600))
	if l, err := Read(dir); err != nil || len(l.Entries) != listing.MaxEntries || !l.Truncated {
		t.Errorf("%d entries, truncated: %v, %v", len(l.Entries), l.Truncated, err)
	}
	long := t.TempDir()
	for i := range MaxText/4000 + 1 {
		noErrors(t, os.Symlink(strings.Repeat("x", 4000), filepath.Join(long, fmt.Sprint(i))))
	}
	if l, err := Read(long); err != nil || len(l.Entries) > MaxText/4000 || !l.Truncated {
		t.Errorf("%d long links, truncated: %v, %v", len(l.Entries), l.Truncated, err)
	}
}
