package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"berth/cluster"
	"berth/cluster/trust"
	"berth/daemon"
	"berth/daemon/config"
	"berth/internal/message"
	"berth/internal/prompt"
	"berth/internal/words"
	"berth/state"
)

// A node's first start creates a single-node cluster, called its own cluster here. Joining discards that cluster and
// makes the node a member of another one, so the own cluster must be empty and berthd must be stopped. "berthd rejoin"
// shares this code, but needs no token, because the node is already a member.

// joinTimeout limits each step that waits for a cluster to respond.
const joinTimeout = 30 * time.Second

// joinCommand returns the "berthd join" command.
func joinCommand() *cobra.Command {
	var tokenFile string
	cmd := &cobra.Command{
		Use:   "join ADDRESS",
		Short: "Join this machine to a cluster",
		Long: `Join this machine to a cluster as a worker or server. ADDRESS is any server in that
cluster. The machine's own single-node cluster is discarded, so it must have no
instances or volumes.

Create a join token on the cluster with 'berth admin cluster token create'. Enter it at
the prompt, or pass it on stdin or with --token-file. It isn't accepted as an argument,
because other users on this machine could see it.

Under systemd, berthd restarts automatically. Otherwise, stop it first and start it
afterward.

If the node is already in the cluster, the command succeeds without changing anything,
even if the token was already used or has expired.`,
		Example: "  berthd join 10.0.0.1:7181\n  berthd join 10.0.0.1:7181 --token-file /root/berth-token",
	}
	cmd.Flags().StringVar(&tokenFile, "token-file", "", "read the join token from this file (- for stdin)")

	// If a token is on the command line, report that ahead of any other mistake in the arguments or flags.
	cmd.Args = func(cmd *cobra.Command, args []string) error {
		if err := checkCommandLine(cmd); err != nil {
			return err
		}
		return cobra.ExactArgs(1)(cmd, args)
	}
	cmd.SetFlagErrorFunc(func(cmd *cobra.Command, flagErr error) error {
		if err := checkCommandLine(cmd); err != nil {
			return err
		}
		return flagErr
	})

	return withConfig(cmd, withReadableData(func(cmd *cobra.Command, cfg config.Config) error {
		token, err := readJoinToken(cmd, cmd.Flags().Arg(0), tokenFile)
		if err != nil {
			return err
		}

		inCluster, err := checkAlreadyJoined(cmd, cfg, token)
		if err != nil || inCluster {
			return err
		}

		joined, err := joinNode(cmd, cfg, token)
		if err != nil {
			return err
		}

		out := cmd.OutOrStdout()
		fmt.Fprintf(out, "Joined cluster %s as a %s\n", joined.Cluster, joined.Role)
		if joined.Role == trust.Worker {
			fmt.Fprintln(out,
				"This node won't get runs until you accept its hardware\nTo see how, run berth status on a server")
		}
		if joined.MovedTo != "" {
			fmt.Fprintf(out, "Moved the old cluster's data to %s (safe to delete)\n", joined.MovedTo)
		}
		return nil
	}))
}

// checkCommandLine returns an error if a join token appears anywhere on the command line, where other users may
// already have read it.
func checkCommandLine(cmd *cobra.Command) error {
	id := trust.TokenID(strings.Join(os.Args, " "))
	if id == "" {
		return nil
	}
	return message.Errorf("join token exposed: other users on this machine can see command-line arguments").
		Advise("Run `berth admin cluster token revoke %s` on a server and create a new token. "+
			"Then run '%s ADDRESS' and enter the token at the prompt", id, cmd.CommandPath())
}

// readJoinToken reads a join token from file, standard input or a prompt, and checks its format. Call it before
// changing anything on this node. address is only used in the prompt.
func readJoinToken(cmd *cobra.Command, address, file string) (string, error) {
	console := prompt.Console{Stdin: cmd.InOrStdin(), Stderr: cmd.ErrOrStderr(), Interrupted: cmd.Context().Done()}
	token, err := console.ReadSecret("Join token for the cluster at "+address+": ", file)
	if errors.Is(err, context.Canceled) {
		return "", errors.New("interrupted; nothing was changed")
	}
	if err != nil {
		return token, err
	}

	_, err = trust.ParseToken(token)
	return token, err
}

