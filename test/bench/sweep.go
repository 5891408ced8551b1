package main

import (
	"fmt"
	"os"
	"path/filepath"
	"strconv"
)

const sweepScript = "sleep 1; echo $BERTH_ARRAY_INDEX >$BERTH_RESULTS/index"

var sweepJobs = sized(200, sweepGPUs)

// measureSweep runs the same array on berth, Nomad and Slurm, and downloads berth's results. Each job writes its index
// to a file.
func measureSweep(b *bench) {
	b.needVolumes(sweepGPUs)
	n := b.startNode(sweepGPUs)
	n.prepareCtr()

	var arrays []string
	withBerth := func() float64 {
		name := fmt.Sprint("sweep", len(arrays))
		arrays = append(arrays, name)
		defer n.awaitRelease()
		return timeOf(func() {
			n.run(fmt.Sprintf("run -d %s --array 0-%d %s -- sh -c", name, sweepJobs-1, jobFlags), sweepScript)
			n.run("wait", name)
		})
	}
	times := b.interleave(2, withBerth, nomadSweep(n))
	slurm := b.interleave(1, slurmSweep(n))[0]
	ideal := samples{float64(sweepJobs) / sweepGPUs}
	b.record("sweep", times[0], times[1], peer{"Slurm", slurm}, peer{"ideal", ideal})

	measureResults(n, arrays)
}

// measureResults downloads each array's results only once, so that no download profits from an earlier one.
func measureResults(n node, arrays []string) {
	b := n.b
	var downloads, plain samples
	for _, name := range arrays {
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
	script := fmt.Sprintf("sleep 1; echo $%s >%s/$%[1]s", indexVariable, dir)
	return timeOf(func() {
		submit(script)
		b.await("the peer's jobs", func() bool { return len(must(os.ReadDir(dir))) == sweepJobs })
	})
}
