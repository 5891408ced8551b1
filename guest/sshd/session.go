package sshd

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"sync/atomic"

	"github.com/pkg/sftp"
	"golang.org/x/crypto/ssh"
	"golang.org/x/sys/unix"

	"berth/guest/pty"
)

// session is an SSH session channel with at most one process.
type session struct {
	server  *sshServer
	client  *ssh.ServerConn
	channel ssh.Channel

	// agents listens on the socket in the container that is forwarded to the client's SSH agent (ssh -A).
	agents *listeners
	// terminal is the value of TERM, or empty if the client didn't request a terminal.
	terminal string
	size     pty.WindowSize
	// env holds the variables that the client's requests have set, in the form NAME=VALUE.
	env []string
	// started is set once a process or SFTP has been started.
	started bool

	// process is nil until a process is started, and stays nil in an SFTP session.
	process atomic.Pointer[sessionProcess]
}

// These limit the environment variables that a client can set.
const (
	maxEnvCount = 256
	maxEnvValue = 64 << 10
)

var envNamePattern = regexp.MustCompile(`^[A-Za-z_][A-Za-z0-9_]*$`)

// serveSession accepts a session channel and handles its requests until the channel closes.
func (s *sshServer) serveSession(ctx context.Context, client *ssh.ServerConn, offer ssh.NewChannel) {
	channel, requests, err := offer.Accept()
	if err != nil {
		return
	}

	ctx, cancel := context.WithCancel(ctx)
	x := &session{server: s, client: client, channel: channel, agents: newListeners(client)}

	// These run in reverse order, so ctx is canceled before closeAll waits for the agent connections to end.
	defer x.agents.closeAll()
	defer cancel()
	defer func() { _ = channel.Close() }()
	defer context.AfterFunc(ctx, x.disconnect)()
	defer x.disconnect()

	for request := range requests {
		ok := x.handle(ctx, request)
		if request.WantReply {
			_ = request.Reply(ok, nil)
		}
		if ok {
			x.serveStarted(request.Type)
		}
	}
}

// handle carries out a request and reports whether it succeeded. Work that has to wait until the reply is sent
// belongs in serveStarted.
func (x *session) handle(ctx context.Context, request *ssh.Request) bool {
	switch request.Type {
	case "env":
		var variable struct{ Name, Value string }
		if err := ssh.Unmarshal(request.Payload, &variable); err != nil {
			return false
		}
		overLimit := len(x.env) == maxEnvCount || len(variable.Value) > maxEnvValue
		if overLimit || !envNamePattern.MatchString(variable.Name) {
			return false
		}
		x.env = append(x.env, variable.Name+"="+variable.Value)
		return true

	case "pty-req":
		var asked struct {
			Term                         string
			Columns, Rows, Width, Height uint32
			Modes                        string
		}
		if err := ssh.Unmarshal(request.Payload, &asked); err != nil || x.started {
			return false
		}
		x.terminal = cmp.Or(asked.Term, "dumb")
		x.size = pty.WindowSize{Columns: asked.Columns, Rows: asked.Rows, Width: asked.Width, Height: asked.Height}
		return true

	case "auth-agent-req@openssh.com":
		return x.forwardAgent(ctx)

	case "window-change":
		var size pty.WindowSize
		if err := ssh.Unmarshal(request.Payload, &size); err != nil {
			return false
		}
		return x.resize(size)

	case "signal":
		var asked struct{ Name string }
		if err := ssh.Unmarshal(request.Payload, &asked); err != nil {
			return false
		}
		return x.signal(asked.Name)

	case "shell":
		return x.start("")

	case "exec":
		var asked struct{ Command string }
		if err := ssh.Unmarshal(request.Payload, &asked); err != nil || asked.Command == "" {
			return false
		}
		return x.start(asked.Command)

	case "subsystem":
		var asked struct{ Name string }
		if err := ssh.Unmarshal(request.Payload, &asked); err != nil {
			return false
		}
		if asked.Name != "sftp" || x.started {
			return false
		}
		x.started = true
		return true
	}
	return false
}

