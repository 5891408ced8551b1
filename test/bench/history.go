package main

import (
	"fmt"
	"path/filepath"

	"berth/agent"
)

var oldJobs = sized(10_000, 100)

const historyScript = "echo hello; echo 1 >$BERTH_RESULTS/output"

// measureHistory runs the same array before and after a cluster gets its history. The jobs run on the server, and the
// worker stores their backups.
func measureHistory(b *bench) {
	b.needVolumes(sweepGPUs)
	rack, nodes := b.startCluster(2, sweepGPUs)
	server, worker := nodes[0], nodes[1]
	server.runBackedUpJob("first")
	fresh := server.cpuTimePerTask("new")

	// The clones come from a nested step, whose cleanup closes the server's state before berthd opens it again.
	check(worker.Stop())
	check(server.Stop())
	check(runBench(b.ctx, func(b *bench) { b.cloneJob("first", oldJobs, server, worker) }))
	check(server.Start())
	check(worker.Start())
	check(rack.WaitNodes(b.ctx, len(nodes)))

	server.runBackedUpJob("second") // keeps the restart out of the measurement
	old := server.cpuTimePerTask("old")

	// The nodes must not have deleted the clones' files, or the history would be gone.
	for pattern, perJob := range map[string]int{
		server.Data() + "/logs/*.log":                  1,
		server.Data() + "/volumes/images/*.img":        1,
		agent.BackupsDir(worker.Data()) + "/outputs/*": 2,
	} {
		files := must(filepath.Glob(pattern))
		expect("the nodes kept "+pattern, len(files) > perJob*oldJobs, true)
	}
	b.record("history", samples{old}, samples{fresh})
}

func (n node) runBackedUpJob(name string) {
	n.run("run "+name+" --on "+n.Name+jobFlags+"-- sh -c", historyScript)
	n.awaitResultsBackup(name)
}

// cpuTimePerTask counts the whole machine, from an array's submission until its results are backed up. The array takes
// about as long as the nodes' 30-second timers, so their work counts too.
func (n node) cpuTimePerTask(name string) float64 {
	tasks := sized(120, 2)
	n.b.settle()
	before, _ := machineTimes()

	n.run(fmt.Sprintf("run -d %s --array 0-%d --on %s %s -- sh -c", name, tasks-1, n.Name, jobFlags), historyScript)
	n.run("wait", name)
	for i := range tasks {
		n.awaitResultsBackup(fmt.Sprint(name, "_", i))
	}

	after, _ := machineTimes()
	return (after - before).Seconds() / float64(tasks)
}
