package logwriter

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"berth/runtime/crilog"
)

func TestParseTarget(t *testing.T) {
	for target, valid := range map[string]bool{"1:f": true, "0:f": false, "-1:f": false, "1:": false, "f": false} {
		if _, _, err := parseTarget(target); (err == nil) != valid {
			t.Errorf("%q: %v", target, err)
		}
	}
}

// TestLogAtItsLimit checks that the first byte beyond the limit rotates the log.
func TestLogAtItsLimit(t *testing.T) {
	path := filepath.Join(t.TempDir(), "run.log")
	file := &CappedFile{Path: path, Limit: 2 * recordSize("ab")}
	defer file.Close()
	for _, step := range []struct {
		text    string
		size    int64
		rotated bool
	}{{"ab", recordSize("ab"), false}, {"cd", 2 * recordSize("ab"), false}, {"e", recordSize("e"), true}} {
		file.record(crilog.Stdout, []byte(step.text))
		info, err := os.Stat(path)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := os.Stat(path + ".1"); info.Size() != step.size || (err == nil) != step.rotated {
			t.Errorf("after %q: %d bytes, want %d; rotated: %v", step.text, info.Size(), step.size, err)
		}
	}
}

func recordSize(text string) int64 { return int64(crilog.HeaderSize + len(text) + 1) }

func TestNoteIsOnItsOwnLine(t *testing.T) {
	long := strings.Repeat("a\n", logChunkSize)
	for output, want := range map[string]string{"": "", "done\n": "done\n", "50%": "50%\n", long + "50%": long + "50%\n"} {
		log := &CappedFile{Path: filepath.Join(t.TempDir(), "run.log"), Limit: outputBurst}
		log.record(crilog.Stdout, []byte(output))
		log.Close()
		Note(log.Path, "hello")
		if got, err := crilog.ReadFile(log.Path); string(got) != want+"berth: hello\n" {
			t.Errorf("after %.20q: %q, %v", output, got[max(0, len(got)-40):], err)
		}
	}
}
