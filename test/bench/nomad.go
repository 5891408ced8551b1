package main

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"berth/test/support/conda"
)

// installNomad returns the program's directory, or "" if it can't be installed.
func (b *bench) installNomad() string {
	prefix, err := conda.Prefix(b.ctx, "build", "nomad=1.11.3")
	if err != nil {
		fmt.Fprintln(os.Stderr, "bench: skipping Nomad:", err)
		return ""
	}
	return prefix + "/bin"
}

// nomadConfig keeps Nomad's defaults, including a Raft log on disk like berth's.
const nomadConfig = `name = %q
data_dir = %q
disable_update_check = true
advertise {
  http = %[3]q
  rpc = %[3]q
  serf = %[3]q
}
consul {
  auto_advertise = false
  server_auto_join = false
  client_auto_join = false
}
autopilot { cleanup_dead_servers = false }
`

// nomadClientConfig has 1,000 MHz in place of each GPU, and spares Nomad from deleting old jobs during the sweep.
const nomadClientConfig = `client {
  enabled = true
  cpu_total_compute = %d000
  gc_max_allocs = 10000
  gc_disk_usage_threshold = 100
  options { "fingerprint.denylist" = "env_aws,env_gce,env_azure,env_digitalocean" }
}
plugin "raw_exec" {
  config { enabled = true }
}
`

const nomadJob = `job "sweep%d" {
  type = "batch"
  group "jobs" {
    count = %d
    ephemeral_disk { size = 110 }
    task "job" {
      driver = "raw_exec"
      config {
        command = "/bin/sh"
        args = ["-c", %q]
      }
      resources {
        cpu = 1000
        memory = 64
      }
    }
  }
}
`

type nomadAgent struct {
	command peerCommand
	kill    func()
}

// startNomad starts or restarts one of the servers, and doesn't wait for it.
func startNomad(n node, bin string, servers []node, moreConfig string) nomadAgent {
	command, dir := n.hostPeer(bin)
	config := fmt.Sprintf(nomadConfig, n.Name, dir+"/nomad", n.Address()) + moreConfig
	configFile := writeFile(dir+"/nomad.hcl", config)

	args := []string{"nomad", "agent", "-server", "-config", configFile, fmt.Sprint("-bootstrap-expect=", len(servers))}
	for _, s := range servers {
		args = append(args, "-join", s.Address())
	}
	return nomadAgent{command: command, kill: n.b.background(command(args...))}
}

// get returns the response of Nomad's API, or "" after an error.
func (a nomadAgent) get(path string) string {
	text, _ := a.command("curl", "--silent", "--fail", "http://127.0.0.1:4646/v1/"+path).Output()
	return string(text)
}

// startNomadWithClient starts a single server that also runs jobs, and waits until it's ready.
func startNomadWithClient(n node, bin string) nomadAgent {
	// Cgroups that already exist belong to another Nomad, so they must stay.
	if len(nomadCgroups()) == 0 {
		n.b.cleanup(removeNomadCgroups)
	}
	agent := startNomad(n, bin, []node{n}, fmt.Sprintf(nomadClientConfig, sweepGPUs))
	n.b.await("Nomad's node", func() bool { return strings.Contains(agent.get("nodes"), `"Status":"ready"`) })
	return agent
}

// nomadSweep returns nil if Nomad can't be installed.
func nomadSweep(n node) sampler {
	b := n.b
	bin := b.installNomad()
	if bin == "" {
		return nil
	}

	agent := startNomadWithClient(n, bin)
	round := 0
	return func() float64 {
		round++
		took := b.timePeerSweep("NOMAD_ALLOC_INDEX", func(script string) {
			jobFile := writeFile(b.dir+"/job.hcl", fmt.Sprintf(nomadJob, round, sweepJobs, script))
			b.output(agent.command("nomad", "job", "run", "-detach", jobFile))
		})
		b.await("Nomad's job to finish", func() bool {
			return strings.Contains(agent.get(fmt.Sprint("job/sweep", round)), `"Status":"dead"`)
		})

		// Each finished job leaves two mounts, which would slow down runc in berth's next sample.
		b.await("Nomad to delete its jobs", func() bool {
			b.output(agent.command("nomad", "system", "gc"))
			agent.get("client/gc")
			mounts := b.output(agent.command("cat", "/proc/self/mounts"))
			return !strings.Contains(mounts, "/nomad/alloc/")
		})
		return took
	}
}

func removeNomadCgroups(context.Context) error {
	for _, dir := range slices.Backward(nomadCgroups()) {
		_ = os.Remove(dir) // fails if an interrupted job still runs
	}
	return nil
}

// nomadCgroups returns parents before their children, for cgroups v1 and v2.
func nomadCgroups() []string {
	var paths []string
	for _, pattern := range []string{"*/nomad", "*/nomad/*", "nomad.slice", "nomad.slice/*"} {
		found, _ := filepath.Glob("/sys/fs/cgroup/" + pattern) // the pattern is valid
		paths = append(paths, found...)
	}
	return paths
}
