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

// browserNetwork is a network namespace for browsers. Chromium cancels requests with ERR_NETWORK_CHANGED whenever an
// address or link changes, and tests running in parallel keep changing the host's links. Browsers reach the host
// through a SOCKS proxy.
type browserNetwork struct {
	namespace netns.NsHandle
	proxy     net.Listener
}

// ownNetwork returns the network that all browsers in this process share. The first call creates the namespace and
// starts the proxy. The proxy listens inside the namespace, but dials from the host's network.
var ownNetwork = sync.OnceValues(func() (n browserNetwork, err error) {
	ready := make(chan struct{})
	go func() {
		goruntime.LockOSThread() // never unlocked: the thread is in the new namespace
		n, err = enterNewNetwork()
		close(ready)

		// Block forever. If the thread exited, Pdeathsig would kill any processes that it had started earlier.
		select {}
	}()

	<-ready
	if err != nil {
		return n, fmt.Errorf("make a network for browsers: %w", err)
	}

	server, err := socks5.New(&socks5.Config{Resolver: resolver{}})
	if err != nil {
		return n, err
	}

	go func() { _ = server.Serve(n.proxy) }() // serves until the process exits
	return n, nil
})

// enterNewNetwork moves the current thread into a new network namespace, and opens the proxy's listener there.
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

// enter changes a command so that it runs in the network namespace.
func (n browserNetwork) enter(program *exec.Cmd) {
	netFlag := fmt.Sprintf("--net=/proc/%d/fd/%d", os.Getpid(), n.namespace)
	program.Args = append([]string{"nsenter", netFlag, program.Path}, program.Args[1:]...)
	program.Path = "/usr/bin/nsenter"
	program.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
}

// resolver resolves host names. Like Chromium itself, it maps localhost and its subdomains to the loopback address. It
// does the same for the reserved domain .test, for tests of apps that treat localhost specially.
type resolver struct{ socks5.DNSResolver }

func (r resolver) Resolve(ctx context.Context, name string) (context.Context, net.IP, error) {
	if name == "localhost" || strings.HasSuffix(name, ".localhost") || strings.HasSuffix(name, ".test") {
		return ctx, net.IPv4(127, 0, 0, 1), nil
	}
	return r.DNSResolver.Resolve(ctx, name)
}
