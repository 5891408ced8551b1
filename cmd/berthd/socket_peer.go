package main

import (
	"context"
	"fmt"
	"log/slog"
	"net"
	"os"
	"os/user"
	"slices"
	"strconv"
	"unsafe"

	"golang.org/x/sys/unix"

	"berth/api/access"
	"berth/model"
)

// identifyCaller returns an http.Server.ConnContext function that identifies the local user behind each connection to
// the control socket. Users who are allowed to use the socket act as cluster admins.
func identifyCaller(log *slog.Logger) func(context.Context, net.Conn) context.Context {
	return func(ctx context.Context, conn net.Conn) context.Context {
		caller, err := readSocketPeer(conn)
		switch {
		case err != nil:
			log.Warn("can't identify control socket peer", "error", err)
			return ctx
		case !caller.allowed:
			return access.WithAuthError(ctx, model.Errorf(model.CodeDenied,
				"user %s isn't allowed to use the control socket, which grants root access", caller.name).
				Advise("%s", model.LoginAdvice(caller.name)))
		}
		return access.WithPrincipal(ctx, access.Principal{User: caller.name, Role: model.RoleClusterAdmin})
	}
}

// socketPeer is the user at the other end of the control socket.
type socketPeer struct {
	name    string // the login name, or "uid:N" if there is none
	allowed bool   // true for root, the daemon's own user, and members of controlGroup
}

// readSocketPeer asks the kernel for the user and groups of the process at the other end of conn.
func readSocketPeer(conn net.Conn) (socketPeer, error) {
	unixConn, ok := conn.(*net.UnixConn)
	if !ok {
		return socketPeer{}, fmt.Errorf("read peer credentials: %T isn't a Unix socket", conn)
	}

	raw, err := unixConn.SyscallConn()
	if err != nil {
		return socketPeer{}, fmt.Errorf("read peer credentials: %w", err)
	}

	var cred *unix.Ucred
	var groups []uint32
	var credErr error
	err = raw.Control(func(fd uintptr) {
		cred, credErr = unix.GetsockoptUcred(int(fd), unix.SOL_SOCKET, unix.SO_PEERCRED)
		groups = peerGroups(int(fd))
	})
	if err != nil {
		return socketPeer{}, fmt.Errorf("read peer credentials: %w", err)
	}
	if credErr != nil {
		return socketPeer{}, fmt.Errorf("read peer credentials: %w", credErr)
	}

	gid, exists := controlGroupID()
	inGroup := exists && (int(cred.Gid) == gid || slices.Contains(groups, uint32(gid))) // #nosec G115 -- a gid
	return socketPeer{
		name:    loginName(cred.Uid),
		allowed: cred.Uid == 0 || int(cred.Uid) == os.Getuid() || inGroup,
	}, nil
}

// loginName returns the name of the user with the given UID, or "uid:N" if the lookup fails.
func loginName(uid uint32) string {
	id := strconv.FormatUint(uint64(uid), 10)
	if u, err := user.LookupId(id); err == nil {
		return u.Username
	}
	return "uid:" + id
}

// peerGroups returns the supplementary groups of a Unix socket's peer. It returns nil before Linux 4.13.
func peerGroups(fd int) []uint32 {
	const (
		gidSize   = 4       // in bytes
		maxGroups = 1 << 16 // the kernel's NGROUPS_MAX
	)

	groups := make([]uint32, 256)
	for {
		size := uint32(len(groups)) * gidSize // #nosec G115 -- a few KiB

		// #nosec G103 -- x/sys has no call for SO_PEERGROUPS
		_, _, errno := unix.Syscall6(unix.SYS_GETSOCKOPT, uintptr(fd), unix.SOL_SOCKET, unix.SO_PEERGROUPS,
			uintptr(unsafe.Pointer(&groups[0])), uintptr(unsafe.Pointer(&size)), 0)

		switch {
		case errno == unix.ERANGE && len(groups) < maxGroups:
			// The buffer was too small, and the kernel has set size to what it needs.
			groups = make([]uint32, size/gidSize+1)
		case errno != 0:
			return nil
		default:
			return groups[:size/gidSize]
		}
	}
}
