package workload

import (
	"crypto/sha256"
	"fmt"
	"strings"

	"mvdan.cc/sh/v3/syntax"

	"berth/model/setupcache"
)

// An incremental setup can start from the image of an earlier setup that began with the same commands, even one that
// failed partway. For that, its scripts are divided into steps. Each step has a checksum, by which setups are
// compared. Between two steps goes a checkpoint, which is shell code that records how many steps have finished.

// splitIntoSteps returns script with checkpoints and the edits of strictScript, and the checksum of each step.
// rootScript, which runs first and as root, is a single step unless it's empty.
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

	// A setup always runs with set -e, so drop that line rather than count it as a step.
	script = strings.TrimPrefix(script, "set -e\n")

	// Each command's start ends the step before it.
	checkpoints := map[uint]string{} // keyed by offset in script
	var stepStart uint
	for _, offset := range commandStarts(script) {
		if oneStepLeft := len(checksums) == setupcache.MaxSteps-1; oneStepLeft {
			break // the rest of the script becomes that step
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
		// Never split within a line. In "cat <<EOF; b", the heredoc's text comes after b, but belongs to cat's step.
		startsLine := statement.Pos().Col() == 1
		if i > 0 && startsLine {
			offsets = append(offsets, statement.Pos().Offset())
		}
	}
	return offsets
}
