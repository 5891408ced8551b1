// Command cluster-demo demonstrates a four-node simulated cluster on this machine. It joins nodes with tokens, kills the
// leader and partitions a worker. It verifies each step and cleans up afterward.
package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"strings"
	"syscall"
	"time"

	"berth/test/support/hosts"
)

func say(format string, args ...any) { fmt.Printf("   "+format+"\n", args...) }

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGINT, syscall.SIGTERM)
	defer stop()
	if err := run(ctx); err != nil {
		fmt.Fprintln(os.Stderr, "\ncluster-demo: FAILED:", err)
		os.Exit(1)
	}
}

func run(ctx context.Context) (err error) {
	began := time.Now()
	rack, err := hosts.New(ctx, hosts.Config{Bin: "bin"}, servers+1)
	if rack == nil {
		return err
	}
	defer func() {
		if err != nil {
			explain(rack)
		}
		head("clean up")
		if err = errors.Join(err, rack.Clear(context.WithoutCancel(ctx))); err == nil {
			say("all resources of the demo are removed")
			fmt.Printf("\ncluster-demo: all steps passed (%.0f s)\n", time.Since(began).Seconds())
		}
	}()
	if err != nil {
		return err
	}
	s := &show{rack: rack, worker: rack.Hosts[servers]}
	for _, step := range steps {
		head(step.what)
		if err := step.do(ctx, s); err != nil {
			return fmt.Errorf("%s: %w", step.what, err)
		}
	}
	return nil
}

func head(what string) { fmt.Printf("\n\033[1m== %s\033[0m\n", what) }

// explain prints the end of each host's log, and the full output of a crash.
func explain(rack *hosts.Rack) {
	const most = 15
	for _, h := range rack.Hosts {
		log := strings.TrimSpace(h.Log())
		fmt.Fprintf(os.Stderr, "\nthe end of the log of %s:\n", h.Name)
		if crash := strings.Index(log, "\ngoroutine "); crash >= 0 {
			fmt.Fprintln(os.Stderr, log[max(0, crash-1000):])
			continue
		}
		lines := strings.Split(log, "\n")
		fmt.Fprintln(os.Stderr, strings.Join(lines[max(0, len(lines)-most):], "\n"))
	}
}
