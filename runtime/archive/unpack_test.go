package archive

import (
	"archive/tar"
	"bytes"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"berth/test/support/tier"
)

var testTime = time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC)

// file, dir and link return entries of test archives.
func file(name, content string) tar.Header {
	return tar.Header{Typeflag: tar.TypeReg, Name: name, Uname: content, Mode: 0o644}
}
func dir(name string) tar.Header { return tar.Header{Typeflag: tar.TypeDir, Name: name, Mode: 0o755} }
func link(name, target string) tar.Header {
	return tar.Header{Typeflag: tar.TypeSymlink, Name: name, Linkname: target}
}
func special(kind byte, name, target string) tar.Header {
	return tar.Header{Typeflag: kind, Name: name, Linkname: target, Mode: 0o644}
}

// tarOf returns an archive. Uname of a regular file is its content.
func tarOf(t *testing.T, entries ...tar.Header) *bytes.Buffer {
	t.Helper()
	var b bytes.Buffer
	w := tar.NewWriter(&b)
	for _, e := range entries {
		content := e.Uname
		e.Uname, e.Size, e.ModTime = "", int64(len(content)), testTime
		if err := w.WriteHeader(&e); err != nil {
			t.Fatal(err)
		}
		if _, err := io.WriteString(w, content); err != nil {
			t.Fatal(err)
		}
	}
	if err := w.Close(); err != nil {
		t.Fatal(err)
	}
	return &b
}

func unpack(r io.Reader, dir, name string) (skipped []string, err error) {
	_, err = Unpack(r, dir, Options{Name: name, Skip: func(e *tar.Header, _ string) { skipped = append(skipped, e.Name) }})
	return skipped, err
}

