package cluster

import (
	"context"
	"maps"
	"slices"
	"time"
)

// faults isolates the leader again and again, in all the ways in which networks fail.
func (w *simWorld) faults(ctx context.Context, times int) {
	away := ""
	for n := range times {
		time.Sleep(w.between(0, 45*time.Second))
		old := w.leader()
		kind, ways := w.isolation(old, n)
		w.found.isolations[kind]++
		w.net.set(true, ways...)
		if w.draw(4) != 0 { // else the network heals before a server notices
			w.probe(ctx)
			time.Sleep(w.between(0, 30*time.Second))
		} else {
			time.Sleep(w.between(0, 3*time.Second))
		}
		if w.draw(20) == 0 {
			w.restart(old)
		}
		w.net.heal()
		w.probe(ctx)
		away = w.longIsolation(away, n)
	}
	if away != "" {
		w.start(away)
	}
}

// longIsolation stops one of five servers for 180 isolations, more than an hour and a half. By
// then the other servers have deleted the log entries that the server lacks.
func (w *simWorld) longIsolation(away string, n int) string {
	switch {
	case len(w.ids) == 5 && n%220 == 39 && away == "":
		away = w.anyServer(w.leader()).cfg.NodeID
		w.stop(away, true)
	case n%220 == 219 && away != "":
		w.start(away)
		away = ""
	}
	return away
}

// isolation returns a way to cut the leader off from the other servers.
func (w *simWorld) isolation(leader string, n int) (kind string, ways [][2]string) {
	others := w.others(leader)
	kind = []string{"full", "heard by nobody", "hears nobody", "non-transitive"}[n%4]
	if kind == "non-transitive" { // some servers still reach both sides
		others = others[:1+w.draw(len(others)-1)]
	}
	for _, other := range others {
		if kind != "hears nobody" {
			ways = append(ways, [2]string{leader, other})
		}
		if kind != "heard by nobody" {
			ways = append(ways, [2]string{other, leader})
		}
	}
	return kind, ways
}

// probe sends the same write to all servers and waits until the first server has done it.
func (w *simWorld) probe(ctx context.Context) {
	began := time.Now()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	q := w.registers[len(w.registers)-1].next()
	w.mu.Lock()
	all := slices.Collect(maps.Values(w.servers))
	w.mu.Unlock()
	done := make(chan bool, len(all))
	for _, at := range all {
		go func() {
			for ctx.Err() == nil && !w.writeOnce(ctx, q, at) {
				time.Sleep(100 * time.Millisecond)
			}
			done <- true
		}()
	}
	<-done
	took := time.Since(began)
	cancel()
	for range len(all) - 1 {
		<-done
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.found.longest = max(w.found.longest, took)
	if took > slowRecovery {
		w.found.slow++
	}
}

// restart stops a server and starts it again.
func (w *simWorld) restart(id string) {
	w.stop(id, w.draw(2) == 0)
	time.Sleep(w.between(0, 20*time.Second))
	w.start(id)
	w.count(&w.found.restarts)
}
