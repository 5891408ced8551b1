package main

import (
	"fmt"
	"slices"
	"strings"

	"berth/model"
)

// measureFailover kills the leader of three servers, and repeats a write on a survivor until it succeeds.
func measureFailover(b *bench) {
	rack, nodes := b.newRack(3, 1)
	nomad := nomadFailover(b, nodes)
	check(rack.FormCluster(b.ctx, len(nodes)))
	nodes[0].run("workspace create bench")
	round := 0
	times := b.interleave(7, func() float64 {
		servers := must(nodes[0].Client().Servers(b.ctx))
		name := servers[slices.IndexFunc(servers, func(s model.Server) bool { return s.Leader })].Name
		at := slices.IndexFunc(nodes, func(n node) bool { return n.Name == name })
		round++
		leader, survivor, value := nodes[at], nodes[(at+1)%len(nodes)], fmt.Sprint("round-", round)
		took := timeOf(func() {
			leader.Kill()
			b.await("a write", func() bool { return survivor.berth("workspace set bench --description", value).Run() == nil })
		})
		check(leader.Start())
		check(leader.WaitReady(b.ctx))
		b.await("the old leader to catch up", func() bool { return strings.Contains(leader.run("workspace get bench -o json"), value) })
		check(rack.WaitVoters(b.ctx, len(nodes)))
		return took
	}, nomad)
	b.record("failover", times[0], times[1])
}

func nomadFailover(b *bench, nodes []node) sampler {
	bin := b.installNomad()
	if bin == "" {
		return nil
	}
	var agents []nomadAgent
	for _, n := range nodes {
		agent := startNomad(n, bin, nodes, "")
		b.await("Nomad to listen", func() bool { return agent.get("agent/members") != "" })
		agents = append(agents, agent)
	}
	round := 0
	return func() float64 {
		b.await("Nomad's voters", func() bool {
			return strings.Count(agents[0].get("operator/raft/configuration"), `"Voter":true`) == len(nodes)
		})
		address := agents[0].get("status/leader")
		at := slices.IndexFunc(nodes, func(n node) bool { return strings.Contains(address, n.Address()+":") })
		round++
		survivor, value := agents[(at+1)%len(nodes)], fmt.Sprint("round-", round)
		took := timeOf(func() {
			agents[at].kill()
			b.await("a write to Nomad", func() bool {
				return survivor.command("nomad", "namespace", "apply", "-description", value, "bench").Run() == nil
			})
		})
		agents[at] = startNomad(nodes[at], bin, nodes, "")
		b.await("Nomad's old leader to catch up", func() bool { return strings.Contains(agents[at].get("namespace/bench?stale"), value) })
		return took
	}
}
