package model

import (
	"regexp"
	"strconv"
	"strings"

	"mvdan.cc/sh/v3/syntax"
)

// This file works out how each placeholder (such as {lr}) in an array job's shell script is quoted, so that its value
// can be escaped correctly. It uses a real shell parser, and falls back to quoteScanner where the parser can't help.

// Every server parses a task's script when it applies the Raft log, so the work has to be bounded. Beyond these limits,
// quoteScanner is used instead of the parser.
const (
	// maxBrackets bounds the parser's stack, which grows by kilobytes for each open ( or [.
	maxBrackets = 2000
	// maxBackquotes bounds the size of an escaped value, which can double with each level.
	maxBackquotes = 2
)

// markerPrefix starts the numbered marker, such as berthvalue0_, that replaces each placeholder before parsing. The
// placeholders can't stay, because their braces would change how ${x:-{p}} is parsed. Nor can they be found by offset,
// because the parser's offsets are unreliable inside backquotes.
const markerPrefix = "berthvalue"

var marker = regexp.MustCompile(markerPrefix + `(\d+)_`)

// findShellContexts returns the context of each placeholder in a script: how it's quoted, and what else affects the way
// that its value must be escaped.
func findShellContexts(script string, found []sweepPlaceholder) []shellContext {
	if len(found) == 0 {
		return nil
	}

	finder := contextFinder{contexts: make([]shellContext, len(found))}
	finder.parse(script, found)

	fallback := quoteScanner{script: script}
	for i, p := range found {
		context := &finder.contexts[i]
		if context.quoting == unknownQuoting {
			context.quoting = fallback.quotingAt(p.start)
		}

		// Right before < or >, the shell would read a bare number as a file descriptor. Treating the placeholder as an
		// operand forces quotes around its value.
		rest := script[p.end:]
		if context.quoting == unquoted && (strings.HasPrefix(rest, "<") || strings.HasPrefix(rest, ">")) {
			context.quoting = operand
		}
	}
	return finder.contexts
}

// contextFinder looks for markers in a script's syntax tree.
type contextFinder struct {
	contexts []shellContext // indexed by marker number

	// Inside backquotes that are themselves in double quotes, shells read \" as a real quote, but the parser doesn't.
	// These fields let record correct for that.
	escapedQuotes      int  // number of such \" seen so far
	inQuotedBackquotes bool // the current node is inside such backquotes
}

// parse fills in the contexts that the parser can determine, and leaves the others as unknownQuoting. It gives up on a
// script that is too complex, is invalid, or already contains text that looks like a marker.
func (f *contextFinder) parse(script string, found []sweepPlaceholder) {
	brackets := strings.Count(script, "(") + strings.Count(script, "[")
	tooComplex := len(script) > MaxArgumentSize || brackets > maxBrackets
	if tooComplex || strings.Contains(script, markerPrefix) {
		return
	}

	// A bug in the parser must not crash every server on the same log entry.
	defer func() {
		if recover() != nil {
			clear(f.contexts)
		}
	}()

	marked := replaceEach(script, found, func(i int) string {
		return markerPrefix + strconv.Itoa(i) + "_"
	})
	file, err := syntax.NewParser().Parse(strings.NewReader(marked), "")
	if err != nil {
		return
	}
	f.visit(file, shellContext{})
}

// visit records the contexts of the markers in node, which is itself in context c.
func (f *contextFinder) visit(node syntax.Node, c shellContext) {
	// These nodes need their own traversal.
	switch n := node.(type) {
	case *syntax.ExtGlob:
		return // The parser doesn't look for quotes in extended globs, so leave them to quoteScanner.
	case *syntax.CmdSubst:
		if n.Backquotes {
			f.visitBackquotes(n, c)
			return
		}
	case *syntax.Redirect:
		f.visitRedirect(n, c)
		return
	}

	// Any other node holds text to record, or may change the quoting for its children.
	switch n := node.(type) {
	case *syntax.Lit:
		f.record(n.Value, c)
	case *syntax.SglQuoted:
		switch {
		case n.Dollar:
			c.quoting = dollarQuoted
		case c.quoting != quotedDefault: // In a quoted default, as in "${x:-'a'}", apostrophes are ordinary characters.
			c.quoting = singleQuoted
		}
		f.record(n.Value, c)
	case *syntax.DblQuoted:
		c.quoting = doubleQuoted
	case *syntax.Stmt:
		c.quoting = unquoted
	case *syntax.TestClause, *syntax.CaseClause:
		c.quoting = operand
	case *syntax.ArithmExp, *syntax.ArithmCmd, *syntax.CStyleLoop:
		c.quoting = arithmetic
	case *syntax.ParamExp:
		c.quoting = expansionQuoting(n, c.quoting)
	}

	// Visit the direct children only, since visit does its own recursion.
	syntax.Walk(node, func(child syntax.Node) bool {
		if child != node && child != nil {
			f.visit(child, c)
		}
		return child == node
	})
}

