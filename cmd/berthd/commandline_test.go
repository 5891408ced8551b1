package main

import (
	"io"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"
)

// tryCommandLine reports whether a command line is accepted. No command really runs.
func tryCommandLine(t *testing.T, line ...string) error {
	t.Helper()
	root := command(io.Discard, io.Discard)
	for _, c := range commandsBelow(root) {
		c.RunE = func(*cobra.Command, []string) error { return nil }
	}
	return execute(t.Context(), root, line)
}

func commandsBelow(c *cobra.Command) (all []*cobra.Command) {
	for _, sub := range c.Commands() {
		all = append(append(all, sub), commandsBelow(sub)...)
	}
	return all
}

// TestEveryCommandRefusesIgnoredWords types surplus words, words after "--", empty words and repeated flags into every
// command.
func TestEveryCommandRefusesIgnoredWords(t *testing.T) {
	for _, c := range commandsBelow(command(io.Discard, io.Discard)) {
		if c.Name() == healthCheckChildName {
			continue // only berthd runs it, and package cuda checks its arguments
		}

		valid := strings.Fields(c.CommandPath())[1:]
		depth := len(valid)
		usage, _, _ := strings.Cut(c.Use, " |")
		for range strings.Fields(usage)[1:] {
			valid = append(valid, "word")
		}
		if err := tryCommandLine(t, valid...); err != nil {
			t.Errorf("berthd %q: %v", valid, err)
		}

		with := func(words ...string) []string { return slices.Concat(valid, words) }
		refused := [][]string{with("--", "surplus")}
		if !strings.Contains(c.Use, "...") {
			refused = append(refused, with("surplus"))
		}
		if len(valid) > depth {
			withEmpty := with()
			withEmpty[depth] = ""
			refused = append(refused, withEmpty)
		}
		for _, name := range []string{"snapshot", "key-file", "token-file"} {
			if c.Flag(name) != nil {
				refused = append(refused, with("--"+name, ""), with("--"+name, "a", "--"+name, "b"))
			}
		}
		if c.Flag("config") != nil {
			refused = append(refused, with("--config", ""))
		}
		if c.Name() == "run" {
			refused = append(refused, with("--gpu-exclude", "a", "--gpu-exclude", "b"))
		}

		for _, line := range refused {
			if tryCommandLine(t, line...) == nil {
				t.Errorf("berthd %q is accepted", line)
			}
		}
	}
}

func TestSettingsCanBeEmptyOrOverridden(t *testing.T) {
	for _, line := range [][]string{
		{"config", "set", "http_listen", ""},
		{"config", "set", "node.cpu_milli", "--", "-1"},
		{"run", "--http-listen", ""},
		{"run", "--gpu-exclude", "a,b"},
		{"run", "--config", "a", "--config", "b"},
		{"run", "--log-level", "info", "--log-level", "debug"},
	} {
		if err := tryCommandLine(t, line...); err != nil {
			t.Errorf("berthd %q: %v", line, err)
		}
	}
}
