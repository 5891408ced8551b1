package pid1

import (
	"encoding/json"
	"io"
	"os"
	"path/filepath"
	"strings"
	"unicode"

	"golang.org/x/sys/unix"
)

// Paths in a container.
const (
	noticePath = "/run/berth/notice.json" // says why the container is stopping; the node agent writes it before SIGTERM
	terminals  = "/dev/pts/[0-9]*"        // glob pattern
)

// notifyTerminals writes the reason that the container is stopping to every terminal that matches the glob pattern
// terminals. Otherwise, users' shells would exit with no explanation. Errors are ignored.
func notifyTerminals(noticePath, terminals string) {
	text := "berth: " + readStopReason(noticePath)
	names, _ := filepath.Glob(terminals)
	for _, name := range names {
		// Without O_NONBLOCK, a terminal whose output is stopped would block init.
		terminal, err := os.OpenFile(name, os.O_WRONLY|unix.O_NONBLOCK|unix.O_NOCTTY, 0)
		if err != nil {
			continue // the terminal was closed, or belongs to another user
		}
		_, _ = io.WriteString(terminal, "\r\n"+text+"\r\n")
		terminal.Close()
	}
}

// readStopReason returns the stop message from the agent's notice file, made safe to print to a terminal.
func readStopReason(path string) string {
	var notice struct {
		Stopping struct {
			Message string `json:"message"`
		} `json:"stopping"`
	}

	content, err := os.ReadFile(path)
	if err != nil || json.Unmarshal(content, &notice) != nil || notice.Stopping.Message == "" {
		return "container is stopping"
	}

	reason := strings.Map(func(c rune) rune {
		if unicode.IsControl(c) {
			return ' '
		}
		return c
	}, notice.Stopping.Message)
	return "container is stopping: " + reason
}
