package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"berth/api/client"
	"berth/model"
	"berth/test/support/hosts"
)

const servers = 3

// show is the state that the steps share.
type show struct {
	rack   *hosts.Rack
	worker *hosts.Host
	stays  int // process ID of the container that survives the network failure
}

// steps lists the steps in their order. Each step starts from the state that the previous step
// left.
var steps = []struct {
	what string
	do   func(context.Context, *show) error
}{
	{"three servers: two hosts join the first", joinServers},
	{"all GPUs are allocated; a worker joins and runs two more instances", joinWorker},
	{"kill the leader with SIGKILL", killLeader},
	{"cut the worker off from all servers", cutWorker},
	{"the network heals", heal},
	{"drain the worker", drain},
}

// at runs a berth command on a host, and prints the command and its output.
func at(ctx context.Context, h *hosts.Host, args ...string) error {
	told(h, "berth "+strings.Join(args, " "))
	out, err := h.Berth(ctx, args...)
	for line := range strings.Lines(out) {
		say("%s", strings.TrimRight(line, "\n"))
	}
	return err
}

func told(h *hosts.Host, command string) { say("%s# %s", h.Name, command) }

func joinServers(ctx context.Context, s *show) error {
	first := s.rack.Hosts[0]
	if err := first.Start(); err != nil {
		return err
	}
	if err := first.WaitReady(ctx); err != nil {
		return err
	}
	began := time.Now()
	if err := s.rack.Join(ctx, first, model.NodeServer, s.rack.Hosts[1:servers], told); err != nil {
		return err
	}
	if err := errors.Join(s.rack.WaitVoters(ctx, servers), s.rack.WaitNodes(ctx, servers)); err != nil {
		return err
	}
	say("all three servers vote and accept runs, %s after the first token", since(began))
	return at(ctx, first, "admin", "cluster", "status")
}

func since(t time.Time) time.Duration { return time.Since(t).Round(10 * time.Millisecond) }

const template = `name: demo
image: demo:latest
command: [/bin/workload, count]
kind: interactive
stoppable: true
stop_grace_seconds: 1
restart_policy: {mode: on-loss}
`

func joinWorker(ctx context.Context, s *show) error {
	dir, err := os.MkdirTemp("", "berth-cluster-demo")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	archive, file, first := filepath.Join(dir, "demo.tar"), filepath.Join(dir, "demo.yaml"), s.rack.Hosts[0]
	if out, err := exec.CommandContext(ctx, "go", "run", "./test/tools/demo-image", "-o", archive, "-name", "demo:latest").CombinedOutput(); err != nil {
		return fmt.Errorf("make the image: %w: %s", err, out)
	}
	if err := os.WriteFile(file, []byte(template), 0o600); err != nil {
		return err
	}
	if err := errors.Join(at(ctx, first, "image", "import", archive, "--nodes", "all"), at(ctx, first, "template", "create", "-f", file)); err != nil {
		return err
	}
	for i, h := range s.rack.Hosts[:servers] {
		if err := create(ctx, h, fmt.Sprintf("box-%d", i+1), "--gpus", "2"); err != nil {
			return err
		}
	}
	if err := s.rack.Join(ctx, first, model.NodeWorker, []*hosts.Host{s.worker}, told); err != nil {
		return err
	}
	if err := s.rack.WaitNodes(ctx, len(s.rack.Hosts)); err != nil {
		return err
	}
	if err := at(ctx, first, "image", "import", archive, "--nodes", s.worker.Name); err != nil {
		return err
	}
	if err := errors.Join(create(ctx, first, "stays", "--gpus", "1"),
		create(ctx, first, "moves", "--gpus", "1", "--restart", "on-unreachable:30s", "--stop-grace", "1s")); err != nil {
		return err
	}
	if s.stays, err = pid(ctx, s, "stays"); err != nil {
		return err
	}
	return errors.Join(at(ctx, first, "admin", "node", "ls"), at(ctx, first, "ps", "-a"))
}

func create(ctx context.Context, h *hosts.Host, name string, args ...string) error {
	return at(ctx, h, append([]string{"up", name, "--template", "demo",
		"--cpus", "0.2", "--memory", "64MiB", "--storage", "16MiB"}, args...)...)
}

// latest returns the current run of an instance.
func latest(ctx context.Context, c *client.Client, name string) (*model.Run, error) {
	inst, err := c.Instances.Get(ctx, name)
	if err != nil {
		return nil, err
	}
	return c.Runs.Get(ctx, inst.Run)
}

// pid returns the process ID of an instance's first process on this machine, outside the
// container.
func pid(ctx context.Context, s *show, name string) (int, error) {
	run, err := latest(ctx, s.rack.Hosts[0].Client(), name)
	if err != nil {
		return 0, err
	}
	pids := s.worker.Containers()[run.ID]
	if len(pids) == 0 {
		return 0, fmt.Errorf("%s doesn't run on the worker", name)
	}
	return pids[0], nil
}

