package outputs

import (
	"io/fs"
	"strings"
	"syscall"
	"testing"
)

// walked returns the names that walk visits below "data", and its result.
func (v testVolume) walked(limit int) (names string, complete bool) {
	v.t.Helper()
	opened, err := openVolume(v.dir)
	v.must(err)
	defer opened.close()

	var all []string
	complete = opened.walk("data", &limit, func(name string, _ fs.FileInfo) {
		all = append(all, strings.TrimPrefix(name, "data/"))
	})
	return strings.Join(all, " "), complete
}

func TestWalkIsBreadthFirstAndSkipsWhatIsNoOutput(t *testing.T) {
	v := newVolume(t)
	v.write("data/a/deep/file", "data/b", "data/.env", "data/a/.hydra/config.yaml", "data/__pycache__/x",
		"data/a/node_modules/x", "data/v/pyvenv.cfg", "data/v/bin", "data/c/conda-meta/x", "data/t/CACHEDIR.TAG")
	v.symlink("data/link", "a")
	v.must(syscall.Mkfifo(v.path("data/pipe"), 0o600))

	names, complete := v.walked(100)
	expect(t, "names", names, "a b c link pipe t v a/.hydra a/deep a/.hydra/config.yaml a/deep/file")
	expect(t, "complete", complete, true)
}

func TestWalkLimit(t *testing.T) {
	v := newVolume(t)
	v.write("data/a/file", "data/b")

	_, complete := v.walked(3)
	expect(t, "complete at the limit", complete, true)

	names, complete := v.walked(2)
	expect(t, "names", names, "a b")
	expect(t, "complete past the limit", complete, false)
}

func TestWalkOfDeepTreeIsIncomplete(t *testing.T) {
	for depth, want := range map[int]bool{maxDepth: true, maxDepth + 1: false} {
		v := newVolume(t)
		v.write("data" + strings.Repeat("/d", depth))
		_, complete := v.walked(1000)
		expect(t, "complete", complete, want)
	}
}

func TestWalkOfMissingDirectoryOrPipe(t *testing.T) {
	v := newVolume(t)
	_, complete := v.walked(10)
	expect(t, "complete without the directory", complete, true)

	v.must(syscall.Mkfifo(v.path("data"), 0o600))
	_, complete = v.walked(10)
	expect(t, "complete for a pipe", complete, false)
}

func TestWalkPaysForTheCachesThatItSkips(t *testing.T) {
	v := newVolume(t)
	v.write("data/a/CACHEDIR.TAG", "data/a/x", "data/b/file")

	_, complete := v.walked(4)
	expect(t, "complete", complete, false)
}
