package prompt

import (
	"context"
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestReadSecret(t *testing.T) {
	file := filepath.Join(t.TempDir(), "secret")
	if err := os.WriteFile(file, []byte("in a file\r\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	longest := strings.Repeat("x", maxSecret)
	for _, c := range []struct{ file, stdin, want, err string }{
		{file: file, stdin: "typed", want: "in a file"},
		{stdin: "typed\n", want: "typed"},
		{file: "-", stdin: " two\nlines\n\n", want: " two\nlines"},
		{stdin: longest, want: longest},
		{stdin: longest + "x", err: "too large (max 64 KiB)"},
		{file: file + "x", err: "no such file"},
	} {
		console := Console{Stdin: strings.NewReader(c.stdin), Stderr: io.Discard}
		got, err := console.ReadSecret("Secret: ", c.file)
		if got != c.want || (err == nil) != (c.err == "") || err != nil && !strings.Contains(err.Error(), c.err) {
			t.Errorf("file %q, input %.20q: got %.20q, %v", c.file, c.stdin, got, err)
		}
	}
}

// TestInterruptedSecret interrupts a command that waits for standard input.
func TestInterruptedSecret(t *testing.T) {
	stdin, writer := io.Pipe()
	defer writer.Close()
	interrupted := make(chan struct{})
	close(interrupted)
	console := Console{Stdin: stdin, Stderr: io.Discard, Interrupted: interrupted}
	if _, err := console.ReadSecret("Secret: ", ""); !errors.Is(err, context.Canceled) {
		t.Errorf("the command got %v", err)
	}
}
