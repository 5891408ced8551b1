package layerdiff

import (
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

func TestPersonalFiles(t *testing.T) {
	const text, program = "text", "#!/bin/sh"
	weights := strings.Repeat("\x00", minModelBytes)
	files := map[string]string{
		".cdsapirc":                       text,
		".claude/local/claude":            program,
		".claude/plans/a.md":              text,
		".config/new/state":               text,
		".local/state/new/history":        text,
		".new/state.db":                   "SQLite format 3" + weights,
		".nvm/alias/default":              text,
		".nvm/nvm-exec":                   program,
		".nvm/auth.json":                  text,
		".oh-my-zsh/lib/history.zsh":      text,
		".oh-my-zsh/tools/upgrade.sh":     program,
		".EasyOCR/model/english.pth":      weights,
		".cache/torch/hub/hubconf.py":     text,
		".cache/new/notes.txt":            text,
		".cache/rclone/vfs/video.mp4":     weights,
		".config/browser/Default/Cookies": text,
		".config/browser/plugin.so":       text,
		".config/nvm/nvm-exec":            program,
		".mozilla/profile/plugin.so":      text,
		".vim/colors/dark.vim":            text,
		".vim/undo/notes.txt":             text,
		".git/logs/HEAD":                  text,
		".sudo_as_admin_successful":       "",
		".local/share/jupyter/kernels/k":  text,
		"project/.hydra/config.yaml":      text,
	}
	dir := t.TempDir()
	for name, content := range files {
		stored := filepath.Join(dir, name)
		mode := fs.FileMode(0o644)
		if content == program {
			mode = 0o755
		}
		if err := os.MkdirAll(filepath.Dir(stored), 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(stored, []byte(content), mode); err != nil {
			t.Fatal(err)
		}
	}

	var got []string
	err := filepath.Walk(dir, func(stored string, info fs.FileInfo, err error) error {
		name := strings.TrimPrefix(stored, dir)
		if err != nil || !isPersonal("/workspace"+name, "/workspace", stored) {
			return err
		}
		got = append(got, name)
		return leaveOut(info)
	})
	want := []string{
		"/.cache/new", "/.cache/rclone", "/.cdsapirc", "/.claude/plans", "/.config/browser", "/.config/new",
		"/.local/state", "/.mozilla", "/.new", "/.nvm/auth.json", "/.vim/undo",
	}
	if err != nil || !slices.Equal(got, want) {
		t.Errorf("personal files: %q, %v; want %q", got, err, want)
	}
}
