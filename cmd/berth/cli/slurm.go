package cli

import (
	"slices"
	"strings"

	"github.com/spf13/cobra"
)

// The tables in this file hold hints for people who type Slurm's commands and options. The same hints appear with
// explanations in docs/getting-started/slurm.md, and TestSlurmPage checks that the two agree.

// SlurmCommands maps Slurm's commands to their berth equivalents.
var SlurmCommands = map[string]string{
	"sacct":    "berth ps -a",
	"salloc":   "berth up NAME --image IMAGE",
	"sattach":  "berth logs -f NAME",
	"sbatch":   "berth run -d NAME --upload . -- bash SCRIPT",
	"sbcast":   "berth cp FILE NAME:",
	"scancel":  "berth stop NAME",
	"scontrol": "berth get NAME",
	"sinfo":    "berth admin node ls",
	"sprio":    "berth get NAME",
	"squeue":   "berth ps",
	"sreport":  "berth usage",
	"srun":     "berth run --image IMAGE -- COMMAND",
	"sshare":   "berth usage --fair",
	"sstat":    "berth top --instances",
}

// SlurmOption says what to use instead of one or more sbatch, salloc or srun options.
type SlurmOption struct {
	Names string // with hyphens, separated by spaces
	Hint  string
}

// SlurmOptions holds hints for the most common options.
var SlurmOptions = []SlurmOption{
	{"--time -t", "use --max-duration 90m instead of 90 or 1:30:00, and --max-duration 36h instead of 1-12:00:00"},
	{"--gres --gpus -G --gpus-per-node --gpus-per-task", "use --gpus 2 --gpu-type a100 instead of gpu:a100:2"},
	{"--job-name -J", "use --name train, or pass the name as an argument: berth run NAME"},
	{"--output -o --error -e", "view stdout and stderr with berth logs NAME"},
	{"--mem --mem-per-cpu --mem-per-gpu", "use --memory 32GiB for the whole job"},
	{"--cpus-per-task -c --cpus-per-gpu", "use --cpus 8 for the whole job"},
	{"--partition -p --constraint -C", "use --on pool=teaching to choose a node pool (like a partition), and --gpu-type A100,H100 or --gpu-memory 40GiB to choose GPUs"},
	{"--nodes -N", "use berth run NAME --gang 2; --gpus, --cpus and --memory apply to each rank"},
	{"--ntasks -n --ntasks-per-node", "the command runs once per rank and starts its own processes (e.g. with torchrun); for mpirun, add --launcher"},
	{"--account -A", "use --workspace TEAM, and --project TITLE to track costs by project"},
	{"--mail-type --mail-user", "set up notifications once for all your jobs: berth notify add mailto:anna@example.org --on ended,failed"},
	{"--array -a", "use berth run NAME --array 0-99%10, with {index} in the command for the task index; to change the %10 later, use berth set NAME --max-parallel 4"},
	{"--dependency -d", "use --after JOB instead of afterok:JOB, and --after JOB:any instead of afterany:JOB"},
	{"--qos -q --nice", "use --priority -10 to let other jobs go first, and --preemptible to let them preempt yours"},
	{"--requeue --no-requeue", "use --restart on-unreachable:15m to requeue after a node failure (the default for gangs), " +
		"--restart on-timeout:5 at the time limit, or --restart on-failure:3 after any failure"},
	{"--export", "jobs don't inherit your environment; pass variables with --env NAME or --env-file FILE"},
	{"--chdir -D", "use --upload DIRECTORY; the command starts in the uploaded copy"},
	{"--signal", "use --stop-signal USR1 --stop-grace 2m instead of USR1@120, and --restart on-timeout:5 to requeue afterward"},
	{"--exclusive", "GPUs are exclusive by default; to get a whole node, request all of its CPUs, e.g. --cpus 64"},
	{"--nodelist -w --exclude -x", "use --on gpu-1,gpu-2 to choose nodes, and --on node!=gpu-3 to exclude a node"},
	{"--begin -b", "start times aren't supported; to wait for another job, use --after JOB"},
	{"--reservation", "not needed; your jobs use your reservation automatically (see berth admin reservation ls)"},
	{"--tmp", "use --storage 200GiB"},
	{"--wrap", "put the command after --, as in berth run NAME -- COMMAND"},
	{"--test-only", "use --dry-run"},
	{"--pty", "use berth shell NAME; to start a container first, use berth up NAME --image IMAGE"},
	{"--container-image", "use --image IMAGE"},
}

// SlurmHint returns the hint for a Slurm option, such as --time or -N, or "" if there is none.
func SlurmHint(option string) string {
	for _, o := range SlurmOptions {
		if slices.Contains(strings.Fields(o.Names), option) {
			return o.Hint
		}
	}
	return ""
}

// slurmHintFor is like SlurmHint, but returns "" unless c configures a job or an instance. Such commands are recognized
// by their --max-duration flag.
func slurmHintFor(c *cobra.Command, option string) string {
	if !hasFlag(c, "max-duration") {
		return ""
	}
	return SlurmHint(option)
}

// slurmValueHint returns the hint for an invalid flag value that looks like Slurm's syntax, or "" if it doesn't.
func slurmValueHint(c *cobra.Command, flag, value string) string {
	// Slurm's times look like 90 or 1-12:00:00.
	slurmTime := value != "" && value[0] != '-' && strings.Trim(value, "0123456789:-") == ""

	switch {
	case flag == "max-duration" && slurmTime:
		return slurmHintFor(c, "--time")
	case flag == "gpus" && strings.Contains(value, ":"):
		return slurmHintFor(c, "--gres")
	case flag == "output" && strings.ContainsAny(value, "./%"): // a file name, such as job-%j.out
		return slurmHintFor(c, "--output")
	}
	return ""
}
