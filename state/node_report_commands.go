package state

import (
	"regexp"
	"slices"
	"strings"

	"berth/gpu"
	"berth/internal/message"
	"berth/model"
	"berth/state/memdb"
)

// A node's message about a problem can suggest a command, which the web UI offers to admins for copying. A compromised node
// must not use this to get other commands run, so only tests and repairs of its own hardware are stored as commands.

// nodeCommand matches the allowed commands that name a node. The group is the name.
var nodeCommand = regexp.MustCompile(`^berth admin (?:node check|device repair) ([^ /]+)(?:/\d+)?(?: --reboot)?$`)

func isAboutOwnHardware(in memdb.Reader, node, command string) bool {
	lastWord := command[strings.LastIndex(command, " ")+1:]
	if command == "berth admin device clear "+lastWord {
		d := devices.Get(in, "id", lastWord)
		return d != nil && d.Node == node
	}
	match := nodeCommand.FindStringSubmatch(command)
	return match != nil && match[1] == nodeName(in, node)
}

// withSafeCommand returns a message of a node as it is stored: its command has the name of the node, or is removed.
func withSafeCommand(in memdb.Reader, node string, text message.Text) message.Text {
	if text.Command == "" {
		return text
	}
	text = text.Fill(gpu.NodePlaceholder, nodeName(in, node))
	if !isAboutOwnHardware(in, node, text.Command) {
		text.Command = ""
	}
	return text
}

// healthWithSafeCommands applies withSafeCommand to a copy of a report about a GPU.
func healthWithSafeCommands(in memdb.Reader, node string, h model.DeviceHealth) model.DeviceHealth {
	h.Text = withSafeCommand(in, node, h.Text)
	h.Notices = slices.Clone(h.Notices)
	for i, notice := range h.Notices {
		h.Notices[i].Text = withSafeCommand(in, node, notice.Text)
	}
	return h
}
