package sshd

import (
	"fmt"
	"io"
	"os"
	"os/exec"
	"path"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"golang.org/x/crypto/ssh"
	"golang.org/x/sys/unix"

	"berth/guest/activate"
	"berth/guest/pty"
	"berth/runtime/diagnose"
)

// terminalDrainTime is how long to keep reading a terminal after its process exits. Waiting for EOF could take
// forever, because other processes may keep the terminal open.
const terminalDrainTime = 200 * time.Millisecond

// sessionProcess is the shell or command of an SSH session. It's the leader of its own Unix session.
type sessionProcess struct {
	cmd *exec.Cmd

	// master is the server's end of the process's pseudoterminal, or nil if the process has no terminal.
	master *os.File

	// These are the server's ends of the process's pipes. They're nil if the process has a terminal.
	stdin          *os.File
	stdout, stderr *os.File
}

// startProcess runs command in the account's shell, or starts an interactive shell if command is empty.
// The shell isn't a login shell, because the distribution's profile would overwrite the container image's PATH.
func (x *session) startProcess(command string) (*sessionProcess, error) {
	shell := x.server.account.Shell
	cmd := exec.Command(shell)
	cmd.Args[0] = path.Base(shell)
	if command != "" {
		cmd.Args = append(cmd.Args, "-c", command)
	}

	cmd.Env = x.environment()
	cmd.Dir = x.server.account.Directory()
	activate.HookShell(cmd) // make the shell activate the container's environment
	cmd.SysProcAttr = &unix.SysProcAttr{Setsid: true}

	p := &sessionProcess{cmd: cmd}
	var err error
	if x.terminal != "" {
		p.master, err = pty.Start(cmd, x.size, "SSH_TTY")
	} else {
		err = p.startPiped()
	}
	if err != nil {
		return nil, fmt.Errorf("run %s: %w", shell, err)
	}
	return p, nil
}

// startPiped starts the process without a terminal. It creates the pipes itself, because exec.Cmd closes its pipes
// when the process exits, and a background process may still be writing to them.
func (p *sessionProcess) startPiped() (err error) {
	var stdin, stdout, stderr *os.File // the child's ends of the pipes
	defer func() {
		closeFiles(stdin, stdout, stderr)
		if err != nil {
			p.disconnect()
		}
	}()

	if stdin, p.stdin, err = os.Pipe(); err != nil {
		return err
	}
	if p.stdout, stdout, err = os.Pipe(); err != nil {
		return err
	}
	if p.stderr, stderr, err = os.Pipe(); err != nil {
		return err
	}

	p.cmd.Stdin = stdin
	p.cmd.Stdout = stdout
	p.cmd.Stderr = stderr
	return p.cmd.Start()
}

// closeFiles closes files, some of which may be nil.
func closeFiles(files ...*os.File) {
	for _, file := range files {
		_ = file.Close() // a nil file just returns os.ErrInvalid
	}
}

// serve copies input and output, and sends the exit status as soon as the process exits. It closes the channel once
// the output ends, which may be later: without a terminal, background processes can keep writing.
func (p *sessionProcess) serve(channel ssh.Channel) {
	defer func() { _ = channel.Close() }()
	defer p.disconnect()

	var output sync.WaitGroup
	defer output.Wait()

	if p.master != nil {
		go func() { _, _ = io.Copy(p.master, channel) }()
		output.Go(func() { _, _ = io.Copy(channel, p.master) })
	} else {
		go func() {
			_, _ = io.Copy(p.stdin, channel)
			p.stdin.Close()
		}()
		output.Go(func() { _, _ = io.Copy(channel, p.stdout) })
		output.Go(func() { _, _ = io.Copy(channel.Stderr(), p.stderr) })
	}

	_ = p.cmd.Wait() // sendStatus reads the result
	p.explainFailure(channel)
	p.sendStatus(channel)
	if p.master != nil {
		_ = p.master.SetReadDeadline(time.Now().Add(terminalDrainTime))
	}
}

// explainFailure tells the client why the command failed, if the cause is a recognizable problem with a script or
// program that the command runs. Otherwise, it prints nothing.
func (p *sessionProcess) explainFailure(channel ssh.Channel) {
	lineEnd := "\n"
	if p.master != nil {
		lineEnd = "\r\n"
	}

	sentence := diagnose.Explain(p.cmd.Args, p.cmd.ProcessState.ExitCode())
	if sentence != "" {
		fmt.Fprint(channel.Stderr(), "berth: ", sentence, lineEnd)
	}
}

// sendStatus sends the client the process's exit code, or the signal that killed it.
func (p *sessionProcess) sendStatus(channel ssh.Channel) {
	status := unix.WaitStatus(p.cmd.ProcessState.Sys().(syscall.WaitStatus))

	// SSH can name only some signals. Report any other signal, like a normal exit, as a shell-style exit code.
	if !slices.Contains(sshSignals, status.Signal()) {
		sendExitCode(channel, diagnose.ShellCode(status))
		return
	}

	payload := struct {
		Name          string
		Core          bool
		Message, Lang string
	}{
		Name: strings.TrimPrefix(unix.SignalName(status.Signal()), "SIG"),
		Core: status.CoreDump(),
	}
	_, _ = channel.SendRequest("exit-signal", false, ssh.Marshal(payload)) // the client may be gone
}

func sendExitCode(channel ssh.Channel, code int) {
	payload := struct{ Status uint32 }{uint32(code)}
	_, _ = channel.SendRequest("exit-status", false, ssh.Marshal(payload)) // the client may be gone
}

// disconnect closes the process's terminal or pipes. Like OpenSSH's server, it sends no signals. When a terminal
// closes, the kernel sends SIGHUP to the shell and the foreground job. Without a terminal, the process keeps running
// until it reads EOF or writes to a closed pipe.
func (p *sessionProcess) disconnect() {
	closeFiles(p.master, p.stdin, p.stdout, p.stderr)
}
