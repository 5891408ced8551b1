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

// terminalDrainTime limits reads of a terminal after the exit of its process. Other
// processes may keep the terminal open.
const terminalDrainTime = 200 * time.Millisecond

// sessionProcess is the shell or command of a session. sessionProcess leads its own
// Unix session.
type sessionProcess struct {
	cmd            *exec.Cmd
	master         *os.File // nil: without a terminal
	stdin          *os.File // writing end of a pipe; nil with a terminal
	stdout, stderr *os.File // reading ends; nil with a terminal
}

// startProcess starts the shell of the account. The shell runs the command, or is interactive if
// the command is empty. The shell isn't a login shell, because the profile of a distribution
// would replace the PATH of the image.
func (x *session) startProcess(command string) (*sessionProcess, error) {
	shell := x.server.account.Shell
	cmd := exec.Command(shell)
	cmd.Args[0] = path.Base(shell)
	if command != "" {
		cmd.Args = append(cmd.Args, "-c", command)
	}

	cmd.Env, cmd.Dir = x.environment(), x.server.account.Directory()
	activate.HookShell(cmd)
	cmd.SysProcAttr = &unix.SysProcAttr{Setsid: true}
	p := &sessionProcess{cmd: cmd}
	start := p.startPiped
	if x.terminal != "" {
		start = func() (err error) {
			p.master, err = pty.Start(cmd, x.size, "SSH_TTY")
			return err
		}
	}

	if err := start(); err != nil {
		return nil, fmt.Errorf("run %s: %w", shell, err)
	}
	return p, nil
}

// startPiped starts the process without a terminal. startPiped creates the pipes itself, because exec.Cmd closes its
// pipes when the process exits, and a background process may still write to them.
func (p *sessionProcess) startPiped() (err error) {
	var stdin, stdout, stderr *os.File // the ends of the pipes that the process gets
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
		_ = file.Close() // os.ErrInvalid for nil
	}
}

// serve copies input and output, and sends the exit status as soon as the process has exited. serve closes the
// channel at the end of the output, which may come later: without a terminal, programs that the process has left in
// the background can still write.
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

// explainFailure tells the client what is wrong with the scripts and programs of the ended command.
func (p *sessionProcess) explainFailure(channel ssh.Channel) {
	lineEnd := "\n"
	if p.master != nil {
		lineEnd = "\r\n"
	}
	if sentence := diagnose.Explain(p.cmd.Args, p.cmd.ProcessState.ExitCode()); sentence != "" {
		fmt.Fprint(channel.Stderr(), "berth: ", sentence, lineEnd)
	}
}

// sendStatus sends the exit status of the ended process, or the signal that has ended the process.
func (p *sessionProcess) sendStatus(channel ssh.Channel) {
	status := unix.WaitStatus(p.cmd.ProcessState.Sys().(syscall.WaitStatus))
	if !slices.Contains(sshSignals, status.Signal()) {
		sendExitCode(channel, diagnose.ShellCode(status))
		return
	}
	_, _ = channel.SendRequest("exit-signal", false, ssh.Marshal(struct {
		Name          string
		Core          bool
		Message, Lang string
	}{Name: strings.TrimPrefix(unix.SignalName(status.Signal()), "SIG"), Core: status.CoreDump()}))
}

func sendExitCode(channel ssh.Channel, code int) {
	_, _ = channel.SendRequest("exit-status", false, ssh.Marshal(struct{ Status uint32 }{uint32(code)}))
}

// disconnect closes the terminal or the pipes of the process, and, like OpenSSH's server, sends no signals. When a
// terminal closes, the kernel sends SIGHUP to the shell and to the foreground job. Without a terminal, a process
// continues until it reads the end of its input or writes to the closed pipes.
func (p *sessionProcess) disconnect() {
	closeFiles(p.master, p.stdin, p.stdout, p.stderr)
}
