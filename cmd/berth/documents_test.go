package main

import (
	"flag"
	"fmt"
	"io/fs"
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"berth/cmd/berth/cli"
)

var rewritesReference = flag.Bool("rewrite", false, "write the generated pages of docs/reference anew")

// wantPage requires that a page of the reference has the text that is generated from the code.
func wantPage(t *testing.T, name, text string) {
	t.Helper()
	file := "../../docs/reference/" + name
	if *rewritesReference {
		if err := os.WriteFile(file, []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	if readFile(t, file) != text {
		t.Errorf("%s is outdated: run go test ./cmd/berth -run TestReference -rewrite", name)
	}
}

func TestReferenceOfCommands(t *testing.T) {
	var page strings.Builder
	page.WriteString("# CLI commands\n\nThis page lists every `berth` command, followed by its subcommands. " +
		"For flags and examples, run `berth COMMAND --help`. For unfamiliar terms, see the [glossary](glossary.md).\n\n")
	var list func(*cobra.Command)
	list = func(c *cobra.Command) {
		var actions []string
		var groups []*cobra.Command
		for _, sub := range c.Commands() {
			if isListed := !c.HasParent() || c.Name() == "admin"; sub.IsAvailableCommand() && isListed {
				groups = append(groups, sub)
			} else if sub.IsAvailableCommand() {
				actions = append(actions, "`"+sub.Name()+"`")
			}
		}
		if c.HasParent() && len(groups) == 0 {
			fmt.Fprintln(&page, strings.TrimSpace(fmt.Sprintf("- `%s`: %s. %s", c.CommandPath(), c.Short, strings.Join(actions, " "))))
		}
		for _, sub := range groups {
			list(sub)
		}
	}
	list(newRootCommand(&cli.App{}))
	wantPage(t, "commands.md", page.String())
}

func TestReferenceOfOptions(t *testing.T) {
	var page strings.Builder
	page.WriteString("# Instance and job options\n\nThese are the flags for `berth run`, which starts a job. " +
		"`berth up`, which starts an instance such as a notebook, accepts the ones that aren't specific to jobs.\n\n" +
		"You can also set the flags that describe a job or instance in [berth.yaml](../users/berth-yaml.md). " +
		"Use the flag name without the leading `--` as the key.\n\n")
	run, _ := cli.FindCommand(newRootCommand(&cli.App{}), []string{"run"})
	run.LocalFlags().VisitAll(func(f *pflag.Flag) {
		if _, help := pflag.UnquoteUsage(f); !f.Hidden && f.Name != "help-all" {
			fmt.Fprintf(&page, "- `--%s`: %s\n", f.Name, help)
		}
	})
	wantPage(t, "options.md", page.String())
}

var (
	shellBlock = regexp.MustCompile("(?s)```sh\n(.*?)```")
	// afterCommand matches what follows a command in a line for a shell: a comment, a redirection or a pipe.
	afterCommand = regexp.MustCompile(` [#<>|].*`)
)

// TestCommandsOfDocuments parses each command of berth in the blocks of shell code of all documents.
func TestCommandsOfDocuments(t *testing.T) {
	files, count := os.DirFS("../.."), 0
	names, _ := fs.Glob(files, "docs/*/*.md") // the pattern is valid
	for _, name := range append(names, "README.md") {
		for _, block := range shellBlock.FindAllStringSubmatch(readFile(t, "../../"+name), -1) {
			for line := range strings.Lines(strings.ReplaceAll(block[1], "\\\n", "")) {
				for _, command := range regexp.MustCompile(`; | && `).Split(afterCommand.ReplaceAllString(strings.TrimSpace(line), ""), -1) {
					if strings.HasPrefix(command, "berth ") && !strings.Contains(command, "…") {
						count++
						if err := parseCommand(command); err != nil {
							t.Errorf("%s: %s: %v", name, command, err)
						}
					}
				}
			}
		}
	}
	if count < 200 {
		t.Errorf("only %d commands were found", count)
	}
}

// parseCommand checks the name, the arguments, the flags and their values of a line that begins with berth.
func parseCommand(line string) error {
	root := newRootCommand(&cli.App{})
	root.PersistentFlags().StringP("output", "o", "", "") // main adds the flags for the output
	c, rest := cli.FindCommand(root, shellWord.FindAllString(line, -1)[1:])
	if c == root || c.HasSubCommands() {
		return fmt.Errorf("%s needs a command", c.CommandPath())
	}
	for i := range rest {
		rest[i] = strings.Trim(rest[i], `"'`)
	}
	if err := c.ParseFlags(rest); err != nil {
		return err
	}
	return c.ValidateArgs(c.Flags().Args())
}
