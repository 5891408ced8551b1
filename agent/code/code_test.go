package code

import (
	"archive/tar"
	"bytes"
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"maps"
	"math/rand/v2"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"berth/internal/chunked"
	"berth/runtime"
	"berth/test/support/tier"
)

// files maps paths to "/" for a directory, "->TARGET" for a symlink, "=TARGET" for a hard link, or a file's content.
type files map[string]string

func (f files) pack() []byte {
	var pairs []string
	for _, name := range slices.Sorted(maps.Keys(f)) {
		pairs = append(pairs, name, f[name])
	}
	return pack(pairs...)
}

// pack puts every entry in a chunk of its own.
func pack(pairs ...string) []byte {
	var out bytes.Buffer
	chunks := chunked.NewWriter(&out, chunked.Series{}, nil)
	w := tar.NewWriter(chunks)
	for pair := range slices.Chunk(pairs, 2) {
		h, content := &tar.Header{Name: pair[0], Mode: 0o4777}, ""
		switch text := pair[1]; {
		case text == "/":
			h.Typeflag = tar.TypeDir
		case strings.HasPrefix(text, "->"):
			h.Typeflag, h.Linkname = tar.TypeSymlink, text[2:]
		case strings.HasPrefix(text, "="):
			h.Typeflag, h.Linkname = tar.TypeLink, text[1:]
		default:
			h.Size, content = int64(len(text)), text
		}
		_ = w.WriteHeader(h)
		_, _ = w.Write([]byte(content))
		_, _ = w.Flush(), chunks.StartRecord("", 1<<20)
	}
	_, _ = w.Close(), chunks.Close()
	return out.Bytes()
}

type node struct {
	*Store
	t        *testing.T
	disks    string
	locked   map[string]bool
	uploader string
}

func onNode(t *testing.T, test func(t *testing.T, n *node)) {
	synctest.Test(t, func(t *testing.T) {
		n := &node{t: t, disks: t.TempDir(), locked: map[string]bool{}, uploader: "anna"}
		n.restart(t.TempDir())
		test(t, n)
	})
}

func (n *node) restart(dir string) {
	var err error
	if n.Store, err = New(Config{Dir: dir, IsLocked: func(id string) bool { return n.locked[id] }, Log: slog.Default()}); err != nil {
		n.t.Fatal(err)
	}
}

func (n *node) disk(id string) Disk {
	time.Sleep(time.Second)
	n.mu.Lock() // Run reads n.locked with this lock held
	n.locked[id] = true
	n.mu.Unlock()
	_ = os.Mkdir(filepath.Join(n.disks, id), 0o700)
	return Disk{id, filepath.Join(n.disks, id)}
}

func (n *node) tryAdd(task string, archive []byte) (string, error) {
	job, _, _ := strings.Cut(task, "_")
	source, err := os.Create(filepath.Join(n.t.TempDir(), "archive"))
	if err != nil {
		return "", err
	}
	defer source.Close()
	if _, err := source.WriteAt(archive, 0); err != nil {
		return "", err
	}

	return n.Add(n.t.Context(), n.disk(task), Upload{
		ID:       fmt.Sprintf("%s-%x", n.uploader, sha256.Sum256(archive)),
		Archive:  source,
		Job:      job,
		MaxBytes: 1 << 20,
		Owner:    runtime.User{UID: uint32(os.Getuid()), GID: uint32(os.Getgid())},
	})
}

func (n *node) add(task string, f files) string {
	n.t.Helper()
	dir, err := n.tryAdd(task, f.pack())
	if err != nil {
		n.t.Fatal(err)
	}
	n.check(dir, f)
	return dir
}

