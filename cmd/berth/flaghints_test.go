package main

import (
	"regexp"
	"slices"
	"strings"
	"testing"

	"berth/cmd/berth/cli"
)

var (
	hintedFlag    = regexp.MustCompile(`--([a-z][a-z-]*)`)
	hintedCommand = regexp.MustCompile(`berth ([a-z]+) --[a-z-]+`)
)

// TestFlagHints checks that every hint is reachable from berth run, and recommends only flags that exist.
func TestFlagHints(t *testing.T) {
	root := newRootCommand(&cli.App{})
	run, _ := cli.FindCommand(root, []string{"run"})
	for _, h := range slices.Concat(cli.ContainerFlags, cli.LaunchFlags) {
		c := run
		if named := hintedCommand.FindStringSubmatch(h.Hint); named != nil {
			c, _ = cli.FindCommand(root, named[1:])
		}
		for _, flag := range hintedFlag.FindAllStringSubmatch(h.Hint, -1) {
			if c.Flag(flag[1]) == nil {
				t.Errorf("the hint for %s recommends %s, which %s doesn't have", h.Names, flag[0], c.CommandPath())
			}
		}
		for name := range strings.FieldsSeq(h.Names) {
			typed := "--" + name
			if len(name) == 1 {
				typed = typed[1:]
			}
			if err := run.ParseFlags([]string{typed}); err == nil || !strings.HasPrefix(err.Error(), "unknown") || cli.SlurmHint(typed) != "" {
				t.Errorf("the hint for %s is never shown", typed)
			}
		}
		wantHint(t, h.Hint, "run", "--"+strings.Fields(h.Names)[0])
	}
}
