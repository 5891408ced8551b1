package main

import (
	"bytes"
	"context"
	_ "embed"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"

	"berth/model"
	"berth/runtime"
	"berth/test/support/hosts"
	"berth/test/support/torch"
)

var gangRounds = sized(5, 1) // of each measurement of the network

const gangFailover = 30 * time.Second

//go:embed gang.py
var gangProgram string

// gang is a gang of two ranks in a rack of three hosts. Each rank has all GPUs of its host.
type gang struct {
	rack  *hosts.Rack
	ranks [2]gangRank
}

type gangRank struct {
	host    *hosts.Host
	pid     int       // of the container's first process
	started time.Time // as the rank's command has printed it
}

// measureGang measures the start of a gang while only one host has the image, the network of the ranks beside the
// network of their hosts, and the time from a power failure until the gang runs again.
func measureGang(ctx context.Context) (results []result, err error) {
	archive, err := torch.Archive(ctx, "build")
	if err != nil {
		return nil, err
	}
	rack, err := hosts.New(ctx, hosts.Config{Bin: "bin"}, 3)
	if rack == nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, rack.Clear(context.WithoutCancel(ctx))) }()
	if err != nil {
		return nil, err
	}
	if err := errors.Join(rack.FormCluster(ctx, 1), rack.WaitNodes(ctx, len(rack.Hosts))); err != nil {
		return nil, err
	}
	if _, err := rack.Hosts[0].Berth(ctx, "image", "import", archive); err != nil {
		return nil, err
	}
	g := &gang{rack: rack}
	for _, measure := range []func(context.Context) ([]result, error){g.measureStart, g.measureNetwork, g.measureLoss} {
		more, err := measure(ctx)
		if results = append(results, more...); err != nil {
			return results, err
		}
	}
	return results, nil
}

func (g *gang) measureStart(ctx context.Context) ([]result, error) {
	began := time.Now()
	if _, err := g.rack.Hosts[0].Berth(ctx, "run", "-d", "train", "--gang", "2", "--gpus", "2", "--cpus", "2", "--storage", "1GiB",
		"--restart", "on-unreachable:"+gangFailover.String(), "--stop-grace", "1s", "--upload", "docs/examples/training", "--image", torch.Name,
		"--", "sh", "-c", "date +%s%N; exec sleep infinity"); err != nil {
		return nil, err
	}
	if err := g.waitForRanks(ctx, 1); err != nil {
		return nil, err
	}
	apart := g.ranks[0].started.Sub(g.ranks[1].started).Abs()
	return []result{newResult("Multi-node job: delay between its two containers starting when only one node has the image, vs. total startup time", apart.Seconds(), "s").
		beside(g.lastStart().Sub(began).Seconds()).atMost(2)}, nil
}

// measureLoss lets the worker of a rank lose its power. The third host has the image before.
func (g *gang) measureLoss(ctx context.Context) ([]result, error) {
	server := g.rack.Hosts[0]
	if _, err := server.Berth(ctx, "image", "pull", torch.Name); err != nil {
		return nil, err
	}
	lost := g.ranks[0].host
	if lost == server {
		lost = g.ranks[1].host
	}
	syscall.Sync()
	began := time.Now()
	if err := lost.PowerOff(ctx); err != nil {
		return nil, err
	}
	if err := g.waitForRanks(ctx, 2); err != nil {
		return nil, err
	}
	return []result{newResult("Multi-node job: time to restart after a node loses power, vs. the configured failover timeout", g.lastStart().Sub(began).Seconds(), "s").
		beside(gangFailover.Seconds()).atMost(gangFailover.Seconds() + 25)}, nil
}

func (g *gang) lastStart() time.Time {
	return slices.MaxFunc([]time.Time{g.ranks[0].started, g.ranks[1].started}, time.Time.Compare)
}

