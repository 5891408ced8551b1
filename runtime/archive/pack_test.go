package archive

import (
	"archive/tar"
	"bytes"
	"errors"
	"io"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"testing"

	"berth/test/support/tier"
)

// TestPack checks that a packed directory can be unpacked under another name.
func TestPack(t *testing.T) {
	from, to := t.TempDir(), t.TempDir()
	for _, err := range []error{
		os.MkdirAll(filepath.Join(from, "a/b"), 0o755),
		os.WriteFile(filepath.Join(from, "a/b/c"), []byte("c"), 0o741),
		os.Chmod(filepath.Join(from, "a/b/c"), 0o741|os.ModeSetuid),
		os.Symlink("b/c", filepath.Join(from, "a/link")),
		syscall.Mkfifo(filepath.Join(from, "a/pipe"), 0o600),
		os.Symlink("a", filepath.Join(from, "named")),
	} {
		if err != nil {
			t.Fatal(err)
		}
	}
	var b bytes.Buffer
	done, err := Pack(&b, func(err error) { t.Error(err) }, Source{Path: filepath.Join(from, "named"), Name: "new"})
	if err != nil || done != (Stats{Files: 1, Bytes: 1}) {
		t.Errorf("done %+v, %v", done, err)
	}
	var names []string
	for r := tar.NewReader(bytes.NewReader(b.Bytes())); ; {
		h, err := r.Next()
		if err != nil {
			break
		}
		names = append(names, h.Name)
		if h.Uid != 0 || h.Uname != "" || h.Mode&0o7000 != 0 {
			t.Errorf("%s belongs to %d %q and has mode %o", h.Name, h.Uid, h.Uname, h.Mode)
		}
	}
	if !slices.Equal(names, []string{"new/", "new/b/", "new/b/c", "new/link"}) {
		t.Errorf("names %v", names)
	}
	if _, err := unpack(&b, to, "back"); err != nil {
		t.Fatal(err)
	}
	if got := listing(t, to); got["back/b/c"] != "-rwxr----x c" || got["back/link"] != "Lrwxrwxrwx b/c" {
		t.Errorf("unpacked: %v", got)
	}
	if _, err := Pack(io.Discard, func(error) {}, Source{Path: filepath.Join(from, "none")}); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("a missing file: %v", err)
	}
}

// remaining is more than Pack writes at once.
const remaining = 3 * bufferSize

// truncater makes a file shorter after its header was written.
type truncater struct {
	bytes.Buffer
	file string
	err  error
}

func (w *truncater) Write(p []byte) (int, error) {
	if bytes.Contains(p, []byte("x/log")) {
		w.err = os.Truncate(w.file, remaining)
	}
	return w.Buffer.Write(p)
}

