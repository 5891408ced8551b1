package archive

import (
	"archive/tar"
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strings"
	"testing"

	"berth/test/support/tier"
)

func runShell(t *testing.T, dir, script string) string {
	t.Helper()
	cmd := exec.Command("sh", "-ec", script)
	cmd.Dir = dir
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("%s: %v: %s", script, err, out)
	}
	return strings.Join(strings.Fields(string(out)), " ")
}

func packCode(t *testing.T, dir string, sync *Sync) *bytes.Buffer {
	t.Helper()
	var packed bytes.Buffer
	if _, err := PackCode(&packed, func(err error) { t.Error(err) }, sync, Source{Path: dir, Name: "p"}); err != nil {
		t.Fatal(err)
	}
	return &packed
}

func TestSync(t *testing.T) {
	tier.Invariant(t)
	here, there := t.TempDir(), t.TempDir()
	root, err := os.OpenRoot(there)
	if err != nil {
		t.Fatal(err)
	}
	defer root.Close()
	const sneak = "sneak() { touch -r $1 ../t; echo $2 >$1; touch -r ../t $1; }; " // keeps the size and the time
	for _, step := range []struct {
		here, there string
		policy      Policy
		outcome     string // updated, deleted, kept, conflicts
		show, want  string
	}{
		{"mkdir d e; for f in a b c x d/f e/f; do echo 0 >$f; done; ln -s a l", "", Initial, "{[a b c d/f e/f l x] [] [] []}", "find a -mtime -1", "a"},
		{"sneak a 1; chmod +x x; ln -sf c l", "sneak p/b 9", KeepChanges, "{[a l x] [] [] []}", "test -x x; test a -nt c; cat a b l", "1 9 0"},
		{"echo 2 >b; echo 2 >n; rm c", "echo 9 >p/n; echo 9 >p/c", KeepChanges, "{[] [] [] [b c n]}", "cat b c n", "9 9 9"},
		{"echo 9 >n", "", KeepChanges, "{[n] [] [] [b c]}", "", ""},
		{"rm n", "echo 9 >p/a", Force, "{[b] [c] [n] []}", "test ! -e c; cat a b n", "9 2 9"},
		{"mv d g", "echo 9 >p/d/own", KeepChanges, "{[g/f] [d/f] [] []}", "ls -A d g", "d: own g: f"},
		{"rm -r g x; echo 3 >g; mkdir x; echo 3 >x/f", "", KeepChanges, "{[g x/f] [g/f] [] []}", "cat g x/f", "3 3"},
		{"echo 4 >b; echo 4 >e/f; echo 4 >d", "rm p/b; mv p/e moved; ln -s ../moved p/e", KeepChanges, "{[] [] [] [b d e/f]}", "cat e/f", "0"},
		{"rm e/f", "", Force, "{[b] [] [] [d e/f]}", "cat e/f d/own; ls -A", "0 9 a b d e g l n x"},
	} {
		runShell(t, here, sneak+step.here)
		runShell(t, there, sneak+step.there)
		before := LoadManifest(root, BasePath("p"))
		files, hashErr := HashEntries(packCode(t, here, nil))
		sync := Diff(before, files, step.policy)
		sent, err := Unpack(packCode(t, here, sync), there, Options{Trusted: true})
		if err != nil || hashErr != nil || sent.Files > len(sync.Changed) {
			t.Fatalf("%s: sent %d files: %v, %v", step.here, sent.Files, err, hashErr)
		}
		outcome := fmt.Sprint(sync.Outcome(before, LoadManifest(root, BasePath("p"))))
		if got := runShell(t, there+"/p", step.show); outcome != step.outcome || got != step.want {
			t.Fatalf("%s: got %s and %q, want %s and %q", step.here, outcome, got, step.outcome, step.want)
		}
	}
	hostile := &Sync{Policy: Force, Changed: Manifest{}, Deleted: []string{"p/a"}}
	if _, err := unpack(packCode(t, here, hostile), there, ""); err != nil {
		t.Fatal(err)
	}
	runShell(t, there, "test -e p/a") // a download can't delete files
}

