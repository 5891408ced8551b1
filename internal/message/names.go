package message

import (
	"regexp"
	"strings"
)

// namedArgument matches a command and its first argument. web/src/commands.ts uses the same pattern and tests.
var namedArgument = regexp.MustCompile(`\b(berth (?:-w \S+ )?(?:(?:job|volume) )?[a-z-]+ (?:-f |(?:-a )?--array |NAME --volume )?)([\w/-]+)`)

// partSuffix matches what follows a job's name in the names of its tasks and ranks.
var partSuffix = regexp.MustCompile(`^(_\d+)?(-\d+)?$`)

// ReplaceName replaces the name of a job, or of its tasks and ranks, wherever a command in text mentions it.
// replace receives the suffix that follows the job's name, such as "_3", and returns the new argument.
func ReplaceName(text, name string, replace func(suffix string) string) string {
	return namedArgument.ReplaceAllStringFunc(text, func(command string) string {
		m := namedArgument.FindStringSubmatch(command)
		if suffix, hasName := strings.CutPrefix(m[2], name); hasName && partSuffix.MatchString(suffix) {
			return m[1] + replace(suffix)
		}
		return command
	})
}
