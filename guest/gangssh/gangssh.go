// Package gangssh lets a gang's ranks SSH into each other, as MPI and DeepSpeed require. A gang is a distributed job
// whose containers (ranks) start together.
package gangssh

import (
	"context"
	"fmt"
	"os"
	"os/signal"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"berth/guest/pid1"
)

// Environment variables that are set in every rank.
const (
	gangSecretVariable = "BERTH_GANG_SECRET" // #nosec G101 -- the name; all ranks derive their SSH keys from the value
	hostsVariable      = "BERTH_HOSTS"       // names of all ranks, separated by spaces
	hostFileVariable   = "BERTH_HOSTFILE"    // path of the file that lists the ranks for MPI and DeepSpeed
)

const (
	// maxGangLogins lets all ranks of the largest gang log in to one rank at the same moment, several times each.
	maxGangLogins = 512
	// rankDialInterval is the time between two attempts to reach the SSH server of a rank.
	rankDialInterval = 100 * time.Millisecond
	// rankWaitNotice is how long the launcher waits for a rank before it logs which one it's waiting for.
	rankWaitNotice = 10 * time.Second
)

// Args are the arguments of `berth-helper gang`.
type Args struct {
	port     string // the port that every rank's SSH server listens on
	launcher bool   // this rank runs a command, such as mpirun, that logs in to all ranks
	command  []string
}

// ParseArgs parses the arguments of `berth-helper gang`: --port PORT [--launcher] -- COMMAND...
func ParseArgs(args []string) (g Args, ok bool) {
	if len(args) < 4 || args[0] != "--port" {
		return g, false
	}

	g.port = args[1]
	args = args[2:]

	g.launcher = args[0] == "--launcher"
	if g.launcher {
		args = args[1:]
	}

	g.command = args[1:]
	return g, args[0] == "--" && len(g.command) > 0
}

// Run is the first process in each rank. It configures the SSH client, starts an SSH server for the other ranks, and
// replaces this process with the command. It only returns after an error or SIGTERM.
func Run(g Args) int {
	ctx, stop := signal.NotifyContext(context.Background(), unix.SIGTERM)
	defer stop()

	ranks := findRanks("/", strings.Fields(os.Getenv(hostsVariable)))

	// These steps modify the image's files. Most commands don't need them, so errors are only printed.
	if err := configureSSHClient("/", ranks, g.port, os.Getenv(gangSecretVariable)); err != nil {
		fmt.Fprintln(os.Stderr, "berth: failed to set up SSH to the other ranks:", err)
	}
	if err := linkHostFile("/", os.Getenv(hostFileVariable)); err != nil {
		fmt.Fprintf(os.Stderr, "berth: DeepSpeed needs --hostfile $%s: %v\n", hostFileVariable, err)
	}

	// Start the server after writing the files, because a session may run ssh right away, as Open MPI does.
	if err := startGangServer(g.port); err != nil {
		fmt.Fprintln(os.Stderr, "berth: failed to start the SSH server for the other ranks:", err)
		return 1
	}

	_ = os.Unsetenv(gangSecretVariable) // hides the secret from the command, and can't fail
	if g.launcher {
		awaitRanks(ctx, ranks, g.port)
	}
	if ctx.Err() != nil {
		return 128 + int(unix.SIGTERM) // the conventional exit code for a process killed by SIGTERM
	}
	return pid1.Exec(g.command)
}