func TestInterruptedSyncChangesNothing(t *testing.T) {
	here, there := t.TempDir(), t.TempDir()
	runShell(t, here, "mkdir d; echo 0 | tee a d/f >z")
	before, err := HashEntries(packCode(t, here, nil))
	if err != nil {
		t.Fatal(err)
	}
	if _, err := Unpack(packCode(t, here, &Sync{Policy: Initial}), there, Options{Trusted: true}); err != nil {
		t.Fatal(err)
	}
	const show = "find . | sort; cat p/a p/z .berth-sync/p"
	want := runShell(t, there, show)

	runShell(t, here, "mv d e; echo 1 | tee a >z")
	files, err := HashEntries(packCode(t, here, nil))
	if err != nil {
		t.Fatal(err)
	}
	whole := packCode(t, here, Diff(before, files, KeepChanges)).Bytes()

	// The first two blocks say that the archive is a sync.
	for size := 2 * tarBlock; size < len(whole); size += tarBlock {
		_, err := Unpack(bytes.NewReader(whole[:size]), there, Options{Trusted: true})
		if got := runShell(t, there, show); err == nil || got != want {
			t.Fatalf("after %d bytes: error %v, and files %s", size, err, got)
		}
	}
}

type editingWriter func()

func (edit editingWriter) Write(p []byte) (int, error) { edit(); return len(p), nil }

func TestPackCodeReportsEdits(t *testing.T) {
	from := t.TempDir()
	runShell(t, from, "head -c 100000 /dev/zero >f; touch -t 202001010000 f")
	var reported error
	edit := editingWriter(func() { runShell(t, from, "echo x 1<>f") })
	_, err := PackCode(edit, func(err error) { reported = err }, nil, Source{Path: from, Name: "p"})
	if err != nil || !errors.Is(reported, ErrChanged) {
		t.Errorf("reported %v, returned %v", reported, err)
	}
}

func TestLinksIntoResultsSurvive(t *testing.T) {
	from, to := t.TempDir(), t.TempDir()
	runShell(t, from, `mkdir -p r/sub; ln -s r out; cd r; echo 9 >9.pt; ln -s /results/9.pt sub/best; ln -s /results/sub/ last
		ln -s $PWD/../out/9.pt alias; ln -s ../r/9.pt around; ln -s /results/../secret escapes; ln -s /results2/9.pt other`)
	load := func(w io.Writer) error {
		_, err := Pack(w, func(err error) { t.Error(err) }, Source{Path: from + "/r", Name: "r", ContainerPath: "/results"})
		return err
	}
	for name, subtree := range map[string]string{"all": "r", "one": "r/last/best"} {
		var packed bytes.Buffer
		_, packErr := Subtree(&packed, load, subtree)
		if _, err := unpack(&packed, to, name); err != nil || packErr != nil {
			t.Fatal(err, packErr)
		}
	}
	if got := runShell(t, to, "cat one; cd all; cat last/best alias around; ls"); got != "9 9 9 9 9.pt alias around last sub" {
		t.Error(got)
	}
}

func TestSubtreeKeepsTheSizeOfAFileThatShrank(t *testing.T) {
	load := func(w io.Writer) error {
		out := tar.NewWriter(w)
		writePadded := func(name string, size int64) error {
			header := &tar.Header{Name: name, Mode: 0o644, Size: 4}
			headerErr := out.WriteHeader(header)
			_, dataErr := out.Write([]byte("ab\x00\x00"))
			return errors.Join(headerErr, dataErr, out.WriteHeader(sizeHeader(size)))
		}
		return errors.Join(writePadded("r/log", 2), writePadded("r/other", 1), out.Close())
	}

	var packed bytes.Buffer
	if _, err := Subtree(&packed, load, "r/log"); err != nil {
		t.Fatal(err)
	}
	to := t.TempDir()
	if _, err := unpack(&packed, to, "log"); err != nil {
		t.Fatal(err)
	}
	if got := runShell(t, to, "wc -c <log"); got != "2" {
		t.Errorf("the file has %s bytes, want 2", got)
	}
}

func TestResultListLeavesBrokenArchivesAlone(t *testing.T) {
	whole := tarOf(t, dir("r"), file("r/a", "1"), file("r/b", "2")).Bytes()
	for size := 0; size < len(whole); size += 256 {
		var got bytes.Buffer
		err := WithResultList(&got, func(w io.Writer) error { _, err := w.Write(whole[:size]); return err })
		if err != nil || !bytes.Equal(got.Bytes(), whole[:size]) {
			t.Errorf("%d bytes became %d: %v", size, got.Len(), err)
		}
	}
}

func TestSyncDoesNotSaveBaseThroughSymlink(t *testing.T) {
	here, there := t.TempDir(), t.TempDir()
	runShell(t, here, "echo 0 >a")
	runShell(t, there, "mkdir own; echo mine >own/p; ln -s own .berth-sync")

	_, err := Unpack(packCode(t, here, &Sync{Policy: Initial}), there, Options{Trusted: true})
	if err == nil {
		t.Error("Unpack succeeded, although the base's directory is a symlink")
	}
	if got := runShell(t, there, "cat own/p"); got != "mine" {
		t.Errorf("the file behind the symlink contains %q, want it unchanged", got)
	}
}
