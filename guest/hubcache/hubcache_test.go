package hubcache

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"berth/test/support/pypi"
	"berth/test/support/tier"
)

func check(t *testing.T, errs ...error) {
	t.Helper()
	if err := errors.Join(errs...); err != nil {
		t.Fatal(err)
	}
}

// dirWith returns a directory with files that all have the same content.
func dirWith(t *testing.T, content string, names ...string) string {
	dir := t.TempDir()
	for _, name := range names {
		path := filepath.Join(dir, name)
		check(t, os.MkdirAll(filepath.Dir(path), 0o755), os.WriteFile(path, []byte(content), 0o644))
	}
	return dir
}

func wantFiles(t *testing.T, dir string, contents map[string]string) {
	t.Helper()
	for name, want := range contents {
		if got, _ := os.ReadFile(filepath.Join(dir, name)); string(got) != want {
			t.Errorf("%s has %q, want %q", name, got, want)
		}
	}
}

func unsetVariables(t *testing.T) {
	for _, name := range []string{"XDG_CACHE_HOME", "HF_HOME", "HUGGINGFACE_HUB_CACHE", "HF_HUB_CACHE"} {
		t.Setenv(name, "")
		os.Unsetenv(name)
	}
}

func TestLaterVariablesWin(t *testing.T) {
	unsetVariables(t)
	for _, c := range [][3]string{
		{"HOME", "/anna", "/anna/.cache/huggingface/hub"}, {"XDG_CACHE_HOME", "/x", "/x/huggingface/hub"}, {"HF_HOME", "~/hf", "/anna/hf/hub"},
		{"HUGGINGFACE_HUB_CACHE", "/old", "/old"}, {"HF_HUB_CACHE", "$HOME/new", "/anna/new"},
	} {
		if t.Setenv(c[0], c[1]); Dir() != c[2] {
			t.Errorf("with %s the cache is %s, want %s", c[0], Dir(), c[2])
		}
	}
}

func TestLinksSpareFilesOfUser(t *testing.T) {
	const m = "models--b/blobs/"
	share := dirWith(t, "shared", "models--a/blobs/1", m+"1", m+"2", m+"3", m+"4", m+"5.incomplete")
	cache := dirWith(t, "own", "models--a", m+"2")
	check(t, os.Symlink("2", cache+"/"+m+"3"), os.Symlink("/gone", cache+"/"+m+"4"))
	if Link(cache, []string{share}) == nil {
		t.Error("the file in the place of a model isn't reported")
	}
	wantFiles(t, cache, map[string]string{"models--a": "own", m + "1": "shared", m + "2": "own", m + "3": "own", m + "4": "shared", m + "5.incomplete": ""})
	check(t, os.Remove(cache+"/models--a"), Link(cache, []string{share}))
}

func TestLinksDontFillDisk(t *testing.T) {
	shares, cache := []string{dirWith(t, "shared", "datasets--a/blobs/1", "models--a/blobs/1")}, t.TempDir()
	if err := (&linker{cache, 7}).linkShares(shares); !errors.Is(err, errTooMany) {
		t.Errorf("got the error %v", err)
	}
	wantFiles(t, cache, map[string]string{"datasets--a/blobs/1": "", "models--a/blobs/1": "shared"})
	check(t, (&linker{cache, 4}).linkShares(shares)) // existing links need no room
}

func TestRealLibraryDownloadsOnlyWhatShareLacks(t *testing.T) {
	tier.Full(t, "training")
	bin := pypi.Bin(t, "../../build", "huggingface_hub==2.10.0")
	unsetVariables(t)
	t.Setenv("HF_HUB_ETAG_TIMEOUT", "60") // an inherited value can be too large for the library's HTTP client
	t.Setenv("HOME", t.TempDir())
	download := func(model, revision, want string, env ...string) {
		t.Helper()
		cmd := exec.CommandContext(t.Context(), bin+"/python", "testdata/download.py", model, revision)
		cmd.Env, cmd.Stderr = append(os.Environ(), env...), t.Output()
		if got, err := cmd.Output(); err != nil || string(got) != want {
			t.Fatalf("%s at %s: got %q, %v, want %q", model, revision, got, err, want)
		}
	}
	share := t.TempDir()
	download("lab/known", "1", "config weights", "HF_HUB_CACHE="+share)
	download("lab/known", "1", "", "HF_HUB_CACHE="+share, "HF_HUB_OFFLINE=1")
	check(t, Link(Dir(), []string{share}))
	download("lab/other", "1", "config weights")
	download("lab/known", "1", "")
	download("lab/known", "2", "config")
	check(t, os.RemoveAll(share))
	download("lab/known", "1", "config weights")
}
