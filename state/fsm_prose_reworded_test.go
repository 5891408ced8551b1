package state

import (
	"flag"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"berth/test/support/mutation"
	"berth/test/support/tier"
)

var otherBuildLogs = flag.String("logs", "", "file with the logs that TestRewordedBuild has recorded")

// wordedFolders lists the packages in which rules get their words.
var wordedFolders = []string{".", "announce", "billing", "fit", "../gpu", "../internal/words", "../model"}

// notProse lists the declarations whose strings have spaces, but are stored names or are parsed.
var notProse = []string{
	"ChainHash", "FormerUserPrefix", "Key", "creatorOwnerPrefix", "hardwareCommand", "hostKey", "isAboutOwnHardware",
	"modelKey", "nodeCommand", "pathKey", "priceObject", "privateKey", "userOwnerPrefix",
}

// TestRewordedBuild builds the state machine with every phrase reworded. That build must replay the logs of all
// releases, and those that this build records.
func TestRewordedBuild(t *testing.T) {
	tier.Full(t, "random")
	if *otherBuildLogs != "" { // this is the reworded build
		replayAll(t, "the build with the real words", must(os.ReadFile(*otherBuildLogs)))
		if message := errNotInitialized().Error(); !strings.Contains(message, rewordingMark) {
			t.Errorf("the message %q isn't reworded", message)
		}
		return
	}

	logs := filepath.Join(t.TempDir(), "logs.cbor")
	if err := os.WriteFile(logs, recordTranscripts(t), 0o600); err != nil {
		t.Fatal(err)
	}

	var edits []mutation.Edit
	phrases := 0
	for _, folder := range wordedFolders {
		for _, file := range must(filepath.Glob(filepath.Join(folder, "*.go"))) {
			if !strings.HasSuffix(file, "_test.go") {
				source := string(must(os.ReadFile(file)))
				edits = append(edits, mutation.Edit{File: file, Old: source, New: reworded(t, source, &phrases)})
			}
		}
	}
	t.Logf("reworded %d phrases", phrases)

	out, err := mutation.Run(mutation.Build(t, edits), "", "-test.run=^(TestKeptLogs|TestRewordedBuild)$", "-logs="+logs)
	if err != nil {
		t.Errorf("with other words: %v\n%s", err, firstOf(string(out), 20_000))
	}
}

// TestScrambledTests passes the logs of all of this package's tests to replayScrambled.
func TestScrambledTests(t *testing.T) {
	tier.Full(t, "random")
	self := must(os.Executable())
	out, err := mutation.Run(self, "", "-scramble", "-test.short", "-test.skip=Model|Mutants|Prose|Reworded|Scrambled")
	if err != nil {
		t.Errorf("%v\n%s", err, firstOf(string(out), 20_000))
	}
}

const rewordingMark = "§"

// reworded returns Go source in which every string with a letter next to a space has an extra word. Each gets another
// one, so that a rule that looks for a phrase in a message no longer finds it. count numbers the words.
func reworded(t *testing.T, source string, count *int) string {
	file, err := parser.ParseFile(token.NewFileSet(), "", source, parser.SkipObjectResolution)
	if err != nil {
		t.Fatal(err)
	}

	var out strings.Builder
	copied := 0
	ast.Inspect(file, func(node ast.Node) bool {
		switch n := node.(type) {
		case *ast.Field: // its only string is the tag
			return false
		case *ast.FuncDecl:
			return !slices.Contains(notProse, n.Name.Name)
		case *ast.ValueSpec:
			return !slices.Contains(notProse, n.Names[0].Name)
		case *ast.BasicLit:
			if space := phraseSpace.FindStringIndex(n.Value); space != nil {
				at := int(n.Pos()-file.FileStart) + space[0] + strings.Index(n.Value[space[0]:], " ")
				*count++
				fmt.Fprintf(&out, "%s %s%d", source[copied:at], rewordingMark, *count)
				copied = at
			}
		}
		return true
	})
	return out.String() + source[copied:]
}

// phraseSpace matches a space next to a word, but not one between formatting verbs.
var phraseSpace = regexp.MustCompile(`[a-zA-Z]{2} | [a-zA-Z]{2}`)
