package main

import (
	"context"
	"crypto/ed25519"
	"crypto/sha256"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"os/signal"
	goruntime "runtime"
	"runtime/debug"
	"slices"
	"strings"
	"syscall"
	"time"

	"golang.org/x/crypto/ssh"
	"golang.org/x/sys/unix"

	"berth/runtime/diagnose"
)

// Environment variables of a member of a gang.
const (
	gangSecretVariable = "BERTH_GANG_SECRET" // #nosec G101 -- the name; all members derive their SSH keys from the value
	hostsVariable      = "BERTH_HOSTS"       // names of all members, separated by blanks
	hostFileVariable   = "BERTH_HOSTFILE"    // path of the host file
)

const (
	// maxGangLogins lets all members of the largest gang log in to one member at the same moment, several times each.
	maxGangLogins = 512
	// memberDialInterval is the time between two attempts to reach the SSH server of a member.
	memberDialInterval = 100 * time.Millisecond
	// memberWaitNotice is the time after which the log says for which member the launcher waits.
	memberWaitNotice = 10 * time.Second
)

// gangStart has the arguments of `berth-helper gang`.
type gangStart struct {
	port       string // of the SSH servers of all members
	isLauncher bool   // the command needs the SSH servers of all members
	command    []string
}

// parseGang parses the arguments of `berth-helper gang`.
func parseGang(args []string) (g gangStart, ok bool) {
	if len(args) < 4 || args[0] != "--port" {
		return g, false
	}
	g.port, args = args[1], args[2:]
	if g.isLauncher = args[0] == "--launcher"; g.isLauncher {
		args = args[1:]
	}
	g.command = args[1:]
	return g, args[0] == "--" && len(g.command) > 0
}

// runGang is the first process in a member of a gang. runGang configures the SSH client, starts the SSH server for the
// other members, and replaces this process by the command. runGang returns only after an error or SIGTERM.
func runGang(g gangStart) int {
	ctx, stop := signal.NotifyContext(context.Background(), unix.SIGTERM)
	defer stop()
	members := findMembers("/", strings.Fields(os.Getenv(hostsVariable)))
	// The next steps change files of the image. Most commands need none of these files, so an error is only printed.
	if err := configureSSHClient("/", members, g.port, os.Getenv(gangSecretVariable)); err != nil {
		fmt.Fprintln(os.Stderr, "berth: ssh to the other members of the gang won't work:", err)
	}
	if err := linkHostFile("/", os.Getenv(hostFileVariable)); err != nil {
		fmt.Fprintf(os.Stderr, "berth: DeepSpeed needs --hostfile $%s: %v\n", hostFileVariable, err)
	}
	// The server starts after the files are written, because a session may use ssh at once, as Open MPI does.
	if err := startGangServer(g.port); err != nil {
		fmt.Fprintln(os.Stderr, "berth: the SSH server for the other members of the gang can't start:", err)
		return 1
	}
	_ = os.Unsetenv(gangSecretVariable)
	if g.isLauncher {
		awaitMembers(ctx, members, g.port)
	}
	if ctx.Err() != nil {
		return 128 + int(unix.SIGTERM)
	}
	return execCommand(g.command)
}

// execCommand replaces this process by a command, and returns only after an error. Only `berth-helper init`
// inherits the capabilities of this process: other subcommands, such as sh, would pass the capabilities on to the
// programs of the user.
func execCommand(command []string) int {
	goruntime.LockOSThread() // capabilities are per thread
	var err error
	if isInit := len(command) > 1 && command[0] == os.Args[0] && command[1] == "init"; !isInit {
		err = dropCapabilities()
	}
	path, lookErr := exec.LookPath(command[0])
	if err = errors.Join(err, lookErr); err == nil {
		err = syscall.Exec(path, command, os.Environ()) // #nosec G204 -- the user's command in the user's container
	}
	fmt.Fprintf(os.Stderr, "berth: cannot run %q: %v\n", command[0], err)
	if lookErr != nil {
		return diagnose.ExitNotFound
	}
	return diagnose.ExitCannotRun
}

