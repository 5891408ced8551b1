package workload

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/spf13/cobra"
	"golang.org/x/sync/errgroup"

	"berth/api/client"
	"berth/cmd/berth/cli"
	"berth/cmd/berth/output"
	"berth/internal/message"
	"berth/model"
)

func portForwardCommand(a *cli.App) *cobra.Command {
	var address string
	c := &cobra.Command{
		Use:   "port-forward INSTANCE [LOCAL:]PORT...",
		Short: "Forward local ports to an instance",
		Long: `Forward local ports to an instance until you press Ctrl-C. Traffic goes through berthd, so
you don't need a published port or direct access to the node.

PORT is a number or a port name from the template. LOCAL defaults to the same number.
Use 0 to pick a free local port.`,
		Example: `  berth port-forward nb 8888
  berth port-forward nb 0:notebook 6006
  berth port-forward nb 9000:8888 --address 0.0.0.0`,
		Args: cli.Args("INSTANCE", "PORT..."),
		RunE: a.WithClient(func(c *cobra.Command, cl *client.Client, args []string) error {
			return forwardPorts(c.Context(), a, cl, args[0], args[1:], address)
		}),
	}
	c.Flags().StringVar(&address, "address", "127.0.0.1", "local address to listen on")
	return c
}

// portForward is a local listener whose connections are forwarded to a port in an instance.
type portForward struct {
	instance string // instance ID
	remote   int    // port number in the instance
	listener net.Listener
}

// forwardPorts listens on address for each [LOCAL:]PORT in ports, and forwards connections to the instance until ctx
// is canceled.
func forwardPorts(ctx context.Context, a *cli.App, cl *client.Client, ref string, ports []string,
	address string) error {
	inst, err := cl.Instances.Get(ctx, ref)
	if err != nil {
		return err
	}
	if inst.JobArray != nil {
		return inst.NoContainerError("berth port-forward %s " + strings.Join(ports, " "))
	}
	if inst.Status != model.StatusRunning {
		return model.Errorf(model.CodeConflict, "can't forward ports: %s", stateText(inst))
	}

	run, err := cl.Runs.Get(ctx, inst.Run)
	if err != nil {
		return err
	}

	var forwards []*portForward
	defer func() {
		for _, f := range forwards {
			f.listener.Close()
		}
	}()

	for _, port := range ports {
		local, remote, err := parsePortMapping(port, run.Spec.Ports)
		if err != nil {
			return err
		}
		l, err := net.Listen("tcp", net.JoinHostPort(address, strconv.Itoa(local)))
		if err != nil {
			return message.Errorf("%w", err).Advise("Choose another local port, or use 0:%d to pick a free one", remote)
		}
		forwards = append(forwards, &portForward{instance: inst.ID, remote: remote, listener: l})
	}

	for _, f := range forwards {
		a.PrintLine("Forwarding %s -> %s:%d", f.listener.Addr(), inst.Name, f.remote)
		if webApp := localWebAppURL(ctx, cl, inst, run, f); webApp != "" {
			a.PrintLine("  %s", webApp)
		}
	}

	listeners, ctx := errgroup.WithContext(ctx)
	for _, f := range forwards {
		listeners.Go(func() error { return acceptConnections(ctx, a, cl, f) })
	}
	return listeners.Wait()
}

// parsePortMapping parses [LOCAL:]PORT. PORT can also be the name of one of the ports in named.
func parsePortMapping(text string, named []model.Port) (local, remote int, err error) {
	localText, remoteText, hasLocal := strings.Cut(text, ":")
	if !hasLocal {
		remoteText = text
	}
	if i := slices.IndexFunc(named, func(p model.Port) bool { return p.Name == remoteText }); i >= 0 {
		remoteText = named[i].Number
	}

	remote, err = strconv.Atoi(remoteText)
	if err != nil || remote < 1 || remote > 65535 {
		names := output.Map(named, func(p model.Port) string { return p.Name })
		return 0, 0, cli.Usagef("invalid port %q: expected a number from 1 to 65535 or a port name", remoteText).
			Advise("Named ports: %s", cmp.Or(strings.Join(names, ", "), "none"))
	}
	if !hasLocal {
		return remote, remote, nil
	}

	local, err = strconv.Atoi(localText)
	if err != nil || local < 0 || local > 65535 {
		return 0, 0, cli.Usagef("invalid local port %q: expected a number from 1 to 65535, or 0 for any free port",
			localText)
	}
	return local, remote, nil
}

// localWebAppURL returns the local URL of the web app behind a forwarded port, such as a notebook. The URL includes
// the app's secret. It's empty if no web app is known to use the port.
func localWebAppURL(ctx context.Context, cl *client.Client, inst *model.Instance, run *model.Run,
	f *portForward) string {
	i := slices.IndexFunc(run.Spec.Ports, func(p model.Port) bool { return p.Number == strconv.Itoa(f.remote) })
	if i < 0 {
		return ""
	}

	access, err := cl.InstanceAccess(ctx, inst.ID)
	if err != nil {
		return "" // forwarding works without the URL
	}

	for _, e := range access.Endpoints {
		if e.Name == run.Spec.Ports[i].Name && (e.Protocol == "HTTP" || e.Protocol == "HTTPS") {
			return strings.ToLower(e.Protocol) + "://" + localAddress(f.listener.Addr()) + e.Path
		}
	}
	return ""
}

// localAddress returns the address that a browser on this machine can use to reach a listener.
func localAddress(listening net.Addr) string {
	a := listening.(*net.TCPAddr)
	if a.IP.IsUnspecified() {
		return net.JoinHostPort("127.0.0.1", strconv.Itoa(a.Port))
	}
	return a.String()
}

// acceptConnections forwards connections until ctx is canceled, and then returns nil.
func acceptConnections(ctx context.Context, a *cli.App, cl *client.Client, f *portForward) error {
	var connections sync.WaitGroup
	defer connections.Wait()

	stop := context.AfterFunc(ctx, func() { f.listener.Close() })
	defer stop()

	for {
		conn, err := f.listener.Accept()
		if ctx.Err() != nil {
			return nil
		}
		if err != nil {
			return fmt.Errorf("listen on %s: %w", f.listener.Addr(), err)
		}

		connections.Go(func() {
			defer conn.Close() // close only after reporting any error
			if err := forwardConnection(ctx, cl, f, conn.(*net.TCPConn)); err != nil && ctx.Err() == nil {
				a.PrintNote("connection from %s to port %d failed: %s", conn.RemoteAddr(), f.remote, cli.ErrorText(err))
			}
		})
	}
}

// forwardConnection copies data between a local connection and the container until both directions are closed.
func forwardConnection(ctx context.Context, cl *client.Client, f *portForward, local *net.TCPConn) error {
	remote, err := cl.Forward(ctx, f.instance, f.remote)
	if err != nil {
		return err
	}
	defer remote.Close()

	// If either direction fails or ctx is canceled, close both connections to unblock the copies.
	both, ctx := errgroup.WithContext(ctx)
	stop := context.AfterFunc(ctx, func() {
		_ = local.Close()
		_ = remote.Close()
	})
	defer stop()

	both.Go(func() error { return copyStream(remote, local) })
	both.Go(func() error { return copyStream(local, remote) })
	return both.Wait()
}

// copyStream copies one direction of a connection until EOF, and then closes the destination for writing. It's not an
// error if either side has already been closed.
func copyStream(to, from model.Stream) error {
	_, err := io.Copy(to, from)
	if err == nil {
		err = to.CloseWrite()
	}
	if errors.Is(err, net.ErrClosed) {
		return nil
	}
	return err
}