// start starts the session's process, and reports whether it succeeded. An empty command starts an interactive shell.
func (x *session) start(command string) bool {
	if x.started {
		return false
	}

	process, err := x.startProcess(command)
	if err != nil {
		fmt.Fprintf(x.channel.Stderr(), "berth: %v\n", err)
		return false
	}

	x.process.Store(process)
	x.started = true
	return true
}

// serveStarted starts serving the process or SFTP session that a successful request started. It ignores other types
// of request. Call it after sending the reply.
func (x *session) serveStarted(requestType string) {
	switch requestType {
	case "shell", "exec":
		go x.process.Load().serve(x.channel)
	case "subsystem":
		go x.serveSFTP()
	}
}

func (x *session) serveSFTP() {
	defer func() { _ = x.channel.Close() }()

	// Relative paths resolve against the home directory, which is this process's working directory. Don't use
	// WithServerWorkingDirectory: it would make the targets of new symlinks absolute.
	server, err := sftp.NewServer(x.channel)
	if err != nil {
		return
	}
	defer func() { _ = server.Close() }()

	code := 0
	if err := server.Serve(); err != nil {
		code = 1
	}
	sendExitCode(x.channel, code)
}

// resize records the window size and applies it to the process's terminal, if any. It reports whether it succeeded.
func (x *session) resize(size pty.WindowSize) bool {
	x.size = size
	p := x.process.Load()
	if p == nil || p.master == nil {
		return true
	}
	return size.Apply(p.master) == nil
}

// sshSignals are the signals of RFC 4254, section 6.10.
var sshSignals = []unix.Signal{
	unix.SIGABRT, unix.SIGALRM, unix.SIGFPE, unix.SIGHUP, unix.SIGILL, unix.SIGINT, unix.SIGKILL,
	unix.SIGPIPE, unix.SIGQUIT, unix.SIGSEGV, unix.SIGTERM, unix.SIGUSR1, unix.SIGUSR2,
}

// signal sends the session's process a signal, named as in RFC 4254, and reports whether it was delivered.
func (x *session) signal(name string) bool {
	number := unix.SignalNum("SIG" + name)
	p := x.process.Load()
	if p == nil || !slices.Contains(sshSignals, number) {
		return false
	}
	return p.cmd.Process.Signal(number) == nil
}

// disconnect detaches the session's process, if any, from the client.
func (x *session) disconnect() {
	if p := x.process.Load(); p != nil {
		p.disconnect()
	}
}

// environment returns the account's variables, then the connection's, then those that the client set.
// If a name appears more than once, the last value wins.
func (x *session) environment() []string {
	env := x.server.account.Environment()

	// These are always TCP addresses, so splitting them can't fail.
	clientHost, clientPort, _ := net.SplitHostPort(x.client.RemoteAddr().String())
	serverHost, serverPort, _ := net.SplitHostPort(x.client.LocalAddr().String())
	env = append(env, "SSH_CONNECTION="+clientHost+" "+clientPort+" "+serverHost+" "+serverPort)

	if x.terminal != "" {
		env = append(env, "TERM="+x.terminal)
	}
	return append(env, x.env...)
}

// forwardAgent gives the session's processes access to the client's SSH agent.
func (x *session) forwardAgent(ctx context.Context) bool {
	if len(x.agents.open) > 0 { // a session has only one socket
		return false
	}

	dir, err := os.MkdirTemp("", "berth-agent-") // mode 0700 keeps other users out
	if err != nil {
		return false
	}
	context.AfterFunc(ctx, func() { _ = os.RemoveAll(dir) })

	socket := filepath.Join(dir, "agent")
	err = x.agents.listenUnix(ctx, socket, func(net.Conn) (string, []byte) { return "auth-agent@openssh.com", nil })
	if err != nil {
		return false
	}

	x.env = append(x.env, "SSH_AUTH_SOCK="+socket)
	return true
}