// check compares a tree with files, and returns the modification time that they must all have.
func (n *node) check(dir string, want files) (modTime time.Time) {
	n.t.Helper()
	got := files{}
	err := fs.WalkDir(os.DirFS(dir), ".", func(name string, e fs.DirEntry, err error) error {
		if err != nil || name == "." {
			return err
		}
		info, _ := e.Info()
		if !modTime.IsZero() && !info.ModTime().Equal(modTime) {
			return fmt.Errorf("%s has another time", name)
		}
		switch modTime = info.ModTime(); info.Mode() {
		case fs.ModeDir | 0o755:
			got[name] = "/"
		case 0o755:
			content, _ := os.ReadFile(filepath.Join(dir, name))
			got[name] = string(content)
		default:
			target, _ := os.Readlink(filepath.Join(dir, name))
			got[name] = "->" + target
		}
		return nil
	})
	if err != nil || !maps.Equal(got, want) {
		n.t.Fatalf("got %v (%v), want %v", got, err, want)
	}
	return modTime
}

var original, edited = files{"p": "/", "p/a": "1", "p/b": "1"}, files{"p": "/", "p/a": "2", "p/b": "1"}

func TestArraySharesOneTree(t *testing.T) {
	onNode(t, func(t *testing.T, n *node) {
		first := n.add("sweep_0", original)
		if n.add("sweep_1", original) != first || n.add("single", original) != first {
			t.Error("not shared")
		}
		n.add("edit", edited)
		n.check(first, original)
		if n.add("sweep_2", original) != first {
			t.Error("not shared after another upload")
		}
		clear(n.locked)
		if n.uploader = "bob"; n.add("bob", original) == first {
			t.Error("shared with another user")
		}
	})
}

func TestEditUnpacksOnlyChanges(t *testing.T) {
	onNode(t, func(t *testing.T, n *node) {
		kept := filepath.Join(t.TempDir(), "b") // prevents the inode's reuse
		_ = os.Link(n.add("one", original)+"/p/b", kept)
		clear(n.locked)
		after, _ := os.Stat(n.add("two", edited) + "/p/b")
		if before, _ := os.Stat(kept); !os.SameFile(before, after) {
			t.Error("an unchanged file was unpacked again")
		}
	})
}

func TestRevertedEditIsNewer(t *testing.T) {
	for _, areRunning := range []bool{false, true} {
		onNode(t, func(t *testing.T, n *node) {
			n.add("one", original)
			editTime := n.check(n.add("two", edited), edited)
			n.locked["one"], n.locked["two"] = areRunning, areRunning
			if !n.check(n.add("three", original), original).After(editTime) {
				t.Errorf("running %v: make would reuse the edit's build", areRunning)
			}
		})
	}
}

// Paths change between files, directories and links that lead outside.
func TestRandomUpdates(t *testing.T) {
	tier.Invariant(t)
	onNode(t, func(t *testing.T, n *node) {
		random, victim := rand.New(rand.NewPCG(1, 1)), files{"a": "x", "b": "x"}
		outside := n.add("victim", victim)
		kinds := []string{"/", "/", "/", "1", "2", "->" + outside, "missing"}
		for i := range 40 {
			f := files{"p": "/"}
			for _, name := range []string{"p/a", "p/a/a", "p/a/a/a", "p/a/b", "p/b", "p/b/a"} {
				if kind := kinds[random.IntN(len(kinds))]; f[path.Dir(name)] == "/" && kind != "missing" {
					f[name] = kind
				}
			}
			n.add(fmt.Sprint(i), f)
			delete(n.locked, fmt.Sprint(i))
			n.check(outside, victim)
		}
	})
}