// startGangServer starts `berth-helper sshd --gang` with the rights of the user. The port is open when startGangServer
// returns.
func startGangServer(port string) error {
	listener, err := listenForSSH(port)
	if err != nil {
		return err
	}
	defer listener.Close()
	socket, err := listener.(*net.TCPListener).File()
	if err != nil {
		return err
	}
	defer socket.Close()
	cmd := exec.Command(os.Args[0], "sshd", "--gang") // #nosec G204 -- this program
	cmd.ExtraFiles, cmd.Stderr, cmd.SysProcAttr = []*os.File{socket}, os.Stderr, &unix.SysProcAttr{Setsid: true}
	started := make(chan error)
	go func() {
		goruntime.LockOSThread() // never unlocked, so that no other goroutine gets the thread without capabilities
		err := dropCapabilities()
		if err == nil {
			err = cmd.Start()
		}
		started <- err
	}()
	return <-started
}

// runGangServer serves SSH to the members of the gang until SIGTERM. File descriptor 3 is the listening socket.
func runGangServer() error {
	debug.SetGCPercent(20) // saves memory: the server is idle most of the time
	ctx, stop := signal.NotifyContext(context.Background(), unix.SIGTERM, unix.SIGINT, unix.SIGHUP)
	defer stop()
	secret := os.Getenv(gangSecretVariable)
	if secret == "" {
		return fmt.Errorf("%s isn't set", gangSecretVariable)
	}
	_ = os.Unsetenv(gangSecretVariable)
	socket := os.NewFile(3, "socket")
	listener, err := net.FileListener(socket)
	if err := errors.Join(err, socket.Close()); err != nil {
		return err
	}
	host, client := signerOf(gangKey(secret, hostRole)), signerOf(gangKey(secret, clientRole))
	return serveKey(ctx, listener, host, client.PublicKey(), maxGangLogins)
}

// The roles of the SSH keys of a gang.
const (
	clientRole = "client"
	hostRole   = "host"
)

// gangKey returns the SSH key for a role, which is the same in all members of a gang.
func gangKey(secret, role string) ed25519.PrivateKey {
	seed := sha256.Sum256([]byte(role + " " + secret))
	return ed25519.NewKeyFromSeed(seed[:])
}

func signerOf(key ed25519.PrivateKey) ssh.Signer {
	signer, _ := ssh.NewSignerFromKey(key) // fails only for unknown types of keys
	return signer
}

// gangMember is a member of the gang, as the hosts file of the container describes the member.
type gangMember struct {
	name    string
	address string // the name, if the hosts file lacks the member
}

// findMembers looks up names in the hosts file below root. A resolver might ask the DNS first.
func findMembers(root string, names []string) []gangMember {
	hosts, _ := os.ReadFile(root + "/etc/hosts") // a missing file counts as empty
	members := make([]gangMember, len(names))
	for i, name := range names {
		members[i] = gangMember{name, name}
		for line := range strings.Lines(string(hosts)) {
			if fields := strings.Fields(line); len(fields) > 1 && slices.Contains(fields[1:], name) {
				members[i].address = fields[0]
				break
			}
		}
	}
	return members
}

// awaitMembers waits until the SSH ports of all members are open, or ctx ends. The wait needs no time limit: if a member
// can't start or ends, the cluster stops the whole gang.
func awaitMembers(ctx context.Context, members []gangMember, port string) {
	dialer := net.Dialer{Timeout: time.Second}
	for _, m := range members {
		notice := time.AfterFunc(memberWaitNotice, func() {
			fmt.Fprintf(os.Stderr, "berth: the command starts when %s accepts SSH connections; berth explain %[1]s shows the state of the member\n", m.name)
		})
		for ctx.Err() == nil {
			if conn, err := dialer.DialContext(ctx, "tcp", net.JoinHostPort(m.address, port)); err == nil {
				conn.Close()
				break
			}
			time.Sleep(memberDialInterval)
		}
		notice.Stop()
	}
}
