package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"berth/cmd/berth/cli"
	"berth/cmd/berth/local"
)

// TestCommandHints types each unknown command that has a hint. TestPrintedCommands checks the commands in the hints.
func TestCommandHints(t *testing.T) {
	out, err := os.Create(filepath.Join(t.TempDir(), "out"))
	if err != nil {
		t.Fatal(err)
	}
	defer out.Close()
	want := func(line, hint string) {
		t.Helper()
		before := len(readFile(t, out.Name()))
		code := cli.ExecuteContext(t.Context(), local.Env{}, newRootCommand, strings.Fields(line), nil, out, out)
		if text := readFile(t, out.Name())[before:]; code != 2 || !hasHint(text, hint) {
			t.Errorf("berth %s exits with %d and prints %q; want 2 and %q", line, code, text, hint)
		}
	}
	for typed, hint := range cli.CommandHints {
		want(typed+" nb --unknown 1", hint)
	}
	for _, typed := range []string{"inspect", "job submit", "image build", "context rm"} {
		for _, line := range []string{typed, typed + " --help", "help " + typed, "-h " + typed, "-o json " + typed + " -- x"} {
			want(line, cli.CommandHints[typed])
		}
	}
	want("jobs queue", "berth ps -a")

	// A command without a hint is an error too, also with --help.
	for _, line := range []string{"frobnicate", "frobnicate --help", "help frobnicate", "volume frobnicate nb", "admin node frobnicate"} {
		want(line, `unknown command "frobnicate"`)
	}
}