func TestHostileArchives(t *testing.T) {
	tier.Invariant(t)
	outside := t.TempDir()
	damaged := original.pack()
	damaged[len(damaged)-6]++
	parts := chunked.Split(bytes.NewReader(damaged), int64(len(damaged)))
	for name, archive := range map[string][]byte{
		"absolute":           pack(outside+"/a", "1"),
		"parent":             pack("..", "/", "../a", "1"),
		"through a link":     pack("p", "->"+outside, "p/new", "1"),
		"kept below a link":  pack("p", "->"+outside, "p/a", "1"),
		"replaced directory": pack("p", "->"+outside, "p", "/", "p/new", "1"),
		"duplicate":          pack("p", "/", "p/a", "2", "p/a", "1"),
		"hard link":          pack("a", "=/etc/passwd"),
		"bomb":               pack("a", strings.Repeat("0", 1<<20)),
		"damaged":            damaged,
		"truncated":          damaged[:parts[0].Size()],
		"empty":              nil,
	} {
		onNode(t, func(t *testing.T, n *node) {
			n.add("one", original)
			clear(n.locked)
			if _, err := n.tryAdd("two", archive); !errors.Is(err, ErrUnshareable) {
				t.Errorf("%s: %v", name, err)
			}
			n.check(outside, nil)
			n.check(n.disk("two").Dir, nil)
			n.add("three", original)
		})
	}
}

func TestVolumeIsSelfContained(t *testing.T) {
	onNode(t, func(t *testing.T, n *node) {
		before := n.check(n.add("one", original), original)
		n.restart(t.TempDir())
		n.maxBytes = 0
		dir, err := n.Open(t.Context(), n.disk("one"), nil)
		if err != nil || !n.check(dir, original).Equal(before) {
			t.Errorf("on another node, the files have another time (%v)", err)
		}
	})
}

func TestCleanup(t *testing.T) {
	onNode(t, func(t *testing.T, n *node) {
		running := n.add("one", original)
		n.maxBytes = minItemBytes
		if _, err := n.tryAdd("two", edited.pack()); !errors.Is(err, ErrNoRoom) {
			t.Errorf("over the limit: %v", err)
		}
		n.restart(n.cfg.Dir)
		if n.add("one_1", original) == running {
			t.Error("reused a tree that a power cut may have damaged")
		}
		go n.Run(t.Context())
		time.Sleep(2*maxIdleTime + time.Second)
		n.check(running, original)
		n.mu.Lock()
		clear(n.locked)
		n.mu.Unlock()
		time.Sleep(2 * maxIdleTime)
		n.check(n.cfg.Dir, nil)
	})
}

func TestEditBesideRunningJobUnpacksOnlyChanges(t *testing.T) {
	onNode(t, func(t *testing.T, n *node) {
		go n.Run(t.Context())
		countTrees := func() int {
			time.Sleep(2 * spareDelay)
			synctest.Wait()
			trees, _ := os.ReadDir(n.cfg.Dir)
			return len(trees)
		}

		running := n.add("sweep_0", original)
		started := n.check(running, original)
		if got := countTrees(); got != 2 {
			t.Fatalf("a running job has %d trees, want its own and a spare", got)
		}

		if n.add("sweep_1", original) != running || countTrees() != 2 {
			t.Error("another task didn't share the tree and its spare")
		}

		// The links prevent the reuse of the inodes.
		var unchanged []fs.FileInfo
		paths, _ := filepath.Glob(n.cfg.Dir + "/*/content/p/b")
		for _, path := range paths {
			_ = os.Link(path, filepath.Join(t.TempDir(), "b"))
			info, _ := os.Stat(path)
			unchanged = append(unchanged, info)
		}

		next := n.add("edit", edited)
		info, _ := os.Stat(next + "/p/b")
		if !slices.ContainsFunc(unchanged, func(old fs.FileInfo) bool { return os.SameFile(old, info) }) {
			t.Error("an unchanged file was unpacked again")
		}
		if !n.check(next, edited).After(started) || !n.check(running, original).Equal(started) {
			t.Error("the edit isn't newer, or touched the running job's files")
		}
	})
}

func TestSpareStaysWithinTheLimit(t *testing.T) {
	onNode(t, func(t *testing.T, n *node) {
		n.maxBytes = minItemBytes
		n.add("one", original)
		go n.Run(t.Context())
		time.Sleep(2 * spareDelay)
		if got := n.size(); got > n.maxBytes {
			t.Errorf("the store holds %d bytes, which is over its limit", got)
		}
	})
}
