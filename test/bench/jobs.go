package main

import (
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
)

const (
	sweepGPUs = 8
	jobFlags  = " --image " + imageName + " --gpus 1 "
)

var sweepJobs = sized(200, sweepGPUs)

func measureRun(b *bench) {
	n := b.startNode(sweepGPUs)
	n.prepareCtr()
	var srun sampler
	if slurm := startSlurm(n); slurm != nil {
		srun = func() float64 { return b.timeOutput(slurm("srun", "echo", "hello"), "hello") }
	}
	times := b.interleave(21, func() float64 {
		defer n.awaitRelease()
		return b.timeOutput(n.berth("run"+jobFlags+"-- echo hello"), "hello")
	}, n.timeCtrRun, srun)
	b.record("run", times[0], times[1], peer{"Slurm", times[2]})
}

// measureSweep runs the same array on berth, Nomad and Slurm, and downloads berth's results. Each job writes its index
// to a file.
func measureSweep(b *bench) {
	n := b.startNode(sweepGPUs)
	n.prepareCtr()
	var arrays []string
	times := b.interleave(2, func() float64 {
		name := fmt.Sprint("sweep", len(arrays))
		arrays = append(arrays, name)
		defer n.awaitRelease()
		return timeOf(func() {
			n.run(fmt.Sprintf("run -d %s --array 0-%d %s -- sh -c", name, sweepJobs-1, jobFlags), "sleep 1; echo $BERTH_ARRAY_INDEX >$BERTH_RESULTS/index")
			n.run("wait", name)
		})
	}, nomadSweep(n))
	slurm := b.interleave(1, slurmSweep(n))[0]
	b.record("sweep", times[0], times[1], peer{"Slurm", slurm}, peer{"ideal", samples{float64(sweepJobs) / sweepGPUs}})

	var downloads, plain samples
	for _, name := range arrays { // once each, so that no download profits from an earlier one
		plain = append(plain, b.interleave(7, n.timeCtrRun)[0]...)
		dir := filepath.Join(b.dir, name)
		downloads = append(downloads, timeOf(func() { n.run("job results", name, dir) }))
		for i := range sweepJobs {
			expect("downloaded result", readFile(filepath.Join(dir, strconv.Itoa(i), "index")), fmt.Sprintln(i))
		}
	}
	b.record("results", downloads, plain)
}

// timePeerSweep stops the clock at the last job's file, before the peer has noticed that the job finished.
func (b *bench) timePeerSweep(indexVariable string, submit func(script string)) float64 {
	dir := must(os.MkdirTemp(b.dir, "sweep"))
	return timeOf(func() {
		submit(fmt.Sprintf("sleep 1; echo $%s >%s/$%[1]s", indexVariable, dir))
		b.await("the peer's jobs", func() bool { return len(must(os.ReadDir(dir))) == sweepJobs })
	})
}

// countContainers counts what both nodes of a cluster create for a job, from its upload until its results are backed
// up and downloaded.
func countContainers(b *bench) {
	_, nodes := b.startCluster(2, 1)
	server := nodes[0]
	onServer, onWorker := watchContainers(server), watchContainers(nodes[1])
	writeFile(filepath.Join(b.project(), "input"), "hello")
	server.run("run job --upload . --on "+nodes[1].Name+jobFlags+"-- sh -c", "cp input $BERTH_RESULTS/output")
	b.await("the results backup", func() bool { return strings.Contains(server.run("volume get job -o json"), `"results_backup_at"`) })
	server.run("job results job", filepath.Join(b.dir, "results"))
	expect("downloaded result", readFile(filepath.Join(b.dir, "results", "output")), "hello")
	count := onServer() + onWorker()
	expect("containerd reported the job's container", count > 0, true)
	b.record("containers", samples{float64(count)}, samples{1})
}

// watchContainers returns a function that counts the containers created since, in all of containerd's namespaces.
func watchContainers(n node) func() int {
	events, cmd := must(os.CreateTemp(n.b.dir, "events")), n.ctr("events")
	defer events.Close()
	cmd.Stdout = events
	n.b.background(cmd)
	catchUp := func(marker string) { // events arrive in order
		n.b.await("containerd's events", func() bool {
			n.b.output(n.ctr("namespaces label", n.namespace(), marker+"=true"))
			return strings.Contains(readFile(events.Name()), marker)
		})
	}
	catchUp("bench-begin")
	return func() int {
		catchUp("bench-end")
		return strings.Count(readFile(events.Name()), " /containers/create ")
	}
}
