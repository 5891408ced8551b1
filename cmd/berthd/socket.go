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

// berthd serves its API on two Unix sockets. The control socket is for admins: it needs no API key, so file permissions
// restrict who can connect. The API socket is open to every local user, but needs an API key.

// controlGroup is the Unix group whose members may use the control socket, which amounts to root access on this host.
const controlGroup = "berth"

// failureReportTime is how long a failed berthd keeps answering waiting clients before it exits.
const failureReportTime = 500 * time.Millisecond

// inheritedSockets returns the sockets passed in by systemd. The files are never closed, because berthd can restart
// within the same process.
var inheritedSockets = sync.OnceValue(func() []*os.File { return activation.Files(true /* unsetEnv */) })

// listenControl returns the control socket passed in by systemd, or creates one at path. A new socket has mode 0660 and
// belongs to root:berth. If that group doesn't exist, it has mode 0600.
func listenControl(path string) (net.Listener, error) {
	l, err := listenInherited()
	if err != nil || l != nil {
		return l, err
	}
	return listenUnix("control socket", path, allowControlGroup)
}

// listenInherited returns the control socket passed in by systemd, or nil if there is none.
func listenInherited() (net.Listener, error) {
	for _, file := range inheritedSockets() {
		l, err := net.FileListener(file) // closing this listener doesn't delete the socket file
		if err != nil {
			return nil, fmt.Errorf("use systemd socket %s: %w", file.Name(), err)
		}
		if l.Addr().Network() == "unix" {
			return l, nil
		}
		_ = l.Close() // it's only a duplicate of the file descriptor
	}
	return nil, nil
}

// reportFailure tells the clients that are waiting at the control socket why berthd is exiting. When systemd owns that
// socket, it keeps their connections open across restarts, so they would otherwise hang for as long as berthd keeps
// failing.
func reportFailure(failure error) {
	l, _ := listenInherited() // best effort, since the failure is logged either way
	if l == nil {
		return
	}

	why := message.Of(failure)
	answer := model.Errorf(model.CodeUnavailable, "berthd failed and is restarting: %s", why.Brief()).
		Advise("%s", cmp.Or(why.Advice, "To see its log: journalctl -u berthd"))

	server := &http.Server{
		ReadHeaderTimeout: failureReportTime,
		Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			api.WriteError(w, r, answer)
		}),
	}

	time.AfterFunc(failureReportTime, func() { _ = server.Close() })
	_ = server.Serve(l) // returns once the timer has closed the server
}

// listenAPISocket creates the API socket next to the control socket. Any local user may connect, but needs an API key.
// Only root can create files in that directory, so no other user can listen there and collect API keys while berthd is
// stopped.
func listenAPISocket(control string) (net.Listener, error) {
	path := filepath.Join(filepath.Dir(control), "api.sock")
	allowEveryone := func(path string) error {
		return os.Chmod(path, 0o666) // #nosec G302 -- callers need an API key
	}
	return listenUnix("API socket", path, allowEveryone)
}

// listenUnix creates a socket that only its owner can use, then calls allowUsers to widen its permissions.
// name identifies the socket in error messages.
func listenUnix(name, path string, allowUsers func(path string) error) (net.Listener, error) {
	if err := errors.Join(removeStaleSocket(path), makeSocketDir(filepath.Dir(path))); err != nil {
		return nil, fmt.Errorf("%s %s: %w", name, path, err)
	}

	// Set the umask so that other users can't connect between bind and chmod.
	oldMask := syscall.Umask(0o177)
	l, err := net.Listen("unix", path)
	syscall.Umask(oldMask)
	if err != nil {
		return nil, fmt.Errorf("%s %s: %w", name, path, err)
	}
	if err := allowUsers(path); err != nil {
		return nil, errors.Join(fmt.Errorf("%s: %w", name, err), l.Close())
	}
	return l, nil
}

// makeSocketDir creates the directory for the sockets, so that all users can reach them but can't list them.
// It leaves an existing directory alone.
func makeSocketDir(dir string) error {
	if _, err := os.Stat(dir); err == nil {
		return nil
	}
	if err := os.MkdirAll(dir, 0o711); err != nil { // #nosec G301 -- the modes of the sockets decide
		return err
	}
	return os.Chmod(dir, 0o711) // #nosec G302 -- independent of the umask
}

// warnRestrictedDir logs a warning if dir's permissions keep other users from reaching the sockets in it.
func warnRestrictedDir(dir string, log *slog.Logger) {
	const othersCanEnter = 0o001
	if info, err := os.Stat(dir); err == nil && info.Mode().Perm()&othersCanEnter == 0 {
		log.Warn(
			"socket directory is restricted to root and its group, so other local users can't connect with an API key",
			"mode", info.Mode().Perm(), "fix", "chmod 0711 "+dir)
	}
}

// removeStaleSocket removes the socket at path if nothing is listening on it. It returns an error if another process is
// listening, or if path isn't a socket.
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

// allowControlGroup gives controlGroup access to the socket at path, if that group exists.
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

// controlGroupID returns controlGroup's GID and reports whether that group exists.
func controlGroupID() (int, bool) {
	g, err := user.LookupGroup(controlGroup)
	if err != nil {
		return 0, false
	}
	gid, err := strconv.Atoi(g.Gid)
	return gid, err == nil
}
