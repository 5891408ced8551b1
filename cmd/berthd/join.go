package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"berth/cluster"
	"berth/cluster/eventlog"
	"berth/cluster/trust"
	"berth/daemon"
	"berth/internal/config"
	"berth/internal/prompt"
	"berth/state"
)

const joinTimeout = 30 * time.Second

func joinCommand() *cobra.Command {
	var tokenFile string
	cmd := &cobra.Command{
		Use: "join ADDRESS", Short: "Make this machine a node of a cluster",
		Long: `Makes this machine a worker or a server of another cluster. ADDRESS is any server of that
cluster. If berthd runs as a systemd unit, it is stopped and started again; else stop
berthd first and start it afterwards.

The join token is from 'berth admin cluster token create' on that cluster. It is typed on the
terminal, or read from standard input or --token-file, not from an argument, because all
users of this node can see command lines.

The node loses its own cluster, which must have no instances and no volumes.

On a node that is in the cluster of the token already, the command succeeds and changes
nothing: it doesn't use the token, which may be used up or expired, and berthd runs on.`,
		Example: "  berthd join 10.0.0.1:7181\n  berthd join 10.0.0.1:7181 --token-file /root/berth-token",
	}
	cmd.Flags().StringVar(&tokenFile, "token-file", "", "read the join token from this file (-: standard input)")
	cmd.Args = func(cmd *cobra.Command, args []string) error {
		return cmp.Or(checkCommandLine(cmd), cobra.ExactArgs(1)(cmd, args))
	}
	cmd.SetFlagErrorFunc(func(cmd *cobra.Command, err error) error { return cmp.Or(checkCommandLine(cmd), err) })
	return withConfig(cmd, func(cmd *cobra.Command, cfg config.Config) error {
		token, err := readJoinToken(cmd, cmd.Flags().Arg(0), tokenFile)
		if err != nil {
			return err
		}
		if isMember, err := reportMembership(cmd, cfg, token); isMember || err != nil {
			return err
		}
		joined, err := joinHost(cmd, cfg, token)
		if err != nil {
			return err
		}
		fmt.Fprintf(cmd.OutOrStdout(), "This machine is now a %s of cluster %s.\n", joined.Role, joined.Cluster)
		if joined.Role == trust.Worker {
			fmt.Fprintln(cmd.OutOrStdout(), "It gets runs when its hardware is accepted: on a server, berth status shows the command.")
		}
		if joined.MovedTo != "" {
			fmt.Fprintf(cmd.OutOrStdout(), "The data of its old cluster is in %s and can be deleted.\n", joined.MovedTo)
		}
		return nil
	})
}

// checkCommandLine refuses a join token anywhere on the command line. Other users may have read the token already.
func checkCommandLine(cmd *cobra.Command) error {
	id := trust.TokenID(strings.Join(os.Args, " "))
	if id == "" {
		return nil
	}
	return fmt.Errorf("all users of this node can read the join token on the command line, and join with it: "+
		"run `berth admin cluster token revoke %s` on a server of the cluster, create another token, "+
		"and run `%s ADDRESS`, which asks for the token", id, cmd.CommandPath())
}

// readJoinToken reads and checks a join token. Before that, nothing may change on this host.
func readJoinToken(cmd *cobra.Command, address, file string) (string, error) {
	console := prompt.Console{Stdin: cmd.InOrStdin(), Stderr: cmd.ErrOrStderr(), Interrupted: cmd.Context().Done()}
	token, err := console.ReadSecret("Join token for the cluster at "+address+": ", file)
	if errors.Is(err, context.Canceled) {
		return "", errors.New("interrupted: nothing was changed")
	}
	if err == nil {
		_, err = trust.ParseToken(token)
	}
	return token, err
}

// reportMembership reports whether this host is in the cluster of the token already, and then prints so. For a host in
// another cluster with other hosts, reportMembership returns an error. berthd may run meanwhile.
func reportMembership(cmd *cobra.Command, c config.Config, token string) (isMember bool, err error) {
	ctx, cancel := context.WithTimeout(cmd.Context(), joinTimeout)
	defer cancel()
	member, err := cluster.FindMember(ctx, cluster.JoinConfig{Dir: c.DataDir, Server: cmd.Flags().Arg(0), Token: token})
	if err != nil {
		return false, err
	}
	if member == nil {
		_, err := checkMayJoin(c)
		return false, err
	}
	if parsed, _ := trust.ParseToken(token); parsed.Role != member.Role { // readJoinToken has checked the token
		return true, fmt.Errorf("this node is already a %s of the cluster, but the token is for a %s: nothing was changed. "+
			"To change the role, run `berth admin node set %s --role %s` on a server", member.Role, parsed.Role, cmp.Or(member.Node, nodeName(c)), parsed.Role)
	}
	if member.Unconfirmed != nil {
		fmt.Fprintf(cmd.OutOrStdout(), "This node is already a %s of the cluster of this token: nothing was changed.\n", member.Role)
		fmt.Fprintf(cmd.ErrOrStderr(), "warning: %s hasn't confirmed that: %v\n", cmd.Flags().Arg(0), member.Unconfirmed)
		return true, nil
	}
	fmt.Fprintf(cmd.OutOrStdout(), "This machine is already a %s of cluster %s, as node %s: nothing was changed.\n", member.Role, member.Cluster, member.Node)
	if m, err := cluster.LoadMembership(c.DataDir); err == nil && !m.KnowsAddress(c.DataDir, cmd.Flags().Arg(0)) {
		fmt.Fprintf(cmd.ErrOrStderr(), "If the servers have new addresses, run berthd connect %s\n", cmd.Flags().Arg(0))
	}
	return true, nil
}

