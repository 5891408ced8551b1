package message

import (
	"regexp"
)

// WorkspaceCommands are the commands of berth that depend on a workspace, separated by "|". A test of the client
// compares them with the real commands.
const WorkspaceCommands = "admin audit|admin ledger|cache|cp|events|exec|get|image|job|keep|" +
	"key|logs|ls|member|port-forward|project|ps|restart|rm|run|secret|set|share|shell|ssh|ssh-config|ssh-key|" +
	"start|stop|sync|top|transfer|ui|up|usage|volume|wait|workspace"

var workspaceCommand = regexp.MustCompile(`(^|[ (])berth (` + WorkspaceCommands + `)\b`)

// InWorkspace adds the workspace to the commands in a text: "berth logs x" becomes "berth -w vision logs x". It is for
// texts that are read outside of berth's command line and web interface, such as mails. slug must be a valid slug of a
// workspace.
func InWorkspace(text, slug string) string {
	return workspaceCommand.ReplaceAllString(text, "${1}berth -w "+slug+" ${2}")
}
