package main

const (
	sweepGPUs = 8
	jobFlags  = " --image " + imageName + " --gpus 1 "
)

// measureRun times a trivial job on a single node, next to containerd and Slurm.
func measureRun(b *bench) {
	n := b.startNode(sweepGPUs)
	n.prepareCtr()

	withBerth := func() float64 {
		defer n.awaitRelease()
		return n.timeTrivialJob()
	}

	var withSlurm sampler
	if slurm := startSlurm(n); slurm != nil {
		withSlurm = func() float64 { return b.timeOutput(slurm("srun", "echo", "hello"), "hello") }
	}

	times := b.interleave(21, withBerth, n.timeCtrRun, withSlurm)
	b.record("run", times[0], times[1], peer{"Slurm", times[2]})
}

// timeTrivialJob submits a job that prints a line, and returns the seconds until the prompt is back.
func (n node) timeTrivialJob() float64 {
	return n.b.timeOutput(n.berth("run"+jobFlags+"-- echo hello"), "hello")
}
