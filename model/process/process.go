// Package process describes processes that run in a container alongside its main command.
package process

import (
	"io"
	"strings"
)

// ExecSpec describes a process to run in a container.
type ExecSpec struct {
	Command []string `json:"command,omitempty"`
	// SSH serves SSH to a single client on the standard streams, instead of running Command.
	SSH      bool         `json:"ssh,omitempty"`
	Env      []EnvVar     `json:"env,omitempty"` // overrides the container's environment
	Dir      string       `json:"dir,omitempty"` // working directory, or empty to use the container's
	User     string       `json:"user,omitempty" doc:"USER or USER:GROUP, as names in the container or numeric IDs (default: the image's user)"`
	Terminal bool         `json:"terminal,omitempty"`
	Size     TerminalSize `json:"size,omitzero"`
}

// HelperPath is the path of berth-helper, the utility program that berth adds to every container.
const HelperPath = "/.berth/helper"

// ActivateDir holds the shell hooks that activate the container's environment, such as a Python virtual environment, in
// each new shell. See package guest/activate.
const ActivateDir = "/.berth/activate"

// ActivateAtPrompt is a NAME=VALUE setting that makes an interactive bash run the hooks in ActivateDir after .bashrc.
const ActivateAtPrompt = "PROMPT_COMMAND=. " + ActivateDir + "/once.sh 2>/dev/null"

// ResultsPath is the directory that a job writes its results to. It's the value of $BERTH_RESULTS in every container.
const ResultsPath = "/.berth/results"

// HelperExitNoSpace is the exit code of "berth-helper tar-in" when the disk is full.
const HelperExitNoSpace = 28 // ENOSPC

// ShellCommand returns a command that starts the container's shell with the given arguments. The shell is bash if the
// image has it, and sh otherwise.
func ShellCommand(args ...string) []string { return append([]string{HelperPath, "sh"}, args...) }

// InKeptTerminal returns a spec that attaches to the named terminal, which outlives the connection like a tmux session.
// s.Command runs only if the container has no terminal with that name yet. If s has no command, the returned spec
// closes the terminal instead.
func (s ExecSpec) InKeptTerminal(name string) ExecSpec {
	s.Command = append([]string{HelperPath, "terminal", name}, s.Command...)
	s.Terminal = true
	return s
}

// IsKeptTerminal reports whether s was returned by InKeptTerminal.
func (s ExecSpec) IsKeptTerminal() bool {
	return len(s.Command) > 2 && s.Command[0] == HelperPath && s.Command[1] == "terminal"
}

// EnvVar is an environment variable. In a template, Value can refer to a template variable as ${name}.
type EnvVar struct {
	Name   string `json:"name" cbor:"1,keyasint"`
	Value  string `json:"value" cbor:"2,keyasint"`
	Expand bool   `json:"expand,omitempty" cbor:"990,keyasint,omitempty" doc:"replace $NAME in the value with the container's or image's variable"`

	// Secret isn't stored. A stored variable is secret if it has Sealed. See package sealedenv.
	Secret bool `json:"secret,omitempty" cbor:"-" doc:"store the value encrypted, and show it as [redacted]; implied if the name or value looks like a credential"`
	// Sealed is the encrypted value, as "KEYID_BASE64". In the state, Value is then empty.
	Sealed string `json:"sealed,omitempty" cbor:"991,keyasint,omitempty" since:"2" doc:"in an instance's overrides, the encrypted value; the owner can send it in place of the value"`
}

// SealingKey returns the ID of the key that Sealed is encrypted with.
func (v EnvVar) SealingKey() string {
	id, _, _ := strings.Cut(v.Sealed, "_")
	return id
}

// NeedsExpansion reports whether the value refers to other variables. A search path that extends itself, such as
// PATH=/opt/bin:$PATH, can't be meant literally, so it doesn't need Expand.
func (v EnvVar) NeedsExpansion() bool {
	if v.Expand {
		return true
	}
	if !IsSearchPath(v.Name) {
		return false
	}
	return strings.Contains(v.Value, "$"+v.Name) || strings.Contains(v.Value, "${"+v.Name)
}

// IsSearchPath reports whether a variable is named like PATH, PYTHONPATH or LD_LIBRARY_PATH.
func IsSearchPath(name string) bool { return strings.HasSuffix(name, "PATH") }

// TerminalSize is the size of a terminal in characters.
type TerminalSize struct {
	Columns uint16 `json:"columns"`
	Rows    uint16 `json:"rows"`
}

// ExecStreams are the standard streams of a process. A nil reader provides no input, and a nil writer discards output.
type ExecStreams struct {
	Stdin          io.Reader
	Stdout, Stderr io.Writer
	Resize         <-chan TerminalSize // new terminal sizes, read until the process exits
}
