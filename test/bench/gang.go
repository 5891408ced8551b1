package main

import (
	_ "embed"
	"fmt"
	"os/exec"
	"path/filepath"
	"strconv"
	"syscall"

	"berth/runtime"
	"berth/test/support/hosts"
	"berth/test/support/torch"
)

//go:embed gang.py
var gangProgram string

// measureGang runs gang.py with each rank's files, in the network namespace of the rank or of its host. Nothing else
// differs between the two sides.
func measureGang(b *bench) {
	archive := must(filepath.Abs(must(torch.Archive(b.ctx, "build"))))
	rack, nodes := b.startCluster(2, 1)
	nodes[0].run("image import --nodes all", archive)
	nodes[0].run("run -d train --gang 2 --gpus 1 --image " + torch.Name + " -- sleep infinity")
	var machines [2]*hosts.Host
	var pids [2]int
	for rank := range pids {
		name := fmt.Sprint("train-", rank)
		nodes[0].run("wait --for running", name)
		run, host, err := rack.RunOf(b.ctx, name)
		check(err)
		machines[rank], pids[rank] = host, host.Containers()[run.ID][0]
	}
	start := func(address string, namespaces ...string) sampler {
		command := func(rank int) *exec.Cmd {
			enter := append([]string{"nsenter", "--target", strconv.Itoa(pids[rank]), "--mount", "--pid"}, namespaces...)
			return machines[rank].NetworkCommand(b.ctx, append(enter, "/usr/bin/env", "-i", "GLOO_SOCKET_IFNAME=eth0", "OMP_NUM_THREADS=1",
				"/usr/bin/python3", "-c", gangProgram, strconv.Itoa(rank), address)...)
		}
		b.background(command(1))
		return b.remoteSampler(command(0), "")
	}
	inRanks, onHosts := start(runtime.RankAddress(0).String(), "--net"), start(machines[0].Address())
	syscall.Sync() // the image was just written
	times := b.interleave(75, inRanks, onHosts)
	b.record("all-reduce", times[0], times[1])
}
