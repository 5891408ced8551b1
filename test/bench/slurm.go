package main

import (
	"fmt"
	"os"
	"path/filepath"

	"berth/test/support/debian"
)

// slurmConfig has a CPU in place of each GPU. It favors short jobs: no scheduling delay, authentication, cgroups or
// accounting.
const slurmConfig = `ClusterName=bench
SlurmctldHost=localhost(%[3]s)
PluginDir=%[4]s
AuthType=auth/none
CredType=cred/none
StateSaveLocation=%[1]s/slurmctld
SlurmdSpoolDir=%[1]s/slurmd
SlurmctldPidFile=%[1]s/slurmctld.pid
SlurmdPidFile=%[1]s/slurmd.pid
SlurmctldLogFile=%[1]s/slurmctld.log
SlurmdLogFile=%[1]s/slurmd.log
ProctrackType=proctrack/pgid
SelectType=select/cons_tres
SelectTypeParameters=CR_CPU
SchedulerParameters=batch_sched_delay=0,sched_min_interval=0
SlurmdParameters=config_overrides
NodeName=node NodeAddr=%[3]s CPUs=%[2]d
PartitionName=all Nodes=node Default=YES
`

var slurmPackages = []string{"slurmctld", "slurmd", "slurm-client", "slurm-wlm-basic-plugins", "libhwloc15"}

// installSlurm unpacks Debian's packages, because installing them would start services. conda-forge's build can't load
// its own plugins.
func (b *bench) installSlurm(root string) error {
	if _, err := os.Stat(root); err == nil {
		return nil
	}

	packages, err := debian.Download(b.ctx, b.dir, "main", slurmPackages)
	if err != nil {
		return err
	}

	partial := root + ".partial"
	check(os.MkdirAll(partial, 0o755))
	for _, file := range packages {
		b.output(b.command("dpkg-deb", "--extract", file, partial))
	}
	return os.Rename(partial, root)
}

// startSlurm returns nil if Slurm can't be installed.
func startSlurm(n node) peerCommand {
	root := must(filepath.Abs("build/bench-cache/slurm"))
	if err := n.b.installSlurm(root); err != nil {
		fmt.Fprintln(os.Stderr, "bench: skipping Slurm:", err)
		return nil
	}

	b := n.b
	plugins := must(filepath.Glob(root + "/usr/lib/*/slurm-wlm"))[0]
	config := b.dir + "/slurm.conf"
	command, dir := n.hostPeer(root+"/usr/bin:"+root+"/usr/sbin",
		"SLURM_CONF="+config,
		"LD_LIBRARY_PATH="+plugins+":"+filepath.Dir(plugins))
	writeFile(config, fmt.Sprintf(slurmConfig, dir, sweepGPUs, n.Address(), plugins))

	b.background(command("slurmctld-wlm", "-D"))
	b.background(command("slurmd-wlm", "-D", "-N", "node", "-d", root+"/usr/sbin/slurmstepd-wlm"))
	b.await("Slurm's node", func() bool { return b.output(command("sinfo", "--noheader", "--format=%t")) == "idle" })
	return command
}

// slurmSweep returns nil if Slurm can't be installed.
func slurmSweep(n node) sampler {
	slurm := startSlurm(n)
	if slurm == nil {
		return nil
	}
	return func() float64 {
		return n.b.timePeerSweep("SLURM_ARRAY_TASK_ID", func(script string) {
			n.b.output(slurm("sbatch", fmt.Sprint("--array=0-", sweepJobs-1), "--wrap", script))
		})
	}
}
