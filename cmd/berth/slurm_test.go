package main

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"berth/cmd/berth/cli"
	"berth/cmd/berth/local"
)

var (
	codeSpan      = regexp.MustCompile("`([^`\n]+)`")
	codeLine      = regexp.MustCompile(`(?m)^berth .*[^.\n]$`) // not a sentence
	berthVariable = regexp.MustCompile(`BERTH_[A-Z_]+`)
)

func readFile(t *testing.T, path string) string {
	t.Helper()
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

// tableRows returns the first two cells of the rows below a heading of a page, without the marks of code.
func tableRows(page, heading string) (rows [][2]string) {
	_, section, _ := strings.Cut(page, "\n## "+heading+"\n")
	section, _, _ = strings.Cut(section, "\n## ")
	for line := range strings.Lines(section) {
		if strings.HasPrefix(line, "| `") {
			cells := strings.Split(strings.ReplaceAll(line, "`", ""), "|")
			rows = append(rows, [2]string{strings.TrimSpace(cells[1]), strings.TrimSpace(cells[2])})
		}
	}
	return rows
}

// hasHint reports whether an error has a hint, which is capitalized at the start of a line.
func hasHint(text, hint string) bool {
	return strings.Contains(text, hint) || strings.Contains(text, "\n"+strings.ToUpper(hint[:1])+hint[1:])
}

// wantHint runs berth with an invalid command line, and requires a hint in the error.
func wantHint(t *testing.T, hint string, args ...string) {
	t.Helper()
	home := t.TempDir()
	out, err := os.Create(filepath.Join(home, "out"))
	if err != nil {
		t.Fatal(err)
	}
	defer out.Close()
	code := cli.ExecuteContext(t.Context(), local.Env{Vars: []string{"HOME=" + home}}, newRootCommand, args, nil, out, out)
	if text := readFile(t, out.Name()); code != 2 || !hasHint(text, hint) {
		t.Errorf("berth %v ends with %d and prints %q; want 2 and the hint %q", args, code, text, hint)
	}
}

// TestSlurmPage types each command and option of Slurm that docs/getting-started/slurm.md lists, and requires the hint of the page. No
// hint may be missing on the page.
func TestSlurmPage(t *testing.T) {
	page := readFile(t, "../../docs/getting-started/slurm.md")
	commands, options := tableRows(page, "Commands"), tableRows(page, "Options")
	if len(commands) != len(cli.SlurmCommands) || len(options) != len(cli.SlurmOptions) {
		t.Fatalf("the page has %d commands and %d options, berth has hints for %d and %d", len(commands), len(options), len(cli.SlurmCommands), len(cli.SlurmOptions))
	}
	for _, row := range commands {
		wantHint(t, "use "+row[1]+"\n", row[0], "--user=anna")
	}
	submit, _ := cli.FindCommand(newRootCommand(&cli.App{}), []string{"run"})
	for i, row := range options {
		if o := cli.SlurmOptions[i]; strings.ReplaceAll(row[0], ",", "") != o.Names || row[1] != o.Hint {
			t.Errorf("the page has %q, berth has %q", row, o)
		}
		for name := range strings.SplitSeq(row[0], ", ") {
			// The page warns of the short options, and the script slurm.txtar has -d, --mem and --output.
			if !strings.Contains(" -t -p -o -e -w -d --mem --output ", " "+name+" ") && submit.Flags().Lookup(strings.TrimLeft(name, "-")) == nil {
				wantHint(t, row[1], "run", "train", name, "1")
			}
		}
	}
}

// TestCommandsOfSlurmPage parses the commands and flags of berth in docs/getting-started/slurm.md, and looks for its variables in the
// code that sets variables.
func TestCommandsOfSlurmPage(t *testing.T) {
	page := readFile(t, "../../docs/getting-started/slurm.md")
	lines := codeLine.FindAllString(page, -1)
	for line := range strings.Lines(page) {
		if cells := strings.SplitN(line, "|", 3); len(cells) == 3 {
			line = cells[2] // the first cell is about Slurm
		}
		for _, span := range codeSpan.FindAllStringSubmatch(line, -1) {
			if text := span[1]; strings.HasPrefix(text, "berth ") {
				lines = append(lines, text)
			} else if strings.HasPrefix(text, "--") && strings.Contains(text, " ") {
				lines = append(lines, "berth run -d NAME "+strings.Replace(text, "--mem ", "--memory ", 1))
			}
		}
	}
	if len(lines) < 50 {
		t.Fatalf("only %d commands were found", len(lines))
	}
	for _, line := range lines {
		if err := parseCommand(line); err != nil {
			t.Errorf("%s isn't a valid command: %v", line, err)
		}
	}
	source := readFile(t, "../../agent/containerspec/spec.go") + readFile(t, "../../agent/containerspec/gang.go") +
		readFile(t, "../../model/gang.go") + readFile(t, "../../model/array_task.go")
	for _, name := range berthVariable.FindAllString(page, -1) {
		if !strings.Contains(source, `"`+name+`"`) {
			t.Errorf("containers get no variable %s", name)
		}
	}
}