// listing returns the type, the mode, and the content or target of everything below a directory.
func listing(t *testing.T, top string) map[string]string {
	t.Helper()
	found := map[string]string{}
	err := filepath.Walk(top, func(path string, info os.FileInfo, err error) error {
		if err != nil || path == top {
			return err
		}
		text := info.Mode().String()
		switch info.Mode().Type() {
		case 0:
			content, err := os.ReadFile(path)
			if err != nil {
				return err
			}
			text += " " + string(content)
		case os.ModeSymlink:
			target, err := os.Readlink(path)
			if err != nil {
				return err
			}
			text += " " + target
		}
		found[strings.TrimPrefix(path, top+"/")] = text
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	return found
}

func TestUnpack(t *testing.T) {
	top := t.TempDir()
	setuid, secret := file("results/run", "#!"), file("results/deep/er/b", "b")
	setuid.Mode, secret.Mode = 0o4755, 0o400
	skipped, err := unpack(tarOf(t, dir("results/"), setuid, secret, link("results/deep/link", "../run"),
		special(tar.TypeLink, "results/hard", "results/run"), special(tar.TypeFifo, "results/pipe", ""), special(tar.TypeBlock, "results/disk", ""),
		file("results/\x1b[2J", "x"), file("results/"+strings.Repeat("long/", 1000)+"x", "x")), top, "today")
	if err != nil {
		t.Fatal(err)
	}
	want := map[string]string{
		"today": "drwxr-xr-x", "today/run": "-rwxr-xr-x #!", "today/deep": "drwxr-xr-x", "today/deep/er": "drwxr-xr-x",
		"today/deep/er/b": "-r-------- b", "today/deep/link": "Lrwxrwxrwx ../run",
	}
	if diff := cmp.Diff(want, listing(t, top)); diff != "" {
		t.Errorf("unpacked (-want +got):\n%s", diff)
	}
	if len(skipped) != 5 || !slices.Equal(skipped[:4], []string{"results/hard", "results/pipe", "results/disk", "results/\x1b[2J"}) {
		t.Errorf("skipped: %.80q", skipped)
	}
	if info, err := os.Stat(filepath.Join(top, "today/run")); err != nil || !info.ModTime().Equal(testTime) {
		t.Errorf("the time: %v, %v", info.ModTime(), err)
	}
}

// TestUnpackAgain unpacks into a directory with files: new regular files replace regular files and links,
// and all other files stay.
func TestUnpackAgain(t *testing.T) {
	top := t.TempDir()
	kept, elsewhere := filepath.Join(top, "results/kept"), filepath.Join(top, "elsewhere")
	for _, err := range []error{
		os.MkdirAll(filepath.Join(top, "results/sub"), 0o700), os.Chmod(filepath.Join(top, "results"), 0o700), os.Mkdir(elsewhere, 0o755),
		os.WriteFile(kept, []byte("kept"), 0o600), os.WriteFile(filepath.Join(top, "results/old"), []byte("a longer text"), 0o444),
		os.Symlink(kept, filepath.Join(top, "results/link")), os.Symlink(elsewhere, filepath.Join(top, "results/data")),
		syscall.Mkfifo(filepath.Join(top, "results/pipe"), 0o600),
	} {
		if err != nil {
			t.Fatal(err)
		}
	}
	if _, err := unpack(tarOf(t, dir("r/"), dir("r/sub/"), file("r/old", "new"), file("r/link", "new")), top, "results"); err != nil {
		t.Fatal(err)
	}
	want := map[string]string{
		"elsewhere": "drwxr-xr-x", "results": "drwx------", "results/sub": "drwx------", "results/kept": "-rw------- kept", "results/old": "-rw-r--r-- new",
		"results/link": "-rw-r--r-- new", "results/data": "Lrwxrwxrwx " + elsewhere, "results/pipe": "prw-------",
	}
	if diff := cmp.Diff(want, listing(t, top)); diff != "" {
		t.Errorf("(-want +got):\n%s", diff)
	}
	for _, taken := range []string{"sub", "pipe", "data/f"} {
		if _, err := unpack(tarOf(t, dir("r/"), file("r/"+taken, "new")), top, "results"); err == nil {
			t.Errorf("%s was replaced or followed", taken)
		}
	}
	if diff := cmp.Diff(want, listing(t, top)); diff != "" {
		t.Errorf("after a refused file (-want +got):\n%s", diff)
	}
}

// TestUnpackStaysInside checks that nothing beside the copy changes, and that no link of the copy
// leads out of it.
func TestUnpackStaysInside(t *testing.T) {
	tier.Invariant(t)
	for name, entries := range map[string][]tar.Header{
		"a parent":               {dir("x/"), file("x/../../evil", "evil")},
		"a parent of the copy":   {dir("x/"), file("x/../evil", "evil")},
		"an absolute path":       {dir("x/"), file("/evil", "evil")},
		"a link up":              {dir("x/"), link("x/up", ".."), file("x/up/victim", "evil")},
		"a link up in a link":    {dir("x/"), dir("x/a"), link("x/a/b", ".."), link("x/up", "a/b/..")},
		"a link with dots":       {dir("x/"), dir("x/a"), link("x/a/...", ".."), link("x/a/up", ".../..")},
		"an absolute link":       {dir("x/"), link("x/out", "OUTSIDE"), file("x/out/victim", "evil")},
		"a link as the copy":     {link("x", "OUTSIDE"), file("x/victim", "evil")},
		"a link over the copy":   {dir("x/"), link("x", "OUTSIDE"), file("x/victim", "evil")},
		"a link after its file":  {dir("x/"), dir("x/up"), file("x/up/f", ""), link("x/up", ".."), file("x/up/victim", "evil")},
		"a directory on a link":  {dir("x/"), link("x/out", "OUTSIDE"), dir("x/out/"), file("x/out/victim", "evil")},
		"a hard link":            {dir("x/"), special(tar.TypeLink, "x/h", "../victim"), file("x/h", "evil")},
		"a hard link to a link":  {dir("x/"), link("x/l", "../victim"), special(tar.TypeLink, "x/h", "x/l"), file("x/h", "evil")},
		"a file beside the file": {file("x", ""), file("victim", "evil")},
		"a device as the copy":   {special(tar.TypeChar, "x", "")},
		"another copy":           {dir("x/"), file("victim", "evil")},
		"other capitals":         {dir("x/"), link("x/UP", ".."), file("x/up/victim", "evil")},
	} {
		t.Run(name, func(t *testing.T) {
			top := t.TempDir()
			if err := os.WriteFile(filepath.Join(top, "victim"), []byte("good"), 0o600); err != nil {
				t.Fatal(err)
			}
			for i := range entries {
				entries[i].Linkname = strings.ReplaceAll(entries[i].Linkname, "OUTSIDE", top)
			}
			for range 2 { // the second copy finds the links of the first
				_, _ = unpack(tarOf(t, entries...), top, "x")
			}
			var relayed bytes.Buffer
			if _, err := Relay(tarOf(t, entries...), &relayed, Options{Name: "x", Skip: func(*tar.Header, string) {}}); err == nil {
				_, _ = Unpack(&relayed, top, Options{Trusted: true, Skip: func(*tar.Header, string) {}})
			}
			for path, what := range listing(t, top) {
				if path == "victim" && what != "-rw------- good" || path != "victim" && path != "x" && !strings.HasPrefix(path, "x/") {
					t.Errorf("%s is %s", path, what)
				}
				if target, err := filepath.EvalSymlinks(filepath.Join(top, path)); err == nil && path != "victim" && !strings.HasPrefix(target+"/", top+"/x/") {
					t.Errorf("%s leads to %s", path, target)
				}
			}
		})
	}
}

// TestUnpackSparse checks that a small archive can't fill the disk.
func TestUnpackSparse(t *testing.T) {
	from, to := t.TempDir(), t.TempDir()
	if err := os.WriteFile(filepath.Join(from, "big"), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	if err := os.Truncate(filepath.Join(from, "big"), 1<<40); err != nil {
		t.Fatal(err)
	}
	for _, format := range []string{"gnu", "pax"} {
		text, err := exec.Command("tar", "--create", "--sparse", "--format", format, "--directory", filepath.Dir(from), filepath.Base(from)).Output()
		if err != nil {
			t.Fatal(err)
		}
		if skipped, err := unpack(bytes.NewReader(text), to, "x"); err != nil || len(skipped) != 1 {
			t.Errorf("%s: an archive of %d bytes: skipped %q, %v", format, len(text), skipped, err)
		}
	}
}

func TestBrokenArchive(t *testing.T) {
	whole := tarOf(t, dir("x/"), file("x/f", strings.Repeat("x", 2000))).Bytes()
	top := t.TempDir()
	if _, err := unpack(bytes.NewReader(whole[:2000]), top, "x"); err == nil {
		t.Error("half an archive was accepted")
	}
	if got := listing(t, top); len(got) != 1 { // no half file
		t.Errorf("after half an archive: %v", got)
	}
	if _, err := unpack(strings.NewReader(strings.Repeat("no archive ", 100)), top, "x"); err == nil {
		t.Error("a text was accepted")
	}
	if _, err := unpack(bytes.NewReader(nil), top, "x"); err != nil {
		t.Errorf("an empty archive: %v", err)
	}
}

// TestKilledCopy checks that a program that is killed during a copy leaves no incomplete file.
func TestKilledCopy(t *testing.T) {
	whole := tarOf(t, dir("x/"), file("x/f", strings.Repeat("x", 200000))).Bytes()
	top := t.TempDir()
	r, w := io.Pipe()
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		_, _ = unpack(r, top, "x")
	}()
	if _, err := w.Write(whole[:150000]); err != nil { // returns when everything is read
		t.Fatal(err)
	}
	if got := listing(t, top); len(got) != 1 {
		t.Errorf("during the copy: %.200v", got)
	}
	w.Close()
	<-ended
}
