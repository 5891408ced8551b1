package main

import (
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"berth/cmd/berth/cli"
	"berth/internal/message"
	"berth/test/support/arguments"
	"berth/test/support/tier"
)

// sentences are the words after the name berth that begin no command, but continue a sentence.
var sentences = strings.Fields(
	"adds and as asks at before behind belong block can chooses client connects containerd containers counts demo didn does doesn exits extension " +
		"group hands has hasn idp in installed is isn itself keeps manages metrics must needs now on only package picks protocol reads requires " +
		"secret.key service sets shows stores streams talks then to uses with works")

// phrases continue a sentence after the name berth, although their first word is, or could be taken for, a command.
var phrases = regexp.MustCompile(`^(runs (have|GPU)|workspace name|snapshot \(starts) `)

// textKind says how complete the commands in a text must be.
type textKind int

const (
	sentence textKind = iota // suggests commands, which must have all their arguments
	example                  // has only commands for a shell
	help                     // also mentions commands without their arguments
)

var advice = regexp.MustCompile("(?:^|[^:\\w./-])berth ([a-z-][^`\n]*)")

// TestPrintedCommands parses the command lines in all messages, help texts and screens with the real commands: each
// command and flag exists, and a suggested command has its arguments and the values of its flags.
func TestPrintedCommands(t *testing.T) {
	root, found := newRootCommand(&cli.App{}), 0
	root.PersistentFlags().StringP("output", "o", "", "") // as cli.Execute does
	root.PersistentFlags().BoolP("help", "h", false, "")
	check := func(path, text string, kind textKind) {
		for ; ; found++ {
			match := advice.FindStringSubmatchIndex(text)
			if match == nil {
				return
			}
			if err := checkCommandLine(root, text[match[2]:match[3]], kind); err != nil {
				t.Errorf("%s: %q: %v", path, "berth "+text[match[2]:match[3]], err)
			}
			text = text[match[2]:]
		}
	}
	err := filepath.WalkDir("../..", func(path string, entry fs.DirEntry, err error) error {
		switch {
		case err != nil || entry.IsDir() && slices.Contains([]string{"test", "build", "bin", ".git", "node_modules"}, entry.Name()):
			return filepath.SkipDir
		case strings.HasSuffix(path, ".go") && !strings.HasSuffix(path, "_test.go"):
			file, err := parser.ParseFile(token.NewFileSet(), path, nil, parser.SkipObjectResolution)
			if err == nil {
				visitTexts(file, sentence, func(text string, kind textKind) { check(path, text, kind) })
			}
			return err
		case strings.Contains(path, "web/src/") && strings.Contains(path, ".ts") && !strings.Contains(path, ".test.") && !strings.HasSuffix(path, ".d.ts"):
			text, err := os.ReadFile(path)
			for _, command := range pageCommand.FindAllString(pageValue.ReplaceAllString(pageComment.ReplaceAllString(string(text), ""), "%s"), -1) {
				check(path, strings.Replace(command[1:], `berth("`, "berth ", 1), help)
			}
			return err
		}
		return nil
	})
	if err != nil || found < 600 {
		t.Errorf("only %d command lines were found: %v", found, err)
	}
}

// Parts of the source of the web page.
var (
	pageComment = regexp.MustCompile(`(?m)^\s*(//|/?\*).*$`)
	pageValue   = regexp.MustCompile(`\$\{[^{}]*\}`)
	pageCommand = regexp.MustCompile("[\"`>]berth [^\"`<]*|.berth\\(\"[^\"]*")
)

// TestWorkspaceCommands checks that notifications and the web page add -w to the same commands as the client does.
func TestWorkspaceCommands(t *testing.T) {
	var names []string
	var visit func(*cobra.Command)
	visit = func(c *cobra.Command) {
		if c.HasParent() && cli.ScopeOf(c) == cli.ScopeWorkspace && !c.Hidden {
			names = append(names, strings.TrimPrefix(c.CommandPath(), "berth "))
			return
		}
		for _, sub := range c.Commands() {
			visit(sub)
		}
	}
	visit(newRootCommand(&cli.App{}))
	list := strings.Join(names, "|")
	if message.WorkspaceCommands != list {
		t.Errorf("message.WorkspaceCommands must be %q", list)
	}
	want := `const workspaceCommands = "` + list + `"`
	if text, err := os.ReadFile("../../web/src/commands.ts"); err != nil || !strings.Contains(string(text), want) {
		t.Errorf("web/src/commands.ts lacks the line %s (%v)", want, err)
	}
}

