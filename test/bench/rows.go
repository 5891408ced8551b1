package main

import (
	"fmt"
	"slices"
)

// row describes a line of a table in docs/performance.md.
type row struct {
	// name identifies the row in bench.record and in the saved results. The page doesn't show it.
	name string

	what     string // the title, in Markdown
	baseline string // what the ratio compares berth with, or empty if there is no ratio
	method   string // how it's measured, in Markdown, or empty if the page's prose says so

	// goal is the worst acceptable ratio of berth's median to the baseline's, or zero if the row has no goal.
	goal float64

	unit    unit  // seconds by default
	table   table // mainTable by default
	plotted bool  // whether the bar chart shows it
}

// table is one of the page's tables of results.
type table int

const (
	mainTable         table = iota // compares berth with another tool or a physical limit
	scaleTable                     // compares berth with a constant or with itself
	environmentsTable              // compares a setup's CPU time with the host's
)

// rows lists the rows in the page's order. A row appears there once a step has recorded it.
var rows = []row{
	{
		name:     "run",
		what:     "`berth run` of a trivial job",
		baseline: "`ctr run`",
		method:   "A job with one GPU prints a line. Slurm uses `srun`.",
		goal:     1.5,
		plotted:  true,
	},
	{
		name:     "rerun",
		what:     "Rerun after editing 1 of 5,000 files",
		baseline: "rsync + `ctr run`",
		method:   "`berth run TASK` in a 27 MiB git repository. The job must see the edit.",
		goal:     2,
		plotted:  true,
	},
	{
		name:     "idle-gpu",
		what:     "GPU idle between two such jobs",
		baseline: "`ctr run`",
		method: "An array from that repository shares one GPU. " +
			"The time runs from the end of one task's command to the start of the next.",
		goal:    2,
		plotted: true,
	},
	{
		name:     "worker-run",
		what:     "Trivial job on a busy worker",
		baseline: "`ctr run`",
		method: "The client talks to a server, and the job runs on a worker. " +
			"Another job has been running on the worker's other GPU for 3 seconds.",
		goal: 1.5,
	},
	{
		name:     "worker-rerun",
		what:     "Rerun on a busy worker",
		baseline: "rsync + `ctr run`",
		method: "That running job uses the previous version of the code, which is the only one that the worker has. " +
			"rsync sends from the server to a daemon on the worker.",
		goal: 2,
	},
	{
		name:     "worker-idle-gpu",
		what:     "GPU idle on a busy worker",
		baseline: "`ctr run`",
		method:   "The array runs on that worker, with a new version of the code.",
		goal:     2,
	},
	{
		name:     "worker-bytes",
		what:     "A worker's traffic for one edited line",
		baseline: "rsync",
		method: "Both directions of its network interface, " +
			"from the edit until it has cleaned up after a 4-second job. " +
			"A job that has to queue, or runs for an hour, also gets a [backup](internals/rules/backups.md#uploads) " +
			"of its whole upload.",
		goal: 5,
		unit: byteCount,
	},
	{
		name:     "sweep",
		what:     "200 one-second jobs on 8 GPUs",
		baseline: "Nomad",
		method: "Each task of an array sleeps for a second and writes a result. " +
			"berth and Nomad run it twice, and Slurm once.",
		plotted: true,
	},
	{
		name:     "results",
		what:     "Download the results of 200 jobs",
		baseline: "one `ctr run`",
		method:   "The first `berth job results` of each of those arrays.",
		goal:     10,
		plotted:  true,
	},
	{
		name:     "start",
		what:     "Start a stopped instance",
		baseline: "containerd",
		method:   "`berth start --wait`, next to `ctr run --detach`. Both set up a volume and a published port.",
		goal:     1.15,
		plotted:  true,
	},
	{
		name:     "exec",
		what:     "`berth exec`",
		baseline: "`ctr task exec`",
		method:   "Both clients run `echo` in the same container.",
		goal:     1.2,
		plotted:  true,
	},
	{
		name:     "wake",
		what:     "Wake a sleeping service",
		baseline: "containerd",
		method:   "From an HTTP request to its response, next to starting the same trivial server with `ctr`.",
		goal:     1.5,
		plotted:  true,
	},
	{
		name:     "model-wake",
		what:     "Wake a real model, up to its first token",
		baseline: "llama-server on the host",
		method: "From a chat request to the first token of SmolLM2-135M-Instruct (260 MB) on one CPU, " +
			"next to starting the same server without a container. The weights are in the page cache.",
		plotted: true,
	},
	{
		name:     "weights",
		what:     "The next job reads 1 GiB of cached weights",
		baseline: "host's second read",
		method: "One job writes a file to `~/.cache`. Each later job starts once the cache is idle, " +
			"and times its own read. The same program reads a file that's in the host's page cache.",
		goal:    1.5,
		plotted: true,
	},
	{
		name:     "pull",
		what:     "Pull a 440 MiB image",
		baseline: "containerd",
		method: "9,000 files in 8 gzip layers. The registry is local, so unpacking is the limit, " +
			"and containerd is set to download and unpack as many layers at a time as berth.",
		plotted: true,
	},
	{
		name:     "move",
		what:     "Move a 1 GiB volume",
		baseline: "rsync",
		method: "Incompressible files move between two workers at 1 Gbit/s, " +
			"next to `rsync -S --fsync` of the volume's image file.",
		goal:    1.2,
		plotted: true,
	},
	{
		name:     "backup",
		what:     "Back up a job that keeps saving",
		baseline: "rsync",
		method: "A job on a worker replaces a 256 MiB checkpoint every 5 seconds, faster than its 200 Mbit/s link " +
			"can send. `berth volume backup` copies the whole volume, and `rsync --fsync` only the latest checkpoint.",
		plotted: true,
	},
	{
		name:     "backup-bytes",
		what:     "Bytes sent for that backup",
		baseline: "rsync",
		method:   "All traffic on the worker's link, in both directions.",
		unit:     byteCount,
	},
	{
		name:   "backup-pause",
		what:   "The job's longest pause in that backup",
		method: "The job reads the clock every 2 ms.",
	},
	{
		name:     "all-reduce",
		what:     "All-reduce in a multi-node job",
		baseline: "host network",
		method:   "PyTorch (Gloo) sums 25 MiB between two ranks, and between their nodes.",
		goal:     1.2,
	},
	{
		name:     "failover",
		what:     "First write after the leader dies",
		baseline: "Nomad",
		method:   "The leader of three servers gets SIGKILL, and the CLI writes through a survivor.",
		goal:     0.2,
		plotted:  true,
	},
	{
		name:     "idle-writes",
		what:     "Disk writes of an idle node",
		baseline: "Nomad",
		method: "Three minutes of a single node's block device, including the journal, scaled to a day. " +
			"The node has a finished job, a cache and a stopped instance. " +
			"That's too short to see berth's hourly disk check, which adds about 7 MiB a day.",
		goal: 1,
		unit: bytesPerDay,
	},

	{
		name:     "containers",
		what:     "Containers per job",
		baseline: "minimum",
		method: "containerd's events on two nodes, " +
			"from a job's upload until its results are backed up and downloaded.",
		goal:  1,
		unit:  pieces,
		table: scaleTable,
	},
	{
		name:     "history",
		what:     "CPU time of a job after 10,000 others",
		baseline: "new node",
		method: "The whole machine's CPU time per task of a 120-task array, until its results are backed up " +
			"on a second node. It runs once before and once after the cluster gets its history.",
		goal:  1.2,
		table: scaleTable,
	},
	{
		name:     "lists",
		what:     "Slowest listing with 100,000 jobs",
		baseline: "feels instant",
		method: "The slowest of `berth ps`, `berth queue`, and the web UI's home page and job list. " +
			"100,000 jobs are finished and 10,000 queued.",
		goal:  1,
		table: scaleTable,
	},
	{
		name:     "throughput",
		what:     "Start throughput with 3 servers",
		baseline: "berth " + baselineCommit,
		method: "8 clients start 500 instances on 1,000 workers. " +
			"Higher is better: 400 GPUs running one-minute jobs need 7 starts a second.",
		goal:  0.9,
		unit:  perSecond,
		table: scaleTable,
	},

	{
		name:     "env-first",
		what:     "The first run",
		baseline: "install on the host",
		goal:     2.2,
		table:    environmentsTable,
	},
	{
		name:     "env-import",
		what:     "A job that imports `torch`",
		baseline: "import on the host",
		goal:     1.3,
		table:    environmentsTable,
	},
	{
		name:     "env-file",
		what:     "A new source file",
		baseline: "install on the host",
		table:    environmentsTable,
	},
	{
		name:     "env-package",
		what:     "One more small package",
		baseline: "install on the host",
		goal:     0.2,
		table:    environmentsTable,
	},
	{
		name:     "env-retry",
		what:     "A retry after the last command failed",
		baseline: "install on the host",
		table:    environmentsTable,
	},
}

// rowIndex returns the position of a row in rows.
func rowIndex(name string) (int, error) {
	i := slices.IndexFunc(rows, func(r row) bool { return r.name == name })
	if i < 0 {
		return 0, fmt.Errorf("unknown row %q", name)
	}
	return i, nil
}

// meetsGoal reports whether a ratio is acceptable. The row must have a goal.
func (r row) meetsGoal(ratio float64) bool {
	if r.unit.higherIsBetter() {
		return ratio >= r.goal
	}
	return ratio <= r.goal
}
