package main

import (
	"io/fs"
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// maxWhyLines is the length of the explanation of a failure.
const maxWhyLines = 10

var (
	// crash matches the report of a data race or a panic, also inside the log of a daemon.
	crash = regexp.MustCompile(`WARNING: DATA RACE|race detected|\bpanic(:|=| serving)|fatal error: `)
	// toolFailure matches the line with which testscript, goleak and Node.js begin to describe a failure.
	toolFailure = regexp.MustCompile(`^\s*(FAIL: |goleak: |found unexpected goroutines|not ok |✖ failing tests)`)
	// message matches the first line of a message of a test, such as "    main_test.go:12: timeout".
	message = regexp.MustCompile(`^\s+(\S+\.go):(\d+): `)
	logCall = regexp.MustCompile(`\.Logf?\(`)
)

// explainTest returns the lines of a test's output that most likely say why the test has failed.
func explainTest(module fs.FS, pkg, output string) []string {
	return excerpt(output, func(line string) bool { return isErrorMessage(module, pkg, line) })
}

// explainExit is explainTest for a process that has ended with an error.
func explainExit(output string, err error) []string { return excerpt(output + err.Error()) }

// excerpt returns the lines from the first one that tells a cause, or else the last lines.
func excerpt(output string, moreCauses ...func(line string) bool) []string {
	lines := strings.FieldsFunc(output, func(r rune) bool { return r == '\n' })
	for _, isCause := range append([]func(string) bool{crash.MatchString, toolFailure.MatchString}, moreCauses...) {
		if i := slices.IndexFunc(lines, isCause); i >= 0 {
			return lines[i:min(i+maxWhyLines, len(lines))]
		}
	}
	return lines[max(len(lines)-maxWhyLines, 0):]
}

// isErrorMessage reports whether a line begins a message that doesn't come from t.Log. Only the source tells the
// difference.
func isErrorMessage(module fs.FS, pkg, line string) bool {
	place := message.FindStringSubmatch(line)
	if place == nil {
		return false
	}
	source, _ := fs.ReadFile(module, path.Join(pkg, place[1])) // empty if the file belongs to another package
	number, _ := strconv.Atoi(place[2])
	lines := strings.Split("\n"+string(source), "\n") // the first line has the number 1
	return number >= len(lines) || !logCall.MatchString(lines[number])
}
