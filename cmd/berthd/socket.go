package main

import (
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"os"
	"os/user"
	"path/filepath"
	"strconv"
	"sync"
	"syscall"
	"time"

	"github.com/coreos/go-systemd/v22/activation"

	"berth/api"
	"berth/internal/message"
	"berth/model"
)

// controlGroup is the group whose members may use the control socket, which gives them root's
// power on this host.
const controlGroup = "berth"

// reportTime is how long a failed berthd answers waiting clients before it exits.
const reportTime = 500 * time.Millisecond

// inheritedSockets returns the sockets from systemd. The files stay open, because berthd can restart without a new
// process.
var inheritedSockets = sync.OnceValue(func() []*os.File { return activation.Files(true /* unsetEnv */) })

// listenControl returns the control socket of systemd, or a new one: 0660 root:berth, or 0600
// root if the group doesn't exist.
func listenControl(path string) (net.Listener, error) {
	if l, err := listenInherited(); l != nil || err != nil {
		return l, err
	}
	return listenUnix("control socket", path, allowControlGroup)
}

// listenInherited returns the control socket of systemd, or nil if there is none.
func listenInherited() (net.Listener, error) {
	for _, file := range inheritedSockets() {
		l, err := net.FileListener(file) // Close of such a listener doesn't delete the socket file
		if err != nil {
			return nil, fmt.Errorf("use systemd socket %s: %w", file.Name(), err)
		}
		if l.Addr().Network() == "unix" {
			return l, nil
		}
		_ = l.Close() // error ignored: the listener is only a copy
	}
	return nil, nil
}

// reportFailure tells the clients that are waiting at systemd's socket why berthd is exiting. systemd keeps their
// connections across restarts, so they would otherwise hang for as long as berthd keeps failing.
func reportFailure(failure error) {
	l, _ := listenInherited() // error ignored: the failure is logged either way
	if l == nil {
		return
	}

	why := message.Of(failure)
	answer := model.Errorf(model.CodeUnavailable, "berthd failed and is restarting: %s", why.Brief()).
		Advise("%s", cmp.Or(why.Advice, "To see its log: journalctl -u berthd"))

	server := &http.Server{
		ReadHeaderTimeout: reportTime,
		Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			api.WriteError(w, r, answer)
		}),
	}

	time.AfterFunc(reportTime, func() { _ = server.Close() })
	_ = server.Serve(l)
}

// listenAPISocket returns the API socket, which is beside the control socket. Every user of this
// host may connect, and needs an API key. Only root can create the socket in its directory, so no other user can listen
// there and collect API keys while berthd is stopped.
func listenAPISocket(control string) (net.Listener, error) {
	path := filepath.Join(filepath.Dir(control), "api.sock")
	return listenUnix("API socket", path, func(path string) error { return os.Chmod(path, 0o666) }) // #nosec G302 -- callers need an API key
}

// listenUnix creates a socket that only its owner can use, and then calls allowUsers. name is for errors.
func listenUnix(name, path string, allowUsers func(path string) error) (net.Listener, error) {
	if err := errors.Join(removeStaleSocket(path), makeSocketDir(filepath.Dir(path))); err != nil {
		return nil, fmt.Errorf("%s %s: %w", name, path, err)
	}

	old := syscall.Umask(0o177) // other users must not connect between bind and chmod
	l, err := net.Listen("unix", path)
	syscall.Umask(old)
	if err != nil {
		return nil, fmt.Errorf("%s %s: %w", name, path, err)
	}
	if err := allowUsers(path); err != nil {
		return nil, errors.Join(fmt.Errorf("%s: %w", name, err), l.Close())
	}
	return l, nil
}

// makeSocketDir creates the directory of the sockets. All users can reach the sockets, but can't
// list the directory. An existing directory stays as it is.
func makeSocketDir(dir string) error {
	if _, err := os.Stat(dir); err == nil {
		return nil
	}
	if err := os.MkdirAll(dir, 0o711); err != nil { // #nosec G301 -- the modes of the sockets decide
		return err
	}
	return os.Chmod(dir, 0o711) // #nosec G302 -- independent of the umask
}

// warnClosedDir logs a warning if users can't reach the sockets in a directory.
func warnClosedDir(dir string, log *slog.Logger) {
	if info, err := os.Stat(dir); err == nil && info.Mode().Perm()&0o001 == 0 {
		log.Warn("socket directory is restricted to root and its group, so other local users can't connect with an API key",
			"mode", info.Mode().Perm(), "fix", "chmod 0711 "+dir)
	}
}

// removeStaleSocket removes a socket without a listener. A socket that another daemon listens
// on is an error.
func removeStaleSocket(path string) error {
	info, err := os.Lstat(path)
	if errors.Is(err, os.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	if info.Mode()&os.ModeSocket == 0 {
		return message.Errorf("file exists and isn't a socket").Advise("Move the file, or use a different --socket")
	}

	conn, err := net.Dial("unix", path)
	if err == nil {
		_ = conn.Close()
		return message.Errorf("in use by another process").Advise("Stop that process, or use a different --socket")
	}
	return os.Remove(path)
}

func allowControlGroup(path string) error {
	gid, ok := controlGroupID()
	if !ok {
		return nil
	}
	if err := os.Chown(path, 0, gid); err != nil {
		return err
	}
	return os.Chmod(path, 0o660) // #nosec G302 -- its group is meant to connect
}

func controlGroupID() (int, bool) {
	g, err := user.LookupGroup(controlGroup)
	if err != nil {
		return 0, false
	}
	gid, err := strconv.Atoi(g.Gid)
	return gid, err == nil
}
