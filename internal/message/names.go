package message

import (
	"regexp"
	"strings"
)

// namedArgument matches a command and its first argument. web/src/commands.ts has the same pattern, and the same tests.
var namedArgument = regexp.MustCompile(`\b(berth (?:-w \S+ )?(?:(?:job|volume) )?[a-z-]+ (?:-f |(?:-a )?--array |NAME --volume )?)([\w/-]+)`)

var partSuffix = regexp.MustCompile(`^(_\d+)?(-\d+)?$`)

// ReplaceName replaces the name of a job, and of its tasks and ranks, in the commands of a text. replace gets what
// follows the job's name, such as "_3".
func ReplaceName(text, name string, replace func(suffix string) string) string {
	return namedArgument.ReplaceAllStringFunc(text, func(command string) string {
		m := namedArgument.FindStringSubmatch(command)
		if suffix, hasName := strings.CutPrefix(m[2], name); hasName && partSuffix.MatchString(suffix) {
			return m[1] + replace(suffix)
		}
		return command
	})
}