// waitForRanks waits until the commands of an attempt run in both ranks, and fills g.ranks.
func (g *gang) waitForRanks(ctx context.Context, attempt int) error {
	for rank := range g.ranks {
		name := "train-" + strconv.Itoa(rank)
		err := hosts.Eventually(ctx, func(ctx context.Context) error {
			run, host, err := g.rack.RunOf(ctx, name)
			if err != nil {
				return err
			}
			if run.Attempt != attempt || run.Phase != model.PhaseRunning {
				return fmt.Errorf("attempt %d of %s is %s: %s", run.Attempt, name, run.Phase, run.Message)
			}
			output, err := g.rack.Hosts[0].Berth(ctx, "logs", name)
			nanoseconds, parseErr := strconv.ParseInt(output, 10, 64)
			pids := host.Containers()[run.ID]
			if err = errors.Join(err, parseErr); err != nil || len(pids) == 0 {
				return fmt.Errorf("%s has %d processes and no start time: %w", name, len(pids), err)
			}
			g.ranks[rank] = gangRank{host: host, pid: pids[0], started: time.Unix(0, nanoseconds)}
			return nil
		})
		if err != nil {
			return err
		}
	}
	return nil
}

func (g *gang) measureNetwork(ctx context.Context) ([]result, error) {
	syscall.Sync() // the image was just written
	throughput, err := g.compare(ctx, "throughput", "Multi-node job: throughput of one TCP stream between containers, vs. directly between hosts", "Gbit/s")
	if err != nil {
		return nil, err
	}
	allReduce, err := g.compare(ctx, "allreduce", "Multi-node job: 25 MiB all-reduce between containers, vs. directly between hosts", "ms")
	if err != nil {
		return nil, err
	}
	return []result{throughput.ratioAtLeast(0.85), allReduce.ratioAtMost(1.2)}, nil
}

// compare runs a measurement of gang.py in turns in the networks of the ranks and of their hosts, and returns the medians.
func (g *gang) compare(ctx context.Context, measurement, name, unit string) (result, error) {
	values := map[bool][]float64{}
	for range gangRounds {
		for _, inRanks := range []bool{true, false} {
			value, err := g.runBothSides(ctx, measurement, inRanks)
			if err != nil {
				return result{}, fmt.Errorf("%s: %w", measurement, err)
			}
			values[inRanks] = append(values[inRanks], value)
		}
	}
	slices.Sort(values[true])
	slices.Sort(values[false])
	return newResult(name, values[true][gangRounds/2], unit).beside(values[false][gangRounds/2]), nil
}

// runBothSides runs gang.py with the files of each rank, in the network namespace of the rank or of its host. Nothing
// else differs, so the limits of the ranks count for neither side.
func (g *gang) runBothSides(ctx context.Context, measurement string, inRanks bool) (float64, error) {
	ctx, cancel := context.WithTimeout(ctx, 3*time.Minute)
	defer cancel()
	var outputs, messages [2]bytes.Buffer
	var errs [2]error
	var both sync.WaitGroup
	for rank, m := range g.ranks {
		enter, address := []string{"nsenter", "--target", strconv.Itoa(m.pid), "--mount", "--pid"}, g.ranks[0].host.Address()
		if inRanks {
			enter, address = append(enter, "--net"), runtime.RankAddress(0).String()
		}
		cmd := m.host.NetworkCommand(ctx, append(enter, "/usr/bin/env", "-i", "GLOO_SOCKET_IFNAME=eth0", "OMP_NUM_THREADS=1",
			"/usr/bin/python3", "-c", gangProgram, measurement, strconv.Itoa(rank), address)...)
		cmd.Stdout, cmd.Stderr, cmd.WaitDelay = &outputs[rank], &messages[rank], time.Second
		both.Go(func() {
			if err := cmd.Run(); err != nil {
				errs[rank] = fmt.Errorf("rank %d: %w: %s", rank, err, &messages[rank])
			}
		})
	}
	both.Wait()
	if err := errors.Join(errs[:]...); err != nil {
		return 0, err
	}
	return strconv.ParseFloat(strings.TrimSpace(outputs[0].String()), 64)
}
