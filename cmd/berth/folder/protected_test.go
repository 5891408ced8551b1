package folder

import "testing"

func TestSafePath(t *testing.T) {
	for _, name := range []string{
		".git", ".GIT", ".git.", ".git . ", ".git::$INDEX_ALLOCATION", "GIT~1", ".g\u200cit", ".g\u0131t", `x\.git\config`,
		".v\u017fcode", "BERTH~1.YAM", "BERTHI~2", "Berth.Yaml", ".berth-results", ".berth-results-1a2b",
	} {
		file := "a/" + name + "/b"
		got := SafePath(file, false)
		if got == file || SafePath(got, false) != got {
			t.Errorf("%q: got %q", name, got)
		}
	}

	for _, file := range []string{"git", ".github/x", "my.git", ".gitkeep", "berth.yaml.bak", "git~1.txt", "head/weights", "head.pt", "."} {
		if got := SafePath(file, false); got != file {
			t.Errorf("%q is protected: %q", file, got)
		}
	}

	if SafePath(".git/HEAD", false) != "_.git/_HEAD" || SafePath("a/head", true) != "a/head" {
		t.Error("HEAD must be protected as a file, but not as a directory")
	}
}
