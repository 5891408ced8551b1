package rules

import (
	"fmt"
	"go/ast"
	"go/token"
	"go/types"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"testing/fstest"
)

// speaksToPeople matches the folders whose sentences reach the page or the client. The dialects have the texts of other
// products, the guard and the checkpoint write only to the daemon's log, and the doctor quotes system settings.
var (
	speaksToPeople = regexp.MustCompile(
		`^(model|state|scheduler|agent|api/(native|images|access|client)|runtime/volume|runtime/containerd/imagestore|gpu/cuda|cmd/berth/workload)(/|$)`)
	speaksToOthers = regexp.MustCompile(`^(agent/(guard|checkpoint|doctor)|state/memdb)|test$`)
)

// forbiddenWords has the parts of a sentence that are for programs, each with the remedy.
var forbiddenWords = []struct {
	pattern *regexp.Regexp
	remedy  string
}{
	{regexp.MustCompile(`%[.\d]*[dfgv] ([KMGT]iB|ms|s|seconds)\b|%d/1000|milli\b|thousandths`), "write the number with a function of package words"},
	{regexp.MustCompile(`(^|[ (])([a-z]+\.)?[a-z]+(_[a-z]+)+($|[ ):,;.])`), "say the name of the field or the code in words"},
	{regexp.MustCompile(`\b[A-Z]+(_[A-Z]+)*_(EXCEEDED|ACTIVE|BLOCKED|ARCHIVED)\b`), "say the code in words"},
}

// typedNames matches names that people type into a configuration file, a template or a request, so messages must quote
// the names.
var typedNames = regexp.MustCompile(
	`health_check|port_range|node_percent|gang_(address|port)|(member|workspace)_gib|max_mib|requests_per_second|key_days|public_key|duration_seconds|secret_file|ssh_host_key`)

// rawArgument matches the arguments of a format that are codes, ids of runs, or numbers without their unit.
var rawArgument = regexp.MustCompile(`^(\w+\.)*(Reason|StopReason|\w*MiB|\w*Milli|(inst|i|j|job|old)\.Status|(run|last)\.ID)$`)

// notForPeople matches the functions whose texts are log entries, help texts or the OpenAPI document.
var notForPeople = regexp.MustCompile(`(^|\.)(Info|Warn|Error|Debug|warn|panic|AddRoute|AddObject|TakeStream|ReturnContent|MustCompile|\w+VarP?)$`)

// checkWords finds sentences for people with names of fields, codes, ids of runs, or numbers in the units of programs.
func checkWords(t *tree) (problems []string) {
	for _, folder := range t.folders {
		if !speaksToPeople.MatchString(folder.dir) || speaksToOthers.MatchString(folder.dir) {
			continue
		}
		for _, f := range slices.DeleteFunc(slices.Clone(folder.files), file.isTest) {
			ast.Inspect(f.ast, func(n ast.Node) bool {
				found, goesOn := checkWordsOf(n)
				for _, problem := range found {
					problems = append(problems, t.place(n)+": "+problem)
				}
				return goesOn
			})
		}
	}
	return problems
}

// privateFormat matches a format with the unit of a size or of money, and the layout of a time with the name of its zone.
var privateFormat = regexp.MustCompile(`%[.\d]*[dfgv] ?([KMGT]i?B|USD)($|[^/])|15:04[:.\d]* (UTC|MST)`)

// hasOwnFormats matches package words, tests, and the imitation of nvidia-smi.
var hasOwnFormats = regexp.MustCompile(`^(internal/words|daemon/demo/simhost|test)(/|$)|test$`)

// checkFormats finds sizes, amounts and times that are written without package words.
func checkFormats(t *tree) (problems []string) {
	for _, folder := range t.folders {
		if hasOwnFormats.MatchString(folder.dir) {
			continue
		}
		for _, f := range slices.DeleteFunc(slices.Clone(folder.files), file.isTest) {
			for n := range ast.Preorder(f.ast) {
				if literal, ok := n.(*ast.BasicLit); ok && privateFormat.MatchString(literal.Value) {
					problems = append(problems, t.place(n)+": write the value with a function of package words")
				}
			}
		}
	}
	return problems
}

// checkWordsOf checks one node. goesOn is false if the texts inside the node aren't messages.
func checkWordsOf(n ast.Node) (problems []string, goesOn bool) {
	switch n := n.(type) {
	case *ast.Field: // tags
		return nil, false
	case *ast.CompositeLit:
		return nil, n.Type == nil || types.ExprString(n.Type) != "cobra.Command"
	case *ast.CallExpr:
		at := slices.IndexFunc(n.Args, func(e ast.Expr) bool { return strings.Contains(sentenceOf(e), "%") })
		// An external run has no name, so its id is the only way to name the run.
		if at >= 0 && !strings.Contains(sentenceOf(n.Args[at]), "external run") {
			for _, argument := range n.Args[at+1:] {
				if text := types.ExprString(argument); rawArgument.MatchString(text) {
					problems = append(problems, fmt.Sprintf("%s is for programs: use package words, DescribeStatus, or a name", text))
				}
			}
		}
		return problems, !notForPeople.MatchString(types.ExprString(n.Fun))
	case *ast.BasicLit:
		for _, rule := range forbiddenWords {
			if found := rule.pattern.FindString(sentenceOf(n)); found != "" && !typedNames.MatchString(found) {
				problems = append(problems, fmt.Sprintf("%q: %s", strings.TrimSpace(found), rule.remedy))
			}
		}
	}
	return problems, true
}

// listOfCodes matches texts that have only codes, such as the list of the types of events.
var (
	listOfCodes = regexp.MustCompile(`^[a-z_]+( [a-z_]+)*$`)
	smallWord   = regexp.MustCompile(`\b(the|its?|is|has|an?)\b`) // only sentences have such words
)

// sentenceOf returns the text of a string literal with a space, or "".
func sentenceOf(e ast.Expr) string {
	literal, ok := e.(*ast.BasicLit)
	if !ok || literal.Kind != token.STRING || !strings.Contains(literal.Value, " ") {
		return ""
	}
	text, _ := strconv.Unquote(literal.Value) // parsed already
	if listOfCodes.MatchString(text) && !smallWord.MatchString(text) {
		return ""
	}
	return text
}

// TestRuleForWords checks the rule with examples. TestTree applies the rule to the source code.
func TestRuleForWords(t *testing.T) {
	for _, bad := range []string{
		`fmt.Sprintf("without %d MiB storage free", n)`, `"cpu_milli is too large"`, `"it is USER_DAILY_BUDGET_EXCEEDED now"`,
		`fmt.Sprintf("it has failed (%s)", run.Reason)`, `fmt.Sprintf("run %s has no results", run.ID)`,
		`fmt.Sprintf("it needs %d more", r.Resources.MemoryMiB)`, `fmt.Sprintf("it is %s now", inst.Status)`,
		`fmt.Sprintf("%dMiB", n)`, `fmt.Sprintf("%.2f USD", x)`, `at.Format("15:04 MST")`,
	} {
		source, err := load(fstest.MapFS{"state/a.go": {Data: []byte("package state; var _ = " + bad)}})
		if err != nil || len(checkWords(source))+len(checkFormats(source)) == 0 {
			t.Errorf("the rule doesn't find %s: %v", bad, err)
		}
	}
}