// checkAlreadyJoined reports whether this node is already in the token's cluster, and if so, tells the user. It returns
// an error if the node is in a different multi-node cluster, or if the token is for a different role. It's safe to call
// while berthd is running.
func checkAlreadyJoined(cmd *cobra.Command, c config.Config, token string) (inCluster bool, err error) {
	ctx, cancel := context.WithTimeout(cmd.Context(), joinTimeout)
	defer cancel()

	server := cmd.Flags().Arg(0)
	joined, err := cluster.FindJoinedNode(ctx, cluster.JoinConfig{
		Dir:    c.DataDir,
		Server: server,
		Token:  token,
	})
	if err != nil {
		return false, err
	}
	if joined == nil {
		// The node isn't in the token's cluster. Fail now, before berthd is stopped, if it can't join.
		_, err := checkCanJoin(c)
		return false, err
	}

	parsed, _ := trust.ParseToken(token) // readJoinToken has already checked it
	if parsed.Role != joined.Role {
		name := cmp.Or(joined.Node, nodeName(c))
		return true, message.Errorf("this node is already a %s in the cluster, but the token is for a %s",
			joined.Role, parsed.Role).
			Advise("To change its role, run `berth admin node set %s --role %s` on a server", name, parsed.Role)
	}

	if joined.Unconfirmed != nil {
		fmt.Fprintf(cmd.OutOrStdout(), "Already joined the cluster as a %s; nothing to do\n", joined.Role)
		fmt.Fprintf(cmd.ErrOrStderr(), "warning: couldn't confirm cluster membership with %s: %v\n",
			server, joined.Unconfirmed)
		return true, nil
	}

	fmt.Fprintf(cmd.OutOrStdout(), "Already joined cluster %s as %s %s; nothing to do\n",
		joined.Cluster, joined.Role, joined.Node)

	// Suggest "berthd connect" if the node doesn't know this server's address. This is only a hint, so skip it if the
	// join state can't be read.
	joinState, err := cluster.LoadJoinState(c.DataDir)
	if err == nil && !joinState.KnowsAddress(c.DataDir, server) {
		fmt.Fprintf(cmd.ErrOrStderr(), "If the server addresses changed, run: berthd connect %s\n", server)
	}
	return true, nil
}

// joinNode joins this node to the cluster of the server named by cmd's argument, or rejoins it if token is empty.
// If berthd is running under systemd, joinNode stops it first and starts it again afterward.
func joinNode(cmd *cobra.Command, c config.Config, token string) (joined cluster.JoinResult, err error) {
	join := func() (err error) {
		joined, err = joinStoppedNode(cmd, c, token)
		return err
	}
	if usesUnit(cmd.Context(), c) {
		err = withUnitStopped(cmd.Context(), join)
	} else {
		err = join()
	}
	return joined, err
}

// joinStoppedNode does the work of joinNode. It fails if berthd is running.
func joinStoppedNode(cmd *cobra.Command, c config.Config, token string) (joined cluster.JoinResult, err error) {
	unlock, err := openStoppedDataDir(cmd, c)
	if err != nil {
		return joined, err
	}
	defer unlock()

	// Without a token, the node rejoins its current cluster. With one, it moves to a new cluster, unless it's a member
	// that has only lost its key.
	join := cluster.Rejoin
	sameCluster := true
	if token != "" {
		// Ignore the error here, because checkOwnClusterEmpty calls checkCanJoin too and returns it.
		sameCluster, _ = checkCanJoin(c)
		if err := checkOwnClusterEmpty(cmd.Context(), c, newLog(c, cmd.ErrOrStderr())); err != nil {
			return joined, err
		}
		join = cluster.Join
	}

	ctx, cancel := context.WithTimeout(cmd.Context(), joinTimeout)
	defer cancel()

	joined, err = join(ctx, cluster.JoinConfig{
		Dir:       c.DataDir,
		Server:    cmd.Flags().Arg(0),
		Token:     token,
		Name:      nodeName(c),
		Listen:    c.TLSListen,
		Advertise: c.TLSAdvertise,
	})
	if err != nil {
		return joined, adviseOnUnreachable(err, cmd.Flags().Arg(0))
	}
	if sameCluster {
		return joined, nil
	}
	return joined, forgetDataVersion(c.DataDir)
}