// visitTexts calls visit for each text below a node. A sum of texts is one text, with %s for the parts that aren't literals.
func visitTexts(node ast.Node, kind textKind, visit func(string, textKind)) {
	ast.Inspect(node, func(n ast.Node) bool {
		inner := kind
		switch n := n.(type) {
		case *ast.KeyValueExpr:
			if key := fmt.Sprint(n.Key); key == "Long" || key == "Short" {
				inner = help
			} else if key == "Example" {
				inner = example
			}
		case *ast.AssignStmt:
			if field, ok := n.Lhs[0].(*ast.SelectorExpr); ok && field.Sel.Name == "Example" {
				inner = example
			}
		case *ast.Field: // the tags
			inner = help
		case *ast.CallExpr:
			if method, ok := n.Fun.(*ast.SelectorExpr); ok && strings.Contains(method.Sel.Name, "Var") { // defines a flag
				inner = help
			} else if fmt.Sprint(n.Fun) == "shortCommand" {
				inner = example
			} else if fmt.Sprint(n.Fun) == "gauge" { // the help of a metric
				inner = help
			}
		case *ast.BasicLit, *ast.BinaryExpr:
			visit(textOf(n, func(part ast.Node) { visitTexts(part, kind, visit) }), kind)
			return false
		}
		if inner != kind {
			visitTexts(n, inner, visit)
		}
		return inner == kind
	})
}

func textOf(n ast.Node, visitPart func(ast.Node)) string {
	switch n := n.(type) {
	case *ast.BasicLit:
		text, _ := strconv.Unquote(n.Value) // empty for a number
		return text
	case *ast.BinaryExpr:
		return textOf(n.X, visitPart) + textOf(n.Y, visitPart)
	}
	visitPart(n)
	return "%s"
}

// TestNoSecretArguments requires that secrets come from files, the environment or standard input. The value of --secret
// is the name of a stored secret.
func TestNoSecretArguments(t *testing.T) {
	tier.Invariant(t)
	for _, found := range arguments.OfCommands(newRootCommand(&cli.App{}), "secret") {
		t.Errorf("all users of the host can read the secret of %s", found)
	}
}

var (
	shellWord = regexp.MustCompile(`(?:'[^']*'|"[^"]*"|\S)+`)
	// valueWord matches the words of a sentence that are arguments: values of the message, placeholders and paths.
	valueWord = regexp.MustCompile(`%|^[A-Z]{2}|[0-9/:$]|^-`)
)

// checkCommandLine returns what is wrong with a command line that may continue as a sentence.
func checkCommandLine(root *cobra.Command, line string, kind textKind) error {
	if phrases.MatchString(line) {
		return nil
	}
	var words []string
	for _, word := range shellWord.FindAllString(line, -1) {
		text := word
		if kind != example {
			text = strings.TrimRight(word, ",.;:)'\"…")
		}
		if word == "--" || strings.ContainsAny(word[:1], "|<>#&(") {
			break
		}
		if words = append(words, text); text != word {
			break
		}
	}
	if len(words) > 0 && words[0] == "-w" {
		words = words[min(2, len(words)):]
	}
	c, rest := cli.FindCommand(root, words)
	switch {
	case len(rest) == 0 || !c.HasSubCommands() || valueWord.MatchString(rest[0]):
	case c == root && slices.Contains(sentences, strings.Split(rest[0], "'")[0]):
		return nil
	default:
		return fmt.Errorf("%s has no command %s", c.CommandPath(), rest[0])
	}
	if c.HasSubCommands() {
		return nil
	}
	return checkArguments(c, rest, kind)
}

// checkArguments checks the words after the name of a command, up to the first word that continues the sentence.
func checkArguments(c *cobra.Command, words []string, kind textKind) error {
	flags := pflag.NewFlagSet("", pflag.ContinueOnError)
	flags.AddFlagSet(c.LocalFlags())
	flags.AddFlagSet(c.InheritedFlags())
	flags.SetInterspersed(c.Args != nil) // commands such as exec pass the flags after their first argument on
	literals := strings.FieldsFunc(c.Use, func(r rune) bool { return r == ' ' || r == '|' })
	for i, word := range words {
		isValue := i > 0 && strings.HasPrefix(words[i-1], "-")
		if kind != example && !isValue && !valueWord.MatchString(word) && !slices.Contains(literals, word) {
			words = words[:i]
			break
		}
	}
	words = slices.Clone(words)
	for i := range words {
		words[i] = strings.Replace(words[i], "--%s", "--workspace", 1) // stands for a flag with a value
	}
	err := flags.ParseAll(words, func(*pflag.Flag, string) error { return nil })
	switch {
	case kind == help && (err == nil || strings.Contains(err.Error(), "needs an argument")), slices.Contains(words, "--help"),
		slices.Contains(words, "--help-all"):
		return nil
	case err != nil:
		return err
	}
	args := flags.Args()
	if kind == sentence && len(args) > 0 && !valueWord.MatchString(args[len(args)-1]) && c.ValidateArgs(args) != nil {
		args = args[:len(args)-1] // the word after a flag without a value continues the sentence
	}
	return c.ValidateArgs(args)
}