// firstProcesses returns the process IDs of the first processes in a host's containers, as seen
// on this machine.
func firstProcesses(h *hosts.Host) []int {
	var first []int
	for _, pids := range h.Containers() {
		first = append(first, pids[0])
	}
	slices.Sort(first)
	return first
}

func killLeader(ctx context.Context, s *show) error {
	all, err := s.rack.Hosts[0].Client().Servers(ctx)
	if err != nil {
		return err
	}
	i := slices.IndexFunc(all, func(v model.Server) bool { return v.Leader })
	if i < 0 {
		return errors.New("the cluster has no leader")
	}
	var leader, other *hosts.Host
	for _, h := range s.rack.Hosts[:servers] {
		if h.Name == all[i].Name {
			leader = h
		} else {
			other = h
		}
	}
	before := firstProcesses(leader)
	killed := time.Now()
	leader.Kill()
	if _, err := other.Client().Workspaces.Create(ctx, model.CreateWorkspaceRequest{Slug: "written-after"}); err != nil {
		return err
	}
	say("the leader %s is dead; the next write took %s, including the election", leader.Name, since(killed))
	if err := at(ctx, other, "admin", "cluster", "status"); err != nil {
		return err
	}
	if err := leader.Start(); err != nil {
		return err
	}
	if err := errors.Join(s.rack.WaitVoters(ctx, servers), leader.WaitReady(ctx)); err != nil {
		return err
	}
	if after := firstProcesses(leader); !slices.Equal(after, before) {
		return fmt.Errorf("the PIDs of its containers were %d, now they are %d", before, after)
	}
	say("%s is back and votes; its container ran all the time", leader.Name)
	return nil
}

func cutWorker(ctx context.Context, s *show) error {
	first := s.rack.Hosts[0]
	if err := at(ctx, first, "rm", "box-1", "--yes", "--wait"); err != nil { // frees resources for a replacement
		return err
	}
	old, err := latest(ctx, first.Client(), "moves")
	if err != nil {
		return err
	}
	if err := s.rack.DropPackets(ctx, hosts.Between([]*hosts.Host{s.worker}, s.rack.Hosts)...); err != nil {
		return err
	}
	cut := time.Now()
	var ended time.Duration
	if err := hosts.Eventually(ctx, func(ctx context.Context) error {
		if ended == 0 && len(s.worker.Containers()[old.ID]) == 0 {
			ended = since(cut)
		}
		run, err := latest(ctx, first.Client(), "moves")
		if err != nil {
			return err
		}
		if run.ID == old.ID || run.Phase != model.PhaseRunning {
			return fmt.Errorf("run %s is %s", run.ID, run.Phase)
		}
		return nil
	}); err != nil {
		return fmt.Errorf("the replacement of the instance moves: %w", err)
	}
	if ended == 0 {
		return errors.New("the replacement runs while the first run still runs")
	}
	say("moves (--restart on-unreachable:30s): the lease ended the run on the worker %s after the cut; "+
		"the replacement was running on another host %s after the cut", ended, since(cut))
	if now := s.worker.Containers(); len(now) != 1 {
		return fmt.Errorf("the worker should run one container, it has %v", now)
	}
	say("the instance stays has no --restart on-unreachable, so its run continues although no server can reach the worker")
	return errors.Join(at(ctx, first, "admin", "node", "ls"), at(ctx, first, "ps", "-a"))
}

func heal(ctx context.Context, s *show) error {
	healed := time.Now()
	if err := errors.Join(s.rack.HealNetwork(ctx), s.rack.WaitNodes(ctx, len(s.rack.Hosts))); err != nil {
		return err
	}
	say("the worker is back after %s", since(healed))
	now, err := pid(ctx, s, "stays")
	if err != nil {
		return err
	}
	if now != s.stays {
		return fmt.Errorf("the process of the instance stays was %d and is now %d", s.stays, now)
	}
	say("the instance stays has the same process as before (PID %d)", now)
	return at(ctx, s.rack.Hosts[0], "ps", "-a")
}

func drain(ctx context.Context, s *show) error {
	first, began := s.rack.Hosts[0], time.Now()
	if err := at(ctx, first, "admin", "node", "drain", s.worker.Name, "--now", "--wait"); err != nil {
		return err
	}
	if left := s.worker.Containers(); len(left) > 0 {
		return fmt.Errorf("the drained worker still has containers: %v", left)
	}
	if _, err := first.Client().Wait(ctx, "stays", string(model.PhaseRunning), time.Minute, nil); err != nil {
		return err
	}
	say("the worker is empty, and the instance stays runs on another host after %s", since(began))
	return errors.Join(at(ctx, first, "admin", "node", "ls"), at(ctx, first, "ps", "-a"))
}
