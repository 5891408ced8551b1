package doctor

import (
	"context"
	"encoding/hex"
	"fmt"
	"net"
	"net/netip"
	"os"
	"slices"
	"strconv"
	"strings"
)

// checkPorts checks that no other program has taken berthd's ports. berthd starts without its HTTP port, and needs the
// cluster port only once it has other nodes.
func (e *checker) checkPorts(context.Context) {
	if e.UID != 0 {
		return // only root can see who owns a socket
	}

	settings := e.ReadSettings()
	if settings.DataDir != e.DataDir {
		return // this berthd doesn't use the config file, so its ports aren't known
	}

	if port, owner := e.findOtherListener(settings.HTTPListen); owner != "" {
		free := fmt.Sprintf("127.0.0.1:%d", e.findFreePort(port))
		e.warn("http-port", setCommand("http_listen", free)+andRestart,
			"%s is using port %d, so the web UI and notebooks can't be opened on this node", owner, port)
	}

	if port, owner := e.findOtherListener(settings.TLSListen); owner != "" && e.readJoinState().Role != "worker" {
		hasOtherNodes := e.readJoinState().Address != ""
		if hasOtherNodes {
			e.fail("cluster-port", "stop "+owner+", because the other nodes expect berthd on that port",
				"%s is using port %d, so berthd can't start", owner, port)
			return
		}
		e.ok("cluster-port", "%s is using port %d; before you add nodes, set tls_listen to another port", owner, port)
	}
}

// A listener is a TCP socket in the LISTEN state.
type listener struct {
	address netip.Addr
	port    int
	inode   string
}

// blocks reports whether the listener keeps berthd from using the same port on host, which is the part of a listen
// address before the port.
func (l listener) blocks(host string) bool {
	switch host {
	case "":
		host = "::"
	case "localhost":
		host = "127.0.0.1"
	}

	wanted, err := netip.ParseAddr(host)
	switch {
	case err != nil: // a hostname, which only a wildcard is sure to cover
		return l.address.IsUnspecified()
	case wanted.IsUnspecified(), l.address == netip.IPv6Unspecified(): // both cover IPv4 and IPv6
		return true
	case l.address == netip.IPv4Unspecified():
		return wanted.Is4()
	default:
		return l.address == wanted
	}
}

// parseSocketAddress parses an IP address from /proc/net/tcp or /proc/net/tcp6. It's written in hex, as 32-bit words
// in the machine's byte order, which is little endian on all supported machines. Anything else gives the zero Addr.
func parseSocketAddress(text string) netip.Addr {
	octets, err := hex.DecodeString(text)
	if err != nil {
		return netip.Addr{}
	}
	for word := range slices.Chunk(octets, 4) {
		slices.Reverse(word)
	}

	address, _ := netip.AddrFromSlice(octets)
	return address.Unmap()
}

func (e *checker) listListeners() (listeners []listener) {
	const stateListen = "0A"
	for line := range strings.Lines(e.read("/proc/net/tcp") + "\n" + e.read("/proc/net/tcp6")) {
		fields := strings.Fields(line) // sl local_address rem_address st queues timer retransmits uid timeout inode
		if len(fields) < 10 || fields[3] != stateListen {
			continue
		}

		address, portText, _ := strings.Cut(fields[1], ":")
		port, _ := strconv.ParseUint(portText, 16, 16) // always a number
		listeners = append(listeners, listener{parseSocketAddress(address), int(port), fields[9]})
	}
	return listeners
}

// findOtherListener returns the port of a listen address, and describes the program other than berthd that has taken
// it. owner is empty if there is none.
func (e *checker) findOtherListener(listen string) (port int, owner string) {
	host, portText, _ := net.SplitHostPort(listen) // an empty address has no port
	port, _ = strconv.Atoi(portText)

	for _, l := range e.listListeners() {
		if l.port != port || !l.blocks(host) {
			continue
		}

		for _, file := range e.glob("/proc/[0-9]*/fd/*") {
			if target, _ := os.Readlink(e.path(file)); target != "socket:["+l.inode+"]" {
				continue
			}
			pid := strings.Split(file, "/")[2]
			if name := e.read("/proc/" + pid + "/comm"); name != "berthd" {
				return port, fmt.Sprintf("%s (pid %s)", name, pid)
			}
			break
		}
	}
	return port, ""
}

// findFreePort returns a port that nothing listens on, in steps of ten to keep clear of berthd's other ports.
func (e *checker) findFreePort(port int) int {
	listeners := e.listListeners()
	for slices.ContainsFunc(listeners, func(l listener) bool { return l.port == port }) {
		port += 10
	}
	return port
}
