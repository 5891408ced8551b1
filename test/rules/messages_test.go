package rules

import (
	"io/fs"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// messageName matches the usual names of variables and fields with a sentence for people.
const messageName = `\b(\w*[mM]essage|[aA]dvice|[cC]ause|[wW]hy|[pP]roblem|[wW]arning|[fF]ix|[hH]int|Detail|Summary|Note|Brief\(\)|Error\(\)|stderr\.String\(\))`

var (
	// readsMessage matches code in Go or TypeScript that looks for a literal text or a pattern in a message.
	readsMessage = regexp.MustCompile(
		`(strings\.(Cut|Contains|Has|Index|LastIndex|Split|Replace|Trim(Pre|Suf))\w*|fmt\.Sscanf)\([\w.]*` + messageName + `, "[^\\]` +
			`|strings\.Contains\([\w.]*\b\w*[mM]essage, ` +
			`|([mM]essage|Detail|Error\(\)) [!=]==? "\w[^"]* ` +
			`|` + messageName + `\??\.(includes|startsWith|endsWith|split|match|search|indexOf|replace(All)?)\(["/\x60]` +
			`|\.(exec|test|MatchString|FindString\w*|ReplaceAllString)\([\w.]*` + messageName + `[,)]`)
	sourceFile = regexp.MustCompile(`\.(go|tsx?)$`)
	// mayReadMessages matches tests and the exceptions.
	mayReadMessages = regexp.MustCompile(`test(\.go|\.ts)?$|node_modules$|^(\.git|build)$|^internal/message` +
		`|^web/src/format\.ts` + // converts times to the zone of the browser, and decides nothing
		`|^api/validation\.go|/crud/errors\.go|/exalsius/logs\.go` + // texts of huma and of containers
		// These files read the errors of third-party libraries and services, which have no types.
		`|^api/oidc/oidc\.go|/cli/flagerrors\.go|/input/(envfile|document)\.go|/config/load\.go|/send/chat\.go` +
		`|^runtime/containerd/(connection/connection|registry/errors)\.go`)
)

// mayReadMessage rules out most lines, because readsMessage is slow.
func mayReadMessage(line string) bool {
	has := func(parts ...string) bool {
		return slices.ContainsFunc(parts, func(part string) bool { return strings.Contains(line, part) })
	}
	return has("essage", "dvice", "ause", "why", "Why", "roblem", "arning", "fix", "Fix", "hint", "Hint", "Detail", "Summary", "Note", "Brief()", "Error()", "stderr") &&
		has("strings.", "String", "Sscanf", `== "`, `!= "`, `("`, "(/", "(`", ".exec(", ".test(")
}

func TestNoProgramReadsMessages(t *testing.T) {
	for _, bad := range []string{
		`strings.Cut(run.StopMessage, ": ")`, `strings.Contains(err.Error(), "gone")`, `strings.Contains(message, part)`,
		`fmt.Sscanf(p.Detail, "needs %d", &n)`, `run.Message == "it runs"`, `strings.Replace(hint, "use ", "write ", 1)`,
		`run.message.includes("; at ")`, "message.endsWith(`: ${command}`)", `/a/.exec(e.message)`,
	} {
		if !mayReadMessage(bad) || !readsMessage.MatchString(bad) {
			t.Errorf("the rule doesn't find %s", bad)
		}
	}
	files := os.DirFS(root)
	err := fs.WalkDir(files, ".", func(path string, entry fs.DirEntry, err error) error {
		switch exempt := mayReadMessages.MatchString(path); {
		case err == nil && exempt && entry.IsDir():
			return fs.SkipDir
		case err != nil || exempt || !sourceFile.MatchString(path):
			return err
		}
		text, err := fs.ReadFile(files, path)
		for line := range strings.Lines(string(text)) {
			if mayReadMessage(line) && readsMessage.MatchString(line) {
				t.Errorf("%s: decide by a reason, or use a part of message.Text: %s", path, strings.TrimSpace(line))
			}
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
}
