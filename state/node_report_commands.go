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

// When a node reports a problem, it can suggest a shell command, which the web UI shows for admins to copy. A
// compromised node must not be able to trick admins into running something harmful, so the command is stored only if it
// tests, repairs or clears the node's own hardware.

// nodeCommand matches the allowed commands that take a node name, and captures the name.
var nodeCommand = regexp.MustCompile(`^berth admin (?:node check|device repair) ([^ /]+)(?:/\d+)?(?: --reboot)?$`)

// isAboutOwnHardware reports whether command is one that the node is allowed to suggest.
func isAboutOwnHardware(in memdb.Reader, node, command string) bool {
	// "device clear" takes a device UUID. The other allowed commands take a node name.
	lastWord := command[strings.LastIndex(command, " ")+1:]
	if command == "berth admin device clear "+lastWord {
		d := devices.Get(in, "id", lastWord)
		return d != nil && d.Node == node
	}

	match := nodeCommand.FindStringSubmatch(command)
	return match != nil && match[1] == nodeName(in, node)
}

// withSafeCommand prepares a node's message for storage. It replaces the placeholder for the node's name, and drops the
// suggested command unless isAboutOwnHardware allows it.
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

// healthWithSafeCommands returns a copy of a GPU health report with withSafeCommand applied to all its messages.
func healthWithSafeCommands(in memdb.Reader, node string, h model.DeviceHealth) model.DeviceHealth {
	h.Text = withSafeCommand(in, node, h.Text)
	h.Notices = slices.Clone(h.Notices)
	for i, notice := range h.Notices {
		h.Notices[i].Text = withSafeCommand(in, node, notice.Text)
	}
	return h
}
