package message

import (
	"regexp"
	"strings"
)

// namedArgument matches a berth command, such as "berth logs train". The first group is everything before the first
// argument, and the second is that argument. web/src/commands.ts uses the same pattern and test cases.
var namedArgument = regexp.MustCompile(
	`\b(berth (?:-w \S+ )?(?:(?:job|volume) )?[a-z-]+ (?:-f |(?:-a )?--array |NAME --volume )?)([\w/-]+)`)

// partSuffix matches what can follow a job's name to identify part of the job: "_3" for a task of a job array, "-1" for
// a rank (one member of a multi-node job), or both.
var partSuffix = regexp.MustCompile(`^(_\d+)?(-\d+)?$`)

// ReplaceName rewrites the berth commands in text whose argument is the named job, or one of its tasks or ranks.
// replace receives the suffix that follows the job's name, such as "_3" or "", and returns the new argument.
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
