package browser

import (
	"context"
	"fmt"
	"net"
	"os"
	"os/exec"
	goruntime "runtime"
	"strings"
	"sync"
	"syscall"

	"github.com/armon/go-socks5"
	"github.com/vishvananda/netlink"
	"github.com/vishvananda/netns"
)

// browserNetwork is a network namespace for browsers. Chromium cancels requests (ERR_NETWORK_CHANGED) when an address or a
// link of its network changes, and tests that run at the same time change the links of the host. Browsers reach the host
// through a SOCKS proxy.
type browserNetwork struct {
	namespace netns.NsHandle
	proxy     net.Listener
}

// ownNetwork returns the network of all browsers of this process.
var ownNetwork = sync.OnceValues(func() (n browserNetwork, err error) {
	ready := make(chan struct{})
	go func() {
		goruntime.LockOSThread() // never unlocked: the thread is in the new namespace
		n, err = enterNewNetwork()
		close(ready)
		select {} // the end of the thread would kill the processes that the thread has started earlier with Pdeathsig
	}()

	<-ready
	if err != nil {
		return n, fmt.Errorf("make a network for browsers: %w", err)
	}

	server, err := socks5.New(&socks5.Config{Resolver: resolver{}})
	if err != nil {
		return n, err
	}

	go func() { _ = server.Serve(n.proxy) }()
	return n, nil
})

// enterNewNetwork moves the current thread into a new network.
func enterNewNetwork() (n browserNetwork, err error) {
	if n.namespace, err = netns.New(); err != nil {
		return n, err
	}
	if err = netlink.LinkSetUp(&netlink.Device{LinkAttrs: netlink.LinkAttrs{Name: "lo"}}); err != nil {
		return n, err
	}
	n.proxy, err = net.Listen("tcp4", "127.0.0.1:0")
	return n, err
}

// enter changes a command so that the program runs in the network.
func (n browserNetwork) enter(program *exec.Cmd) {
	program.Args = append([]string{"nsenter", fmt.Sprintf("--net=/proc/%d/fd/%d", os.Getpid(), n.namespace), program.Path}, program.Args[1:]...)
	program.Path = "/usr/bin/nsenter"
	program.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
}

// resolver finds the addresses of host names. All names below localhost mean this host, as in Chromium itself.
type resolver struct{ socks5.DNSResolver }

func (r resolver) Resolve(ctx context.Context, name string) (context.Context, net.IP, error) {
	if name == "localhost" || strings.HasSuffix(name, ".localhost") {
		return ctx, net.IPv4(127, 0, 0, 1), nil
	}
	return r.DNSResolver.Resolve(ctx, name)
}
