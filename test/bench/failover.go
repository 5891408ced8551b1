package main

import (
	"fmt"
	"slices"
	"strings"

	"berth/model"
	"berth/test/support/hosts"
)

// measureFailover kills the leader of three servers, and repeats a write on a survivor until it succeeds.
func measureFailover(b *bench) {
	rack, nodes := b.newRack(3, 1)
	withNomad := nomadFailover(b, nodes)
	withBerth := berthFailover(b, rack, nodes)

	times := b.interleave(7, withBerth, withNomad)
	b.record("failover", times[0], times[1])
}

func berthFailover(b *bench, rack *hosts.Rack, nodes []node) sampler {
	check(rack.FormCluster(b.ctx, len(nodes)))
	nodes[0].run("workspace create bench")

	round := 0
	return func() float64 {
		round++
		value := fmt.Sprint("round-", round)

		servers := must(nodes[0].Client().Servers(b.ctx))
		leaderName := servers[slices.IndexFunc(servers, func(s model.Server) bool { return s.Leader })].Name
		leaderIndex := slices.IndexFunc(nodes, func(n node) bool { return n.Name == leaderName })
		leader := nodes[leaderIndex]
		survivor := nodes[(leaderIndex+1)%len(nodes)]

		took := timeOf(func() {
			leader.Kill()
			b.await("a write", func() bool {
				return survivor.berth("workspace set bench --description", value).Run() == nil
			})
		})

		check(leader.Start())
		check(leader.WaitReady(b.ctx))
		b.await("the old leader to catch up", func() bool {
			return strings.Contains(leader.run("workspace get bench -o json"), value)
		})
		check(rack.WaitVoters(b.ctx, len(nodes)))
		return took
	}
}

// nomadFailover returns nil if Nomad can't be installed.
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
		round++
		value := fmt.Sprint("round-", round)

		b.await("Nomad's voters", func() bool {
			return strings.Count(agents[0].get("operator/raft/configuration"), `"Voter":true`) == len(nodes)
		})
		leaderAddress := agents[0].get("status/leader")
		leader := slices.IndexFunc(nodes, func(n node) bool { return strings.Contains(leaderAddress, n.Address()+":") })
		survivor := agents[(leader+1)%len(nodes)]

		took := timeOf(func() {
			agents[leader].kill()
			b.await("a write to Nomad", func() bool {
				return survivor.command("nomad", "namespace", "apply", "-description", value, "bench").Run() == nil
			})
		})

		agents[leader] = startNomad(nodes[leader], bin, nodes, "")
		b.await("Nomad's old leader to catch up", func() bool {
			return strings.Contains(agents[leader].get("namespace/bench?stale"), value)
		})
		return took
	}
}
