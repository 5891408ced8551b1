package folder

import "testing"

func TestProtectedPart(t *testing.T) {
	for _, name := range []string{
		".git", ".GIT", ".git.", ".git . ", ".git::$INDEX_ALLOCATION", "GIT~1", ".g\u200cit", ".g\u0131t", `x\.git\config`,
		".v\u017fcode", "BERTH~1.YAM", "BERTHI~2", "Berth.Yaml", ".berth-results", ".berth-results-1a2b",
	} {
		if got := ProtectedPart("a/"+name+"/b", false); got != "a/"+name {
			t.Errorf("%q: got %q", name, got)
		}
	}

	for _, file := range []string{"git", ".github/x", "my.git", ".gitkeep", "berth.yaml.bak", "git~1.txt", "head/weights", "head.pt", "."} {
		if got := ProtectedPart(file, false); got != "" {
			t.Errorf("%q is protected: %q", file, got)
		}
	}

	if ProtectedPart("a/HEAD", false) == "" || ProtectedPart("a/head", true) != "" {
		t.Error("HEAD must be protected as a file, but not as a directory")
	}
}
