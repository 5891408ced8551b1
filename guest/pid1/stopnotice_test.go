package pid1

import (
	"os"
	"path/filepath"
	"testing"
)

func TestNotifyTerminals(t *testing.T) {
	dir := t.TempDir()
	terminal, notice := filepath.Join(dir, "0"), filepath.Join(dir, "notice.json")
	for text, want := range map[string]string{
		`{"stopping":{"message":"stopped by anna\u001b[2J"}}`: "\r\nberth: container is stopping: stopped by anna [2J\r\n",
		`{"warnings":[]}`: "\r\nberth: container is stopping\r\n",
	} {
		if err := os.WriteFile(notice, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(terminal, nil, 0o600); err != nil {
			t.Fatal(err)
		}
		notifyTerminals(notice, filepath.Join(dir, "[0-9]*"))
		if got, _ := os.ReadFile(terminal); string(got) != want {
			t.Errorf("for %s the terminal shows %q, want %q", text, got, want)
		}
	}
}
