package message

import (
	"regexp"
)

// WorkspaceCommands lists the berth commands that act on a workspace, separated by "|". A test in the client checks
// it against the real commands.
const WorkspaceCommands = "admin audit|admin ledger|cache|cp|events|exec|get|image|job|keep|" +
	"key|logs|ls|member|port-forward|project|ps|restart|rm|run|secret|set|share|shell|sleep|ssh|ssh-config|ssh-key|" +
	"start|stop|sync|top|transfer|ui|up|usage|volume|wait|workspace"

var workspaceCommand = regexp.MustCompile(`(^|[ (])berth (` + WorkspaceCommands + `)\b`)

// InWorkspace adds the workspace to each command in text, so "berth logs x" becomes "berth -w vision logs x". Use it
// for text that is read outside the CLI and web UI, such as email. slug must be a valid workspace slug.
func InWorkspace(text, slug string) string {
	return workspaceCommand.ReplaceAllString(text, "${1}berth -w "+slug+" ${2}")
}
