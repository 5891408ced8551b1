package durablefile

import (
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestWrite(t *testing.T) {
	dir := t.TempDir()
	path := filepath.Join(dir, "file")
	for _, text := range []string{"a long first text", "second", ""} {
		if err := Write(path, []byte(text)); err != nil {
			t.Fatal(err)
		}
		got, err := os.ReadFile(path)
		if err != nil || string(got) != text {
			t.Errorf("read %q, %v, want %q", got, err, text)
		}
		if info, err := os.Stat(path); err != nil || info.Mode().Perm() != 0o600 {
			t.Errorf("the file: %v, %v", info, err)
		}
	}
	if err := Write(filepath.Join(dir, "missing", "file"), nil); err == nil {
		t.Error("a file in a missing folder was written")
	}
	if files, _ := os.ReadDir(dir); len(files) != 1 {
		t.Errorf("%d files are left, want 1", len(files))
	}
}

// TestWriteFrom checks that a failed write leaves the old file, and no temporary file.
func TestWriteFrom(t *testing.T) {
	dir := t.TempDir()
	file := filepath.Join(dir, "out")
	write := func(text string, err error) error {
		return WriteFrom(file, func(w io.Writer) error {
			_, _ = io.WriteString(w, text)
			return err
		})
	}
	broken := errors.New("it broke")
	if err := write("one", nil); err != nil {
		t.Fatal(err)
	}
	if err := write("half", broken); !errors.Is(err, broken) {
		t.Errorf("%v", err)
	}
	if got, err := os.ReadFile(file); string(got) != "one" || err != nil {
		t.Errorf("%q, %v", got, err)
	}
	if err := write("two", nil); err != nil {
		t.Error(err)
	}
	if got, _ := os.ReadFile(file); string(got) != "two" {
		t.Errorf("%q", got)
	}
	if left, _ := os.ReadDir(dir); len(left) != 1 {
		t.Errorf("left %v", left)
	}
	if err := WriteFrom(filepath.Join(dir, "no", "out"), nil); err == nil || !strings.Contains(err.Error(), "write ") {
		t.Errorf("%v", err)
	}
}