// TestPackShrinkingFile checks that a copy has the remaining content of a file that becomes shorter during the
// copy, and all other files.
func TestPackShrinkingFile(t *testing.T) {
	from := t.TempDir()
	w := &truncater{file: filepath.Join(from, "log")}
	for _, name := range []string{"log", "next"} {
		if err := os.WriteFile(filepath.Join(from, name), bytes.Repeat([]byte("x"), 1<<20), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	_, err := Pack(w, func(err error) { t.Error(err) }, Source{Path: from, Name: "x"})
	if err != nil || w.err != nil {
		t.Fatal(err, w.err)
	}
	var relayed bytes.Buffer
	done, err := Relay(bytes.NewReader(w.Bytes()), &relayed, Options{Name: "x"})
	if want := (Stats{Files: 2, Bytes: 1<<20 + remaining}); err != nil || done != want {
		t.Errorf("relayed %+v, %v, want %+v", done, err, want)
	}
	for _, archive := range []*bytes.Buffer{&w.Buffer, &relayed} {
		to := t.TempDir()
		if _, err := unpack(archive, to, "x"); err != nil {
			t.Fatal(err)
		}
		for name, size := range map[string]int{"log": remaining, "next": 1 << 20} {
			if text, err := os.ReadFile(filepath.Join(to, "x", name)); len(text) != size || bytes.Contains(text, []byte{0}) {
				t.Errorf("%s has %d bytes, want %d (%v)", name, len(text), size, err)
			}
		}
	}
}

// TestPackSeveral packs two sources, and leaves out what the second one ignores.
func TestPackSeveral(t *testing.T) {
	from, to := t.TempDir(), t.TempDir()
	for _, err := range []error{
		os.MkdirAll(filepath.Join(from, "dir/cache"), 0o755), os.WriteFile(filepath.Join(from, "file"), []byte("1"), 0o600),
		os.WriteFile(filepath.Join(from, "dir/a"), []byte("a"), 0o600), os.WriteFile(filepath.Join(from, "dir/cache/b"), nil, 0o600),
	} {
		if err != nil {
			t.Fatal(err)
		}
	}
	ignored := func(below string, isDir bool) bool { return below == "cache" && isDir }
	var b bytes.Buffer
	if _, err := Pack(&b, func(err error) { t.Error(err) }, Source{Path: filepath.Join(from, "file"), Name: "file"},
		Source{Path: filepath.Join(from, "dir"), Name: ".", IsIgnored: ignored}); err != nil {
		t.Fatal(err)
	}
	if _, err := unpack(&b, to, ""); err != nil {
		t.Fatal(err)
	}
	if got := listing(t, to); len(got) != 2 || got["file"] == "" || got["a"] == "" {
		t.Errorf("unpacked: %v", got)
	}
}

// TestPackStaysInside checks that a copy has nothing from outside of the source, neither through links nor when
// a directory becomes a link during the copy.
func TestPackStaysInside(t *testing.T) {
	tier.Invariant(t)
	from, outside := t.TempDir(), t.TempDir()
	for _, err := range []error{
		os.WriteFile(filepath.Join(outside, "key"), []byte("private"), 0o600), os.Symlink("private", filepath.Join(outside, "link")),
		os.Symlink(outside, filepath.Join(from, "absolute")), os.Symlink(filepath.Join(outside, "key"), filepath.Join(from, "file")),
		os.Mkdir(filepath.Join(from, "dir"), 0o700), os.WriteFile(filepath.Join(from, "dir/key"), []byte("own"), 0o600),
		os.Symlink("own", filepath.Join(from, "dir/link")),
	} {
		if err != nil {
			t.Fatal(err)
		}
	}
	replace := func(below string, _ bool) bool {
		if below == "dir/key" { // after the directory was read
			if err := errors.Join(os.Rename(filepath.Join(from, "dir"), filepath.Join(from, "old")), os.Symlink(outside, filepath.Join(from, "dir"))); err != nil {
				t.Error(err)
			}
		}
		return false
	}
	var b bytes.Buffer
	var reported []error
	if _, err := Pack(&b, func(err error) { reported = append(reported, err) }, Source{Path: from, Name: "x", IsIgnored: replace}); err != nil {
		t.Fatal(err)
	}
	if bytes.Contains(b.Bytes(), []byte("private")) || len(reported) != 2 {
		t.Errorf("the copy has files from outside, or not two errors: %v", reported)
	}
}

// TestSparseFile checks that a file with holes takes no more space after a copy.
func TestSparseFile(t *testing.T) {
	from, to := filepath.Join(t.TempDir(), "f"), t.TempDir()
	f, err := os.Create(from)
	if err != nil {
		t.Fatal(err)
	}
	const size = 16<<20 + 77
	for _, offset := range []int64{5000, 1 << 20, 9<<20 - 3} {
		if _, err := f.WriteAt([]byte("data"), offset); err != nil {
			t.Fatal(err)
		}
	}
	if err := errors.Join(f.Truncate(size), f.Close()); err != nil {
		t.Fatal(err)
	}
	var b bytes.Buffer
	if _, err := Pack(&b, func(err error) { t.Error(err) }, Source{Path: from, Name: "f"}); err != nil {
		t.Fatal(err)
	}
	if _, err := unpack(&b, to, "f"); err != nil {
		t.Fatal(err)
	}
	before, err := os.ReadFile(from)
	after, err2 := os.ReadFile(filepath.Join(to, "f"))
	if err != nil || err2 != nil || !bytes.Equal(before, after) {
		t.Errorf("the copy has %d bytes and differs (%v, %v)", len(after), err, err2)
	}
	var stat syscall.Stat_t
	if err := syscall.Stat(filepath.Join(to, "f"), &stat); err != nil || stat.Blocks*512 > 1<<20 {
		t.Errorf("the copy takes %d bytes of the disk (%v)", stat.Blocks*512, err)
	}
}