// adviseOnUnreachable adds advice to err if no connection to the server could be made. The usual cause is the server's
// firewall, which only the doctor on that machine can see.
func adviseOnUnreachable(err error, server string) error {
	dial, isNetworkError := errors.AsType[*net.OpError](err)
	dialFailed := isNetworkError && dial.Op == "dial"
	if !dialFailed && !errors.Is(err, context.DeadlineExceeded) {
		return err
	}

	// Connecting a UDP socket picks the source address without sending anything.
	conn, routeErr := net.Dial("udp", server)
	if routeErr != nil {
		return err // the name or the route is wrong, so the firewall isn't to blame
	}
	defer conn.Close()

	source, _, _ := net.SplitHostPort(conn.LocalAddr().String()) // a UDP address always has a port
	return message.Errorf("%w", err).
		Advise("If the address is right, check the firewall: run 'berth admin doctor --peer %s' on that server", source)
}

// checkCanJoin returns an error if this node is already in a multi-node cluster. The exception is a member whose key,
// node.pem, is gone (see "berth admin node reset-key"). It can join again as the same node, so sameNode is true.
func checkCanJoin(c config.Config) (sameNode bool, err error) {
	joinState, err := cluster.LoadJoinState(c.DataDir)
	if err != nil || joinState.IsAlone() {
		return false, err
	}

	_, err = os.Stat(filepath.Join(c.DataDir, "node.pem"))
	keyMissing := errors.Is(err, os.ErrNotExist)
	if joinState.Joined && keyMissing {
		return true, nil
	}

	return false, message.Errorf("this node is already in a multi-node cluster: the token is for a different cluster, or berthd's files are corrupt").
		Advise("If files are corrupt, run 'berthd rejoin', which keeps the node's volumes. "+
			"To switch clusters, move this node's instances elsewhere and run `berth admin node remove %s` in the old cluster. "+
			"Then stop berthd here, run 'berthd clear --move-files', start berthd and join again", nodeName(c))
}

// checkOwnClusterEmpty returns an error unless this node's own cluster is unused. berthd creates that cluster on its
// first start, and joining another one discards it, so any instances or volumes in it would be lost.
func checkOwnClusterEmpty(ctx context.Context, c config.Config, log *slog.Logger) error {
	sameNode, err := checkCanJoin(c)
	if err != nil || sameNode {
		return err
	}
	if _, err := os.Stat(filepath.Join(c.DataDir, "raft")); errors.Is(err, os.ErrNotExist) {
		return nil // no Raft log, so no cluster yet
	}

	nodeID, err := cluster.LoadNodeID(c.DataDir)
	if err != nil {
		return err
	}

	// Run the cluster just long enough to look at its state.
	own, err := cluster.Open(cluster.Config{
		Dir:    c.DataDir,
		NodeID: nodeID,
		Store:  state.New(),
		Log:    daemon.ComponentLog(log, "cluster"),
	})
	if err != nil {
		return err
	}

	ctx, cancel := context.WithTimeout(ctx, joinTimeout)
	done := make(chan error, 1)
	go func() { done <- own.Run(ctx) }()

	var checkErr error
	select {
	case <-own.Ready():
		if contents := describeContents(own.View()); contents != "" {
			checkErr = message.Errorf("this node's current cluster has %s, which would be lost", contents).
				Advise("Delete them first")
		}
	case <-ctx.Done():
		checkErr = message.Errorf("can't check whether this node's current cluster is empty: startup timed out (the cluster may have other servers)").
			Advise("Use a different data directory")
	}

	cancel()
	if err := <-done; err != nil {
		return err
	}
	return checkErr
}

// describeContents returns a phrase for what discarding a cluster would lose, such as "2 other nodes" or, in a
// single-node cluster, "1 instance and 3 volumes". It returns "" for an unused cluster.
func describeContents(view state.View) string {
	counts := view.Contents()
	switch {
	case counts.Nodes > 1:
		return words.Count(counts.Nodes-1, "other node")
	case counts.Instances+counts.Volumes > 0:
		return words.Count(counts.Instances, "instance") + " and " + words.Count(counts.Volumes, "volume")
	}
	return ""
}