// joinHost calls cluster.Join, or without a token cluster.Rejoin, while berthd doesn't use the data directory. The
// argument of the command is the address of a server.
func joinHost(cmd *cobra.Command, c config.Config, token string) (joined cluster.JoinResult, err error) {
	join := func() (err error) {
		joined, err = joinStoppedHost(cmd, c, token)
		return err
	}
	if usesUnit(cmd.Context(), c) {
		err = withUnitStopped(cmd.Context(), join)
	} else {
		err = join()
	}
	return joined, err
}

func joinStoppedHost(cmd *cobra.Command, c config.Config, token string) (joined cluster.JoinResult, err error) {
	unlock, err := lockDataDir(c.DataDir)
	if err != nil {
		return joined, fmt.Errorf("stop berthd first: %w", err)
	}
	defer unlock()
	join, isSameCluster := cluster.Rejoin, true
	if token != "" {
		isSameCluster, _ = checkMayJoin(c) // checkOwnClusterEmpty returns the error
		if err := checkOwnClusterEmpty(cmd.Context(), c, newLog(c, cmd.ErrOrStderr())); err != nil {
			return joined, err
		}
		join = cluster.Join
	}
	ctx, cancel := context.WithTimeout(cmd.Context(), joinTimeout)
	defer cancel()
	joined, err = join(ctx, cluster.JoinConfig{
		Dir: c.DataDir, Server: cmd.Flags().Arg(0), Token: token, Name: nodeName(c), Listen: c.TLSListen, Advertise: c.TLSAdvertise,
	})
	if err != nil || isSameCluster {
		return joined, err
	}
	if err := eventlog.SetAside(c.EventsDir()); err != nil {
		fmt.Fprintf(cmd.ErrOrStderr(), "warning: %s still has the events of this node's old cluster: stop berthd, and delete these files: %v\n", c.EventsDir(), err)
	}
	return joined, forgetDataVersion(c.DataDir)
}

// checkMayJoin returns an error for a host that is in a cluster with other hosts. The exception is a host without its
// key, which joins again as the same node: see berth admin node reset-key.
func checkMayJoin(c config.Config) (isSameNode bool, err error) {
	m, err := cluster.LoadMembership(c.DataDir)
	if err != nil || m.IsAlone() {
		return false, err
	}
	if _, err := os.Stat(filepath.Join(c.DataDir, "node.pem")); m.Joined && errors.Is(err, os.ErrNotExist) {
		return true, nil
	}
	return false, fmt.Errorf("this node is already in a cluster with other nodes, "+
		"and either the token is from another cluster, or files of berthd are damaged: nothing was changed. "+
		"After damage, run berthd rejoin: the node keeps its volumes. "+
		"For another cluster, move its instances away and run berth admin node remove %s in the old cluster. "+
		"Then stop berthd here, run berthd clear --move-files, start berthd, and join again",
		nodeName(c))
}

// checkOwnClusterEmpty returns an error if joining another cluster would lose anything of this host's own cluster,
// which berthd creates at its first start.
func checkOwnClusterEmpty(ctx context.Context, c config.Config, log *slog.Logger) error {
	if isSameNode, err := checkMayJoin(c); isSameNode || err != nil {
		return err
	}
	if _, err := os.Stat(filepath.Join(c.DataDir, "raft")); errors.Is(err, os.ErrNotExist) {
		return nil
	}
	node, err := cluster.LoadNodeID(c.DataDir)
	if err != nil {
		return err
	}
	own, err := cluster.Open(cluster.Config{Dir: c.DataDir, NodeID: node, Store: state.New(), Log: daemon.ComponentLog(log, "cluster")})
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, joinTimeout)
	ended := make(chan error, 1)
	go func() { ended <- own.Run(ctx) }()
	select {
	case <-own.Ready():
		if contents := describeContents(own.View()); contents != "" {
			err = fmt.Errorf("this node's own cluster has %s, which would be lost: delete them first", contents)
		}
	case <-ctx.Done():
		err = errors.New("this node's own cluster doesn't start, perhaps because it has other servers: use another data directory")
	}
	cancel()
	return cmp.Or(<-ended, err)
}

// describeContents names the other nodes of a cluster, or else the instances and volumes; empty: an unused cluster.
func describeContents(view state.View) string {
	switch counts := view.Contents(); {
	case counts.Nodes > 1:
		return fmt.Sprintf("%d other nodes", counts.Nodes-1)
	case counts.Instances+counts.Volumes > 0:
		return fmt.Sprintf("%d instances and %d volumes", counts.Instances, counts.Volumes)
	}
	return ""
}
