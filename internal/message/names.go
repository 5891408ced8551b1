package message

import (
	"regexp"
	"strings"
)

// namedArgument matches a command and its first argument. web/src/commands.ts uses the same pattern and tests.
var namedArgument = regexp.MustCompile(
	`\b(berth (?:-w \S+ )?(?:(?:job|volume) )?[a-z-]+ (?:-f |(?:-a )?--array |NAME --volume )?)([\w/-]+)`)

// partSuffix matches what follows a job's name in the names of its tasks and ranks.
var partSuffix = regexp.MustCompile(`^(_\d+)?(-\d+)?$`)

// ReplaceName replaces the name of a job, or of its tasks and ranks, wherever a command in text mentions it.
// replace receives the suffix that follows the job's name, such as "_3", and returns the new argument.
func ReplaceName(text, name string, replace func(suffix string) string) string {
	return namedArgument.ReplaceAllStringFunc(text, func(command string) string {
		match := namedArgument.FindStringSubmatch(command)
		prefix := match[1]
		argument := match[2]

		suffix, hasName := strings.CutPrefix(argument, name)
		if !hasName || !partSuffix.MatchString(suffix) {
			return command
		}
		return prefix + replace(suffix)
	})
}
