package main

import (
	_ "embed"
	"fmt"
	"os/exec"
	"path/filepath"
	"slices"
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
	archive := must(torch.Archive(b.ctx, "build"))
	b.needVolumes(2)
	rack, nodes := b.startCluster(2, 1)
	server := nodes[0]
	server.run("image import --nodes all", must(filepath.Abs(archive)))
	server.run("run -d train --gang 2 --gpus 1 --image " + torch.Name + " -- sleep infinity")

	var ranks [2]rank
	for number := range ranks {
		name := fmt.Sprint("train-", number)
		server.run("wait --for running", name)
		run, host, err := rack.RunOf(b.ctx, name)
		check(err)
		ranks[number] = rank{number: number, host: host, pid: host.Containers()[run.ID][0]}
	}

	start := func(address string, nsenterFlags ...string) sampler {
		b.background(b.allReduceCommand(ranks[1], address, nsenterFlags))
		return b.remoteSampler(b.allReduceCommand(ranks[0], address, nsenterFlags), "")
	}
	inRanks := start(runtime.RankAddress(0).String(), "--net")
	onHosts := start(ranks[0].host.Address())

	syscall.Sync() // the image was just written
	times := b.interleave(75, inRanks, onHosts)
	b.record("all-reduce", times[0], times[1])
}

// rank is a running container of a gang.
type rank struct {
	number int
	host   *hosts.Host
	pid    int // of its init process
}

// allReduceCommand returns a command that runs gang.py in a rank's container. It keeps the host's network unless
// nsenterFlags say otherwise. address is where rank 0 listens.
func (b *bench) allReduceCommand(r rank, address string, nsenterFlags []string) *exec.Cmd {
	return r.host.NetworkCommand(b.ctx, slices.Concat(
		[]string{"nsenter", "--target", strconv.Itoa(r.pid), "--mount", "--pid"},
		nsenterFlags,
		[]string{"/usr/bin/env", "-i", "GLOO_SOCKET_IFNAME=eth0", "OMP_NUM_THREADS=1"},
		[]string{"/usr/bin/python3", "-c", gangProgram, strconv.Itoa(r.number), address},
	)...)
}
