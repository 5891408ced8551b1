package main

import (
	"maps"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"berth/cmd/berth/cli"
	"berth/cmd/berth/local"
)

// documentedNamesFile lists every command, flag and metric that has been documented, one per line. It only grows.
const documentedNamesFile = "testdata/documented-names.txt"

// metricRow matches the name in a row of the metrics reference, which packaging.TestMetricsAreDocumented keeps equal to
// what berthd serves.
var metricRow = regexp.MustCompile("(?m)^\\| `((?:berth|DCGM)_\\w+)` \\|")

// TestReferenceOfRemovedNames checks that no documented command, flag or metric disappears without an upgrade step in
// the changelog.
func TestReferenceOfRemovedNames(t *testing.T) {
	current := map[string]bool{}
	addCommandNames(current, completeCommandTree(t))
	for _, row := range metricRow.FindAllStringSubmatch(readFile(t, "../../docs/reference/metrics.md"), -1) {
		current[row[1]] = true
	}

	listed := strings.Split(strings.TrimSpace(readFile(t, documentedNamesFile)), "\n")
	changelog := readFile(t, "../../CHANGELOG.md")
	for _, name := range listed {
		_, exists := current[name]
		if exists || strings.Contains(changelog, "`"+name+"`") {
			continue
		}

		// The step for a removed command covers its flags.
		command, _, isFlag := strings.Cut(name, " -")
		_, commandExists := current[command]
		if isFlag && !commandExists {
			continue
		}
		t.Errorf("`%s` is gone, which breaks scripts: bring it back, or give the upgrade step in CHANGELOG.md", name)
	}

	var added []string
	for _, name := range slices.Sorted(maps.Keys(current)) {
		if current[name] && !slices.Contains(listed, name) {
			added = append(added, name)
		}
	}
	if len(added) == 0 {
		return
	}
	if !*rewritesReference {
		t.Fatalf("%s lacks %q: run go test ./cmd/berth -run TestReference -rewrite", documentedNamesFile, added)
	}

	all := slices.Concat(listed, added)
	slices.Sort(all)
	if err := os.WriteFile(documentedNamesFile, []byte(strings.Join(all, "\n")+"\n"), 0o644); err != nil {
		t.Fatal(err)
	}
}

// completeCommandTree returns the root command with the global flags, such as --output, which are only added when a
// command runs.
func completeCommandTree(t *testing.T) *cobra.Command {
	t.Helper()
	null, err := os.OpenFile(os.DevNull, os.O_RDWR, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer null.Close()

	var root *cobra.Command
	newRoot := func(a *cli.App) *cobra.Command {
		root = newRootCommand(a)
		return root
	}
	code := cli.ExecuteContext(t.Context(), local.Env{}, newRoot, []string{"--help"}, null, null, null)
	if code != 0 {
		t.Fatalf("berth --help exited with code %d", code)
	}
	return root
}

// addCommandNames adds c, its subcommands and their flags to names, as in "berth run --gpus". The value says whether
// the help shows the name. A hidden name still works in scripts, so it doesn't count as removed.
func addCommandNames(names map[string]bool, c *cobra.Command) {
	path := c.CommandPath()
	names[path] = !c.Hidden

	c.LocalFlags().VisitAll(func(f *pflag.Flag) {
		shown := !c.Hidden && !f.Hidden
		names[path+" --"+f.Name] = shown
		if f.Shorthand != "" {
			names[path+" -"+f.Shorthand] = shown
		}
	})

	for _, sub := range c.Commands() {
		addCommandNames(names, sub)
	}
}
