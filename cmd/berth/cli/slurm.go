package cli

import (
	"slices"
	"strings"

	"github.com/spf13/cobra"
)

// The tables of this file have the hints for people who type Slurm's commands and options. docs/getting-started/slurm.md has the same
// hints with explanations; TestSlurmPage compares both.

// SlurmCommands maps Slurm's commands to the commands of berth with the same purpose.
var SlurmCommands = map[string]string{
	"sacct": "berth ps -a", "salloc": "berth up NAME --image IMAGE", "sattach": "berth logs -f NAME", "sbatch": "berth run -d NAME --upload . -- bash SCRIPT",
	"sbcast": "berth cp FILE NAME:", "scancel": "berth stop NAME", "scontrol": "berth get NAME", "sinfo": "berth admin node ls",
	"sprio": "berth get NAME", "squeue": "berth ps", "sreport": "berth usage", "srun": "berth run --image IMAGE -- COMMAND",
	"sshare": "berth usage --fair", "sstat": "berth top --instances",
}

// SlurmOption says what to use in place of options of sbatch, salloc and srun.
type SlurmOption struct {
	Names string // with hyphens, separated by blanks
	Hint  string
}

// SlurmOptions has the most frequent options.
var SlurmOptions = []SlurmOption{
	{"--time -t", "use --max-duration 90m for Slurm's 90 or 1:30:00, and --max-duration 36h for 1-12:00:00"},
	{"--gres --gpus -G --gpus-per-node --gpus-per-task", "use --gpus 2 --gpu-type a100 for Slurm's gpu:a100:2"},
	{"--job-name -J", "use --name train, or the first argument of berth run NAME"},
	{"--output -o --error -e", "berth logs NAME shows the output and the errors"},
	{"--mem --mem-per-cpu --mem-per-gpu", "use --memory 32GiB for the whole job"},
	{"--cpus-per-task -c --cpus-per-gpu", "use --cpus 8 for the whole job"},
	{"--partition -p --constraint -C", "use --on pool=teaching for a partition, and --gpu-type A100,H100 or --gpu-memory 40GiB for GPUs"},
	{"--nodes -N", "use berth run NAME --gang 2; GPUs, cores and memory count for each job"},
	{"--ntasks -n --ntasks-per-node", "the command runs once in each job and starts its own processes, such as with torchrun; for mpirun add --launcher"},
	{"--account -A", "use --workspace TEAM, and --project TITLE for the costs of a project"},
	{"--mail-type --mail-user", "set a target once for all your jobs: berth notify add mailto:anna@example.org --on ended,failed"},
	{"--array -a", "use berth run NAME --array 0-99%10, with Slurm's syntax; {index} in the command is the index; berth set NAME --max-parallel 4 changes the %10"},
	{"--dependency -d", "use --after JOB for Slurm's afterok:JOB, and --after JOB:any for afterany:JOB"},
	{"--qos -q --nice", "use --priority -10 to let others go first, and --preemptible to make way for them"},
	{"--requeue --no-requeue", "use --restart on-unreachable:15m after the loss of a node (gangs have this default), or --restart on-failure:3 after any failure"},
	{"--export", "a job gets no variables of your shell: pass each with --env NAME, or use --env-file FILE"},
	{"--chdir -D", "use --upload DIRECTORY, in whose copy the command starts"},
	{"--signal", "use --stop-grace 2m to get SIGTERM two minutes before the end"},
	{"--exclusive", "GPUs are exclusive already: ask for all cores of a node with --cpus 64 to have the node alone"},
	{"--nodelist -w --exclude -x", "use --on gpu-1,gpu-2 to choose nodes, and --on node!=gpu-3 to exclude a node"},
	{"--begin -b", "a job can't wait for a time, only for another job with --after JOB"},
	{"--reservation", "no flag is needed: your jobs use your reservation by themselves, and berth admin reservation ls shows it"},
	{"--tmp", "use --storage 200GiB"},
	{"--wrap", "put the command after two hyphens: berth run NAME -- COMMAND"},
	{"--test-only", "use --dry-run"},
	{"--pty", "use berth shell NAME, for a new container after berth up NAME --image IMAGE"},
	{"--container-image", "use --image IMAGE"},
}

// SlurmHint returns the hint for an option of Slurm, such as --time or -N; empty: the option is unknown.
func SlurmHint(option string) string {
	at := slices.IndexFunc(SlurmOptions, func(o SlurmOption) bool { return slices.Contains(strings.Fields(o.Names), option) })
	if at < 0 {
		return ""
	}
	return SlurmOptions[at].Hint
}

// slurmHintFor is SlurmHint for a command of berth. Only commands that describe a job or an transfer such hints.
func slurmHintFor(c *cobra.Command, option string) string {
	if c.Flags().Lookup("max-duration") == nil {
		return ""
	}
	return SlurmHint(option)
}

// slurmValueHint returns the hint for an invalid value of one of berth's flags, if the value has a format of Slurm.
func slurmValueHint(c *cobra.Command, flag, value string) string {
	isSlurmTime := value != "" && strings.Trim(value, "0123456789:-") == "" && value[0] != '-' // such as 90 or 1-12:00:00
	switch {
	case flag == "max-duration" && isSlurmTime:
		return slurmHintFor(c, "--time")
	case flag == "gpus" && strings.Contains(value, ":"):
		return slurmHintFor(c, "--gres")
	case flag == "output" && strings.ContainsAny(value, "./%"):
		return slurmHintFor(c, "--output")
	}
	return ""
}
