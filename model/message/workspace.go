package message

import (
	"regexp"
	"strings"
)

// WorkspaceCommands are the commands of berth that depend on a workspace. A test of the client compares them with the
// real commands.
const WorkspaceCommands = "audit cp events exec explain image instance job key ledger logs ls member placement " +
	"port-forward project ps restart rm run runs secret set share shell ssh ssh-config ssh-key start stop top ui up " +
	"usage volume workspace"

var workspaceCommand = regexp.MustCompile(`(^|[ (])berth (` + strings.ReplaceAll(WorkspaceCommands, " ", "|") + `)\b`)

// InWorkspace adds the workspace to the commands in a text: "berth logs x" becomes "berth -w vision logs x". It is for
// texts that are read outside of berth's command line and web interface, such as mails. slug must be a valid slug of a
// workspace.
func InWorkspace(text, slug string) string {
	return workspaceCommand.ReplaceAllString(text, "${1}berth -w "+slug+" ${2}")
}
