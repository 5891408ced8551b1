package main

import (
	"cmp"
	"fmt"
	"net"
	"net/netip"
	"slices"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"berth/daemon/config"
	"berth/daemon/demo"
	"berth/internal/message"
)

// demoFlags are the flags that may be combined with --demo.
var demoFlags = []string{"demo", "http-listen", "log-level", "log-format"}

// withDemo adds the --demo flag to cmd, the command that runs the daemon.
func withDemo(cmd *cobra.Command) *cobra.Command {
	isDemo := cmd.Flags().Bool("demo", false, "run a demo lab with three simulated nodes (doesn't need root or GPUs)")
	runDaemon := cmd.RunE
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if *isDemo {
			return runDemo(cmd)
		}
		return runDaemon(cmd, args)
	}
	return cmd
}

// runDemo runs the simulated lab. It ignores the config file and the environment, because those are meant for the
// host's real daemon.
func runDemo(cmd *cobra.Command) (err error) {
	flags := map[string]string{}
	cmd.Flags().Visit(func(f *pflag.Flag) {
		flags[f.Name] = f.Value.String()
		if !slices.Contains(demoFlags, f.Name) {
			err = fmt.Errorf("--%s can't be used with --demo", f.Name)
		}
	})
	if err != nil {
		return err
	}

	// The config only accepts loopback addresses, but inside a container the demo has to listen on all addresses to be
	// reachable through a published port. So an address such as 0.0.0.0 is removed from flags to skip that validation.
	address := cmp.Or(flags["http-listen"], "127.0.0.1:0")
	if parsed, err := netip.ParseAddrPort(address); err == nil && parsed.Addr().IsUnspecified() {
		delete(flags, "http-listen")
	}

	noEnv := func(string) (string, bool) { return "", false }
	cfg, err := config.Load(version, "" /* no file */, false /* required */, noEnv, flags)
	if err != nil {
		return err
	}
	log := newLog(cfg, cmd.ErrOrStderr())

	listener, err := net.Listen("tcp", address)
	if err != nil {
		return message.Errorf("%w", err).Advise("Choose another port, or omit --http-listen to use any free one")
	}
	defer listener.Close()
	listeners := []net.Listener{listener}

	// Also listen on the IPv6 loopback address. That fails on a host without IPv6, which is fine.
	if ipv6Address := otherLoopback(listener.Addr().String()); ipv6Address != "" {
		if ipv6Listener, err := listenOrWait("http_listen", ipv6Address, log); err == nil {
			defer ipv6Listener.Close()
			listeners = append(listeners, ipv6Listener)
		}
	}

	return demo.Run(cmd.Context(), listeners, version, log, cmd.OutOrStdout())
}
