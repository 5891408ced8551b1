package resultfiles

import (
	"bytes"
	"context"
	"errors"
	"io"
	"os"
	"os/exec"
	"path"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"berth/runtime"
	"berth/runtime/archive"
	"berth/runtime/listdir"
	"berth/test/support/tier"
)

var testLimits = Limits{Entries: 64, Bytes: 1 << 20}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// inResults runs a script in a volume's results.
func inResults(t *testing.T, volume, script string) string {
	t.Helper()
	cmd := exec.Command("sh", "-ec", "umask 022; mkdir -p results data root/upper; cd results; "+script)
	cmd.Dir = volume
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	return volume
}

func scan(t *testing.T, volume string) (*Tree, []byte) {
	t.Helper()
	tree, err := Scan(t.Context(), volume, "/workspace", testLimits)
	must(t, err)
	pack, err := tree.Pack(t.Context())
	must(t, err)
	return tree, pack
}

func TestSameAsHelper(t *testing.T) {
	tier.Invariant(t)
	volume := inResults(t, t.TempDir(), `mkdir -p a/b a-b empty out; echo 1 >a/b/f; echo 22 >a.txt; : >zero; echo 3 >"$(printf 'x\377')"
		echo 4 >`+strings.Repeat("n", 200)+`; chmod 4750 a.txt; ln a.txt hard; mkfifo pipe; truncate -s 70K sparse
		ln -s a/b dir; ln -s ../a.txt a/up; ln -s dir/../b/f around; ln -s none broken; ln -s loop loop; ln -s a.txt/ slash; ln -s ../a a/self
		ln -s /etc/passwd out/host; ln -s ../../../../../../../etc out/etc; ln -s /.berth/results/out/x out/absolute`)
	mounted, pack := scan(t, volume)
	packed, err := Load(bytes.NewReader(pack))
	must(t, err)
	for _, tree := range []*Tree{mounted, packed} {
		for _, below := range []string{"", "a", "a/b/f", "dir", "dir/f", "a/up", "around", "empty", "pipe", "zero", "out"} {
			name, onHost := path.Join(runtime.ResultsPath, below), path.Join(volume, "results", below)
			var got, want bytes.Buffer
			_, err := archive.Pack(&want, func(err error) { t.Error(err) }, archive.Source{Path: onHost, Name: path.Base(name), ContainerPath: name})
			must(t, errors.Join(err, tree.WriteArchive(t.Context(), &got, name)))
			if !bytes.Equal(got.Bytes(), want.Bytes()) {
				t.Errorf("archive of %s: %s", name, cmp.Diff(want.Bytes(), got.Bytes()))
			}
			list, err := tree.List(name)
			if below == "out" && errors.Is(err, ErrNeedsContainer) {
				continue
			}
			wantList, wantErr := listdir.Read(onHost)
			must(t, errors.Join(err, wantErr))
			if wantList.Path = name; !cmp.Equal(wantList, list) {
				t.Errorf("listing of %s: %s", name, cmp.Diff(wantList, list))
			}
		}
		for _, below := range []string{"out/host", "out/etc/passwd", "loop", "a.txt/x", "../data"} {
			if err := tree.WriteArchive(t.Context(), nil, runtime.ResultsPath+"/"+below); !errors.Is(err, ErrNeedsContainer) {
				t.Errorf("%s: %v", below, err)
			}
		}
		if _, err := tree.List(runtime.ResultsPath + "/no/file"); err == nil || errors.Is(err, ErrNeedsContainer) {
			t.Errorf("a missing file: %v", err)
		}
	}
}

func TestLinksThroughOtherDirectories(t *testing.T) {
	tree, _ := scan(t, inResults(t, t.TempDir(), `touch 9.pt; ln -s /.berth/results ../data/outputs; ln -s workspace ../root/upper/app; mkfifo ../data/pipe
		ln -s /workspace/outputs/9.pt data; ln -s /app/outputs/9.pt root; ln -s /workspace/outputs top; ln -s /workspace/pipe/x pipe`))
	for link, want := range map[string]string{"data": "9.pt", "root": "9.pt", "top": ".", "pipe": "/workspace/pipe/x"} {
		if got := tree.entries[tree.byPath[runtime.ResultsPath+"/"+link]].portableTarget(runtime.ResultsPath); got != want {
			t.Errorf("%s leads to %s, want %s", link, got, want)
		}
	}
}

func TestLimits(t *testing.T) {
	tier.Invariant(t)
	for name, script := range map[string]string{
		"entries":    "mkdir a; touch $(seq 32); cd a; touch $(seq 32)",
		"sparse":     "truncate -s 1T a",
		"hard links": "truncate -s 600K a; ln a b",
		"depth":      "mkdir -p " + strings.Repeat("a/", maxDepth),
		"text":       "for i in 1 2 3 4; do ln -s " + strings.Repeat("a", 4000) + " $i; done",
		"lookups":    "ln -s " + strings.Repeat("./", 100) + "a a",
		"unreadable": "touch a; chmod 0 a; [ $(id -u) != 0 ] || chown 1000 .",
		"link":       "cd ..; rmdir results; ln -s data results",
	} {
		if _, err := Scan(t.Context(), inResults(t, t.TempDir(), script), "", testLimits); !errors.Is(err, ErrNeedsContainer) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestReplacedAfterScan(t *testing.T) {
	tier.Invariant(t)
	for _, script := range []string{"rm -r a; ln -s ../data a", "ln -sf ../../data/f a/f", "rm a/f; mkfifo a/f", "rm -r a; mkfifo a", ": >a/f"} {
		volume := inResults(t, t.TempDir(), "mkdir a; echo public >a/f; echo secret >../data/f")
		tree, _ := scan(t, volume)
		inResults(t, volume, script)
		if err := tree.WriteArchive(t.Context(), io.Discard, runtime.ResultsPath); err == nil || strings.Contains(err.Error(), volume) {
			t.Errorf("%s: %v", script, err)
		}
	}
}

func TestDamagedPack(t *testing.T) {
	_, pack := scan(t, inResults(t, t.TempDir(), "echo 1 >a"))
	for i := range pack {
		flipped := bytes.Clone(pack)
		flipped[i] ^= 1
		for _, damaged := range [][]byte{flipped, pack[:i], make([]byte, i)} {
			if _, err := Load(bytes.NewReader(damaged)); err == nil {
				t.Fatalf("damage at byte %d went unnoticed", i)
			}
		}
	}
}

func TestCanceledRead(t *testing.T) {
	volume := inResults(t, t.TempDir(), ": >a")
	must(t, os.Truncate(volume+"/results/a", 1<<40))
	tree, err := Scan(t.Context(), volume, "", Limits{Entries: 1})
	must(t, err)
	ctx, cancel := context.WithCancel(t.Context())
	if err := tree.WriteArchive(ctx, canceler(cancel), runtime.ResultsPath); !errors.Is(err, context.Canceled) {
		t.Error(err)
	}
}

type canceler func()

func (cancel canceler) Write(p []byte) (int, error) {
	cancel()
	return len(p), nil
}
