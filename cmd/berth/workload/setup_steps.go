package workload

import (
	"crypto/sha256"
	"fmt"
	"strings"

	"mvdan.cc/sh/v3/syntax"

	"berth/model/setupcache"
)

// splitIntoSteps divides an incremental setup into steps. It returns the user's script, made strict and with a
// checkpoint between its steps, and a checksum of each step. rootScript is the first step, unless it's empty.
func splitIntoSteps(rootScript, script string) (edited string, checksums []string) {
	addStep := func(user, commands string) {
		sum := sha256.Sum256([]byte(user + " " + strings.TrimSpace(commands)))
		checksums = append(checksums, fmt.Sprintf("%.16x", sum))
	}

	if rootScript != "" {
		addStep("root", rootScript)
	}
	if script == "" {
		return "", checksums
	}

	// A setup always runs with set -e, and that line shouldn't count as a finished step.
	script = strings.TrimPrefix(script, "set -e\n")

	checkpoints := map[uint]string{}
	var stepStart uint
	for _, offset := range commandStarts(script) {
		if len(checksums)+1 == setupcache.MaxSteps {
			break // the rest is one step
		}
		addStep("user", script[stepStart:offset])
		checkpoints[offset] = setupcache.Checkpoint(len(checksums))
		stepStart = offset
	}
	addStep("user", script[stepStart:])

	return editScript(script, checkpoints), checksums
}

// commandStarts returns the offsets of a script's top-level commands that start a line, except for the first command.
func commandStarts(script string) []uint {
	file, err := syntax.NewParser().Parse(strings.NewReader(script), "")
	if err != nil {
		return nil // the shell will report the syntax error
	}

	var offsets []uint
	for i, statement := range file.Stmts {
		// Any heredoc of an earlier line has ended by now, so the text before the offset is a complete step.
		if i > 0 && statement.Pos().Col() == 1 {
			offsets = append(offsets, statement.Pos().Offset())
		}
	}
	return offsets
}
