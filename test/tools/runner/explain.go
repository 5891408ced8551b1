package main

import (
	"io/fs"
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// maxWhyLines is the maximum number of lines in a failure's explanation.
const maxWhyLines = 10

var (
	// crashReport matches the report of a data race or a panic, even inside a daemon's log.
	crashReport = regexp.MustCompile(`WARNING: DATA RACE|race detected|\bpanic(:|=| serving)|fatal error: `)
	// toolFailure matches the first line of a failure report from testscript, goleak or Node.js.
	toolFailure = regexp.MustCompile(`^\s*(FAIL: |goleak: |found unexpected goroutines|not ok |✖ failing tests)`)
	// messagePrefix matches the first line of a test's message, such as "    main_test.go:12: timeout".
	messagePrefix = regexp.MustCompile(`^\s+(\S+\.go):(\d+): `)
	// logCall matches source code that calls t.Log or t.Logf.
	logCall = regexp.MustCompile(`\.Logf?\(`)
)

// explainTest returns the lines of a test's output that most likely say why it failed.
func explainTest(module fs.FS, pkg, output string) []string {
	return excerpt(output, func(line string) bool { return isErrorMessage(module, pkg, line) })
}

// explainExit is like explainTest, but for a process that exited with an error.
func explainExit(output string, err error) []string {
	return excerpt(output + err.Error())
}

// excerpt returns up to maxWhyLines lines of output, starting at the first one that looks like a cause. It looks for
// crashes first, then for tool failures, and then for each of moreCauses. If nothing matches, it returns the last
// lines.
func excerpt(output string, moreCauses ...func(line string) bool) []string {
	lines := strings.FieldsFunc(output, func(r rune) bool { return r == '\n' })

	causes := append([]func(string) bool{crashReport.MatchString, toolFailure.MatchString}, moreCauses...)
	for _, isCause := range causes {
		if i := slices.IndexFunc(lines, isCause); i >= 0 {
			return lines[i:min(i+maxWhyLines, len(lines))]
		}
	}

	if len(lines) > maxWhyLines {
		return lines[len(lines)-maxWhyLines:]
	}
	return lines
}

// isErrorMessage reports whether a line of output starts a message from t.Error or t.Fatal, as opposed to t.Log. Their
// output looks the same, so it checks the line of source code that the message points to.
func isErrorMessage(module fs.FS, pkg, line string) bool {
	match := messagePrefix.FindStringSubmatch(line)
	if match == nil {
		return false
	}

	source, _ := fs.ReadFile(module, path.Join(pkg, match[1])) // empty if the file belongs to another package
	lineNumber, _ := strconv.Atoi(match[2])                    // the pattern only matches digits
	lines := strings.Split("\n"+string(source), "\n")          // padded, because line numbers start at 1
	if lineNumber >= len(lines) {
		return true // without the source, assume that it's an error
	}
	return !logCall.MatchString(lines[lineNumber])
}
