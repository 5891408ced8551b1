package archive

import (
	"archive/tar"
	"io"
	"io/fs"
	"os"
	"slices"
	"strings"
	"testing"

	"berth/internal/platform"
	"berth/test/support/tier"
)

func useRulesOfWindows(t *testing.T) {
	platform.IsWindows = true
	t.Cleanup(func() { platform.IsWindows = false })
}

// TestOtherSpellings unpacks to a file system that ignores case and the form of accents, and has short names.
func TestOtherSpellings(t *testing.T) {
	tier.Invariant(t)
	top := t.TempDir()
	if _, err := unpack(tarOf(t, file(".git/config", "mine"), file("old", "mine"), file("again", "mine")), top, ""); err != nil {
		t.Fatal(err)
	}
	root, err := os.OpenRoot(top)
	if err != nil {
		t.Fatal(err)
	}
	defer root.Close()
	entries := tarOf(t, file("a", ""), file("A", ""), file("OLD", ""), file("again", ""), file("\u00e9", ""), file("e\u0301", ""), file("GIT~1/config", ""),
		file("d/x", ""), file("e/X", ""), file("d/X", ""), file("D/y", ""), link("l", "d"), file("L/x", ""), link("A", "d"), file("a", ""))
	var skipped []string
	u := &unpacker{root: root, entries: tar.NewReader(entries), names: newNameChecker(root)}
	defer u.closeDir()
	u.Skip = func(e *tar.Header, _ string) { skipped = append(skipped, e.Name) }
	u.names.lstat = func(name string) (fs.FileInfo, error) {
		return root.Lstat(strings.NewReplacer("e\u0301", "\u00e9", "git~1", ".git").Replace(strings.ToLower(name)))
	}
	want := []string{"A", "OLD", "e\u0301", "GIT~1/config", "d/X", "D/y", "L/x", "A"}
	if err := u.forEachEntry(u.add); err != nil || !slices.Equal(skipped, want) {
		t.Errorf("skipped %q (%v), want %q", skipped, err, want)
	}
}

func TestNamesOnWindows(t *testing.T) {
	tier.Invariant(t)
	useRulesOfWindows(t)
	want := []string{"link", `..\up`, "C:x", "a:stream", ".git./config", "a ", "what?", "NUL", "aux.py", "con .tar.gz", "com1/x", "LPT²", "CONOUT$"}
	entries := []tar.Header{link("link", "console"), file("console", ""), file("com10", ""), file("a b.aux", ""), file(".env", "")}
	for _, name := range want[1:] {
		entries = append(entries, file(name, ""))
	}
	top := t.TempDir()
	if skipped, err := unpack(tarOf(t, entries...), top, ""); err != nil || !slices.Equal(skipped, want) || len(listing(t, top)) != 4 {
		t.Errorf("skipped %q (%v), want %q; unpacked %v", skipped, err, want, listing(t, top))
	}
	if done, err := Relay(tarOf(t, dir("x"), file("x/aux.py", "")), io.Discard, Options{Name: "x"}); err != nil || done.Files != 1 {
		t.Errorf("between two containers: %+v, %v", done, err)
	}
}
