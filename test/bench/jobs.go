package main

const (
	sweepGPUs = 8
	jobFlags  = " --image " + imageName + " --gpus 1 "
)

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
