package doctor

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"

	"berth/internal/message"
	"berth/internal/words"
)

// daemonPid returns berthd's PID from the lock file in the data directory, or 0 if berthd isn't running or isn't
// visible to this process.
func (e *checker) daemonPid() int {
	lock := e.read(filepath.Join(e.DataDir, "lock"))
	pid, err := strconv.Atoi(lock)
	if err != nil {
		return 0
	}

	// The lock file outlives the daemon, so make sure that the PID is still berthd's.
	if e.read(fmt.Sprintf("/proc/%d/comm", pid)) != "berthd" {
		return 0
	}
	return pid
}

// checkMountNamespace checks that the running berthd is in the host's mount namespace, however it was started.
func (e *checker) checkMountNamespace(context.Context) {
	pid := e.daemonPid()
	if pid == 0 || e.UID != 0 {
		return // only root can read the namespaces
	}

	hostNS, hostErr := os.Readlink(e.path("/proc/1/ns/mnt"))
	daemonLink := fmt.Sprintf("/proc/%d/ns/mnt", pid)
	daemonNS, daemonErr := os.Readlink(e.path(daemonLink))
	switch {
	case hostErr != nil:
		e.warn("mount-namespace", "", "can't determine the host's mount namespace: %v", hostErr)
	case daemonErr != nil:
		e.warn("mount-namespace", "", "can't determine berthd's mount namespace: %v", daemonErr)
	case hostNS != daemonNS:
		e.fail("mount-namespace",
			"see the unit-mounts check; without systemd, make sure berthd isn't started with unshare or in a container",
			"berthd (pid %d) is in its own mount namespace, so containerd can't see its volumes", pid)
	default:
		e.ok("mount-namespace", "berthd (pid %d) is in the host mount namespace", pid)
	}
}

const socketModeFix = "chown root:berth and chmod 0660 the socket, or restart berthd; " +
	"under systemd, check berthd.socket"

// checkControlSocket checks who can use berthd's control socket, which is equivalent to root access.
func (e *checker) checkControlSocket(context.Context) {
	info, err := os.Lstat(e.path(e.Socket))
	if err != nil {
		return // checkDaemon reports a missing socket
	}

	stat, ok := info.Sys().(*syscall.Stat_t)
	mode := info.Mode().Perm()
	switch {
	case info.Mode().Type() != fs.ModeSocket || !ok:
		e.fail("control-socket", "move or delete the file", "%s isn't a socket", e.Socket)
	case mode&0o007 != 0: // open to everyone
		e.fail("control-socket", socketModeFix,
			"%s has mode %04o, so any user on this node can get root access", e.Socket, mode)
	case mode&0o070 == 0: // open only to the owner
		e.ok("control-socket", "%s is only accessible to its owner (mode %04o)", e.Socket, mode)
	default: // open to the socket's group
		name, members := e.socketGroup(stat.Gid)
		if name == "berth" || stat.Gid == 0 {
			e.ok("control-socket", "%s gives root access to group %s (members: %s)", e.Socket, name, members)
		} else {
			e.warn("control-socket", socketModeFix,
				"%s gives root access to group %s instead of berth (members: %s)", e.Socket, name, members)
		}
	}
}

// socketGroup looks up a group in /etc/group, and returns its name and members, formatted for a message.
func (e *checker) socketGroup(gid uint32) (name, members string) {
	for line := range strings.SplitSeq(e.read("/etc/group"), "\n") {
		fields := strings.Split(line, ":") // name:password:gid:members
		if len(fields) == 4 && fields[2] == fmt.Sprint(gid) {
			members = strings.ReplaceAll(fields[3], ",", ", ")
			return fields[0], cmp.Or(members, "none")
		}
	}
	return fmt.Sprint(gid), "unknown"
}

// joinState is the part of cluster.json that the checks need.
type joinState struct {
	Role    string `json:"role"`
	Address string `json:"address"` // empty if the cluster port is closed

	Successor struct {
		// Reason says why berthd has permanently stopped acting as a server, and what to do about that.
		Reason string `json:"reason"`
	} `json:"successor"`
}

