package workload

import (
	"regexp"
	"strings"

	"mvdan.cc/sh/v3/syntax"
)

// A shell with set -e stops at most failed commands, but ignores a failure of the first command in "a && b" or "a | b".
// This file inserts code into a script to make those failures stop it too, except where a failure is expected.

// enablePipefail is shell code that turns on pipefail. It does nothing in a shell that lacks the option.
const enablePipefail = "command set -o pipefail 2>/dev/null || true; "

var (
	// condition matches commands that are used as tests, where a nonzero status just means "no": arithmetic in (( )),
	// a negation, [ and [[, programs such as test and grep, and a lone variable such as $verbose.
	condition = regexp.MustCompile(
		`^(\(\(|(!|\[\[?|test|command -v|which|type|hash|[efp]?grep|cmp)\s|"?\$\{?\w+\}?"?$)`)

	// jump matches commands that leave a loop, a function or the script.
	jump = regexp.MustCompile(`^(break|continue|return|exit)($|[\s;])`)

	// endlessWriter matches the one command that writes until its pipe is closed, and then fails.
	endlessWriter = regexp.MustCompile(`^yes($|\s)`)

	// partialReader matches commands that can exit before the end of their input, which makes the pipe's writer fail:
	// head, grep with -q or -m, awk with exit, and sed with q.
	partialReader = regexp.MustCompile(
		`^(head($|\s)|[ef]?grep\s(.*\s)?(-\w*[qm]|--quiet|--max-count)|awk\s.*\bexit\b|sed\s.*[\d/; ]q\b)`)
)

// strictScript rewrites a script that runs with set -e, so that it also stops if the first command in "a && b" or
// "a | b" fails. Line numbers don't change.
func strictScript(script string) string { return editScript(script, nil) }

// editScript is like strictScript, but also inserts code before some top-level statements. before maps their offsets to
// the code, which only runs if the previous statement didn't stop the script.
func editScript(script string, before map[uint]string) string {
	file, err := syntax.NewParser().Parse(strings.NewReader(script), "")
	if err != nil {
		return script // the shell will report the syntax error
	}

	e := &scriptEditor{script: script, inserts: make([]string, len(script)+1), before: before}
	syntax.Walk(file, e.visit)

	var out strings.Builder
	if e.needsPipefail {
		out.WriteString(enablePipefail)
	}
	for i := range len(script) {
		out.WriteString(e.inserts[i])
		out.WriteByte(script[i])
	}
	out.WriteString(e.inserts[len(script)])
	return out.String()
}

// scriptEditor walks a script's syntax tree and collects the text that strictScript inserts.
type scriptEditor struct {
	script        string
	inserts       []string        // inserts[i] goes before byte i of the script
	before        map[uint]string // as passed to editScript
	needsPipefail bool
}

// text returns the source code of n, which may be nil.
func (e *scriptEditor) text(n syntax.Node) string {
	if n == nil {
		return ""
	}
	return e.script[n.Pos().Offset():min(int(n.End().Offset()), len(e.script))] // #nosec G115 -- an offset in a string
}

// visit is the callback for syntax.Walk. It passes each sequence of statements to checkLists, along with the position
// of the keyword that closes it, and each pipe to checkPipe. It reports whether to descend into node's children.
func (e *scriptEditor) visit(node syntax.Node) bool {
	switch n := node.(type) {
	case *syntax.File:
		e.checkLists(n.Stmts, syntax.Pos{})
		for offset, code := range e.before {
			e.inserts[offset] += code
		}
	case *syntax.Subshell:
		e.checkLists(n.Stmts, syntax.Pos{})
	case *syntax.CaseItem:
		e.checkLists(n.Stmts, n.OpPos)
	case *syntax.Block:
		e.checkLists(n.Stmts, n.Rbrace)
	case *syntax.ForClause:
		e.checkLists(n.Do, n.DonePos)
	case *syntax.WhileClause:
		e.checkLists(n.Do, n.DonePos)
	case *syntax.IfClause:
		if n.Else != nil {
			e.checkLists(n.Then, n.Else.Pos())
		} else {
			e.checkLists(n.Then, n.FiPos)
		}
	case *syntax.BinaryCmd:
		if n.Op == syntax.Pipe || n.Op == syntax.PipeAll {
			e.checkPipe(n)
		}
	case *syntax.CmdSubst:
		// Skip backquotes that contain a backslash, because the parser's offsets are unreliable after the escape.
		return !n.Backquotes || !strings.Contains(e.text(n), `\`)
	}
	return true
}

// checkLists adds "(exit $?)" after each statement of the form "a && b", which shells call a list, so that set -e sees
// its status. The text is inserted right before whatever comes next, which keeps it out of comments and heredocs. end
// is the position of the keyword that closes the statements, if there is one.
func (e *scriptEditor) checkLists(statements []*syntax.Stmt, end syntax.Pos) {
	for i, s := range statements {
		list, ok := s.Cmd.(*syntax.BinaryCmd)
		if !ok || list.Op != syntax.AndStmt || s.Background {
			continue
		}
		// Skip lists that are used like an if statement, such as "test -f x && a" or "a && break".
		if e.isCondition(list.X) || jump.MatchString(e.text(list.Y)) {
			continue
		}

		next := end
		if i+1 < len(statements) {
			next = statements[i+1].Pos()
		}
		if !next.IsValid() {
			continue // nothing follows, so the list's status is already the status of the enclosing script or subshell
		}

		// Terminate the list first, unless a semicolon or a newline already does.
		if !s.Semicolon.IsValid() && s.End().Line() == next.Line() {
			e.inserts[next.Offset()] += "; "
		}
		e.inserts[next.Offset()] += "(exit $?); "
	}
}

// isCondition reports whether s is a test, so that a nonzero status means "no" rather than an error.
func (e *scriptEditor) isCondition(s *syntax.Stmt) bool {
	pair, isPair := s.Cmd.(*syntax.BinaryCmd)
	if !isPair || s.Negated {
		return condition.MatchString(e.text(s))
	}

	// s is "a && b", "a || b" or "a | b". Each of them can end with the status of b.
	if e.isCondition(pair.Y) {
		return true
	}
	// "a && b" can also fail with the status of a.
	return pair.Op == syntax.AndStmt && e.isCondition(pair.X)
}

// checkPipe handles a pipe, "writer | reader". Normally it turns on pipefail. But a writer is expected to fail if it
// never stops by itself, like yes, or if the reader exits early, like head. In that case, checkPipe makes the script
// ignore the writer's status.
func (e *scriptEditor) checkPipe(pipe *syntax.BinaryCmd) {
	// The writer must be a single command. In "yes | a | b", b's writer is "yes | a", and a failure of a still counts.
	_, singleCommand := pipe.X.Cmd.(*syntax.CallExpr)
	endless := singleCommand && endlessWriter.MatchString(e.text(pipe.X.Cmd))
	failureExpected := endless || partialReader.MatchString(e.text(pipe.Y.Cmd))
	if !failureExpected {
		e.needsPipefail = true
		return
	}

	// Rewrite the writer as "{ writer || true; }". That ignores any status, not just 141 (SIGPIPE), because Python
	// exits with 1 or 120 on a broken pipe.
	start := pipe.X.Pos().Offset()
	if e.script[start] == '!' { // ! negates the whole pipeline, so it stays outside the braces
		start++
	}
	e.inserts[start] += " { "
	e.inserts[pipe.OpPos.Offset()] += " || true; } "
}