func (f *contextFinder) visitBackquotes(n *syntax.CmdSubst, c shellContext) {
	if c.backquotes == maxBackquotes {
		return
	}
	c.backquotes++

	outer := f.inQuotedBackquotes
	f.inQuotedBackquotes = c.quoting == doubleQuoted
	for _, stmt := range n.Stmts {
		f.visit(stmt, c)
	}
	f.inQuotedBackquotes = outer
}

func (f *contextFinder) visitRedirect(n *syntax.Redirect, c shellContext) {
	c.quoting = operand
	f.visit(n.Word, c)
	if n.Hdoc == nil {
		return
	}

	delimiter, quoted := heredocDelimiter(n.Word.Parts)
	c.delimiter = delimiter
	c.stripsTabs = n.Op == syntax.DashHdoc
	c.quoting = heredoc
	if quoted {
		c.quoting = quotedHeredoc
	}
	f.visit(n.Hdoc, c)
}

// record sets the context of each marker in a piece of literal text.
func (f *contextFinder) record(text string, c shellContext) {
	// Where the parser sees no quotes, a \" may have opened some (see contextFinder.escapedQuotes).
	countsQuotes := f.inQuotedBackquotes && (c.quoting == unquoted || c.quoting == operand)
	for {
		// Find the next marker. before is the text up to that marker, or all remaining text if there is none.
		match := marker.FindStringSubmatchIndex(text)
		before := text
		if match != nil {
			before = text[:match[0]]
		}
		if countsQuotes {
			f.escapedQuotes += strings.Count(before, `\"`)
		}
		if match == nil {
			return
		}

		context := c
		if countsQuotes && f.escapedQuotes%2 == 1 {
			context.quoting = doubleQuoted // A \" is still open.
		}
		backslashes := len(before) - len(strings.TrimRight(before, `\`))
		context.afterBackslash = backslashes%2 == 1

		number, err := strconv.Atoi(text[match[2]:match[3]])
		if err == nil && number < len(f.contexts) {
			f.contexts[number] = context
		}
		text = text[match[1]:]
	}
}

// expansionQuoting returns the quoting inside a parameter expansion, given the quoting around it.
func expansionQuoting(n *syntax.ParamExp, outer quoting) quoting {
	switch {
	case n.Short: // $name
		return outer
	case n.Repl != nil: // ${name/pattern/replacement}
		return operand
	case n.Exp == nil: // no operator with a word, as in ${name} or ${name:offset}
		return unquoted
	}

	switch n.Exp.Op {
	case syntax.RemSmallPrefix, syntax.RemLargePrefix, syntax.RemSmallSuffix, syntax.RemLargeSuffix:
		return operand // The word is a pattern, as in ${name#pattern} or ${name%pattern}.
	}

	// The word is a default value or similar, as in ${name:-word}.
	if outer == doubleQuoted || outer == heredoc || outer == quotedDefault {
		return quotedDefault
	}
	return outer
}

// heredocDelimiter returns the word after << without its quotes, and reports whether it had any.
func heredocDelimiter(parts []syntax.WordPart) (delimiter string, quoted bool) {
	var text strings.Builder
	for _, part := range parts {
		switch part := part.(type) {
		case *syntax.Lit:
			text.WriteString(strings.ReplaceAll(part.Value, `\`, ""))
			quoted = quoted || strings.Contains(part.Value, `\`)
		case *syntax.SglQuoted:
			text.WriteString(part.Value)
			quoted = true
		case *syntax.DblQuoted:
			inner, _ := heredocDelimiter(part.Parts)
			text.WriteString(inner)
			quoted = true
		}
	}
	return text.String(), quoted
}

// quoteScanner tracks only quotes and comments. It's the fallback for syntax the parser can't read, such as zsh's.
type quoteScanner struct {
	script string
	at     int  // offset of the next byte to scan
	quote  byte // the open quotation mark, or 0
}

// quotingAt returns the quoting at an offset. Offsets must not decrease between calls.
func (s *quoteScanner) quotingAt(offset int) quoting {
	for ; s.at < offset; s.at++ {
		c := s.script[s.at]
		startsWord := s.at == 0 || strings.ContainsRune(" \t\n", rune(s.script[s.at-1]))
		switch {
		case c == '\\' && s.quote != '\'':
			s.at++ // Skip the escaped character.
		case s.quote == 0 && c == '#' && startsWord:
			comment, _, _ := strings.Cut(s.script[s.at:], "\n")
			s.at += len(comment)
		case s.quote == 0 && (c == '\'' || c == '"'):
			s.quote = c
		case c == s.quote:
			s.quote = 0
		}
	}

	switch s.quote {
	case '\'':
		return singleQuoted
	case '"':
		return doubleQuoted
	}
	return unquoted
}