func (e *checker) readJoinState() (state joinState) {
	text := e.read(filepath.Join(e.DataDir, "cluster.json"))
	_ = json.Unmarshal([]byte(text), &state) // berthd itself reports a damaged file
	return state
}

// checkDaemon asks berthd for its status, and reports on the daemon, its node, and the problems that it has found.
func (e *checker) checkDaemon(ctx context.Context) {
	var d Daemon
	err := fs.ErrNotExist // the outcome if there's no socket to ask
	hasSocket := e.exists(e.Socket)
	if hasSocket {
		ctx, cancel := context.WithTimeout(ctx, probeTimeout)
		defer cancel()
		d, err = e.Daemon(ctx)
	}

	if err != nil {
		e.explainUnreachableDaemon(hasSocket, err)
	} else {
		e.checkDaemonAnswer(d)
	}

	e.peers = d.Peers

	// Report the other problems that berthd has found. d is empty if berthd didn't answer.
	e.warnIfSet("dns", d.DNSProblem)
	e.warnIfSet("gang-network", d.GangNetworkProblem)
	for _, s := range d.Shares {
		switch {
		case s.Problem != "":
			e.warn("share-"+s.Name, "fix the share on this node, or remove its [[share]] entry from berthd.toml",
				"containers can't use share %s (%s): %s", s.Name, s.Path, s.Problem)
		case s.Note != "":
			e.ok("share-"+s.Name, "%s: %s", s.Path, s.Note)
		}
	}
}

// explainUnreachableDaemon records why berthd didn't answer. err is the error from asking it.
func (e *checker) explainUnreachableDaemon(hasSocket bool, err error) {
	// Without root, the cause may just be a lack of permission.
	if e.UID != 0 {
		if hasSocket {
			e.warn("berthd", runAsRootFix, "can't connect to berthd at %s: %v", e.Socket, err)
		} else {
			e.warn("berthd", runAsRootFix, "berthd isn't running, or you don't have access to %s", e.Socket)
		}
		return
	}

	if reason := e.readJoinState().Successor.Reason; reason != "" {
		e.fail("berthd", "", "berthd can't start: %s", reason)
		return
	}
	if !hasSocket {
		e.warn("berthd", "systemctl start berthd",
			"berthd isn't running: %s doesn't exist", e.Socket)
		return
	}
	e.fail("berthd", "check systemctl status berthd and journalctl -u berthd -e",
		"berthd isn't responding at %s: %v", e.Socket, err)
}

// checkDaemonAnswer records the first problem in berthd's status, or that there's none.
func (e *checker) checkDaemonAnswer(d Daemon) {
	switch {
	case d.IsWorker && d.Message != "": // the worker can't reach a server
		e.fail("berthd", "run 'berth admin doctor' on a server to check its firewall, and journalctl -u berthd -e here",
			"berthd %s is running, but %s", d.Version, d.Message)
	case d.AcceptCommand != "":
		e.warn("berthd", "run '"+d.AcceptCommand+"' on a server",
			"berthd %s is running, but this node's new or changed hardware is unschedulable until a cluster admin accepts it",
			d.Version)
	case d.IsWorker: // a worker doesn't know its node's status, so the remaining cases are for servers
		e.ok("berthd",
			"berthd %s is running and connected to a server (for node status, run berth admin node ls on a server)",
			d.Version)
	case d.Node == "":
		e.warn("berthd", "berth events",
			"berthd %s is running, but its node hasn't registered with the cluster yet", d.Version)
	case !d.Ready:
		e.fail("berthd", "berth admin node get "+d.Node, "berthd %s is running, but node %s isn't ready (%s): %s",
			d.Version, d.Node, words.Reason(d.Reason), d.Message)
	default:
		e.ok("berthd", "berthd %s is running and node %s is ready", d.Version, d.Node)
	}
}

// warnIfSet records problem as a warning for the named check, unless problem is empty.
func (e *checker) warnIfSet(name string, problem message.Text) {
	if problem.Message != "" {
		e.warn(name, problem.Advice, "%s", problem.Brief())
	}
}
