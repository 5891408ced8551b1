package folder

import (
	"slices"
	"testing"

	"berth/test/support/tier"
)

// TestIgnoredInOtherSpelling checks that an upload leaves out what git ignores on macOS and Windows.
func TestIgnoredInOtherSpelling(t *testing.T) {
	dir := makeFolders(t)
	writeFiles(t, newHome(t), map[string]string{".gitconfig": "[core]\nexcludesFile = ~/rules\n", "rules": ".DS_Store\n"})
	writeFiles(t, dir, map[string]string{
		".berthignore": ".*ignore\r\n.BERTH*\r\ncl\u00e9\r\n", "Sub/.gitignore": "/Keys\n*.pem\n",
		"cle\u0301": "", "Sub/keys/a": "", "Sub/A.PEM": "", ".ds_store": "", "Sub/.GIT/config": "", "Train.py": "",
	})
	if got, want := uploaded(dir), []string{".ds_store", "Sub/A.PEM", "Sub/keys/a", "Train.py", "cle\u0301"}; !slices.Equal(got, want) {
		t.Errorf("where case matters: %q, want %q", got, want)
	}
	shell(t, dir, "ln .berthignore .BERTHIGNORE") // one file under both names, as where case is ignored
	if got := uploaded(dir); !slices.Equal(got, []string{"Train.py"}) {
		t.Errorf("where case is ignored: %q", got)
	}
}

func TestLinkIntoGitInOtherSpelling(t *testing.T) {
	tier.Invariant(t)
	dir := makeFolders(t)
	writeFiles(t, dir, map[string]string{".GIT/config": "token", ".g\u200cit/config": "token"})
	shell(t, dir, "ln -s .GIT/config a; ln -s .g\u200cit/config b")
	if s := selectAll(dir, dir); len(s.Sources) != 1 || len(s.Dead) != 2 {
		t.Errorf("the upload has %v, and the dead links %v", s.Entries, s.Dead)
	}
}

func TestIgnoreFileInUTF16(t *testing.T) {
	dir := makeFolders(t)
	writeFiles(t, dir, map[string]string{"sub/.berthignore": "data\n.\x00e\x00n\x00v\x00"})
	if selectAll(dir).Err == nil {
		t.Error("the rule for .env was lost without an error")
	}
}
