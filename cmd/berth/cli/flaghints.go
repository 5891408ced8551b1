package cli

import (
	"cmp"
	"slices"
	"strings"

	"github.com/spf13/cobra"
)

// People who know other tools, such as Docker or kubectl, try those tools' flags and settings with berth. The tables in
// this file let the resulting error say what to use instead.

// FlagHint says what to use instead of one or more flags that berth doesn't have.
type FlagHint struct {
	Names string // without hyphens, separated by spaces
	Hint  string
}

// FlagHints is a table of hints.
type FlagHints []FlagHint

// find returns the hint for a flag name, or "" if there is none.
func (hints FlagHints) find(name string) string {
	for _, h := range hints {
		if slices.Contains(strings.Fields(h.Names), name) {
			return h.Hint
		}
	}
	return ""
}

// MountHint is the hint for users who try Docker's bind mounts.
const MountHint = "use --upload DIR to copy files in, or --share NAME:/PATH to mount a node's shared directory"

const (
	workdirHint = "the command starts in the --upload directory if there is one, otherwise in the image's working directory"
	retryFlags  = "retries retry max-restarts max-retries backoff-limit"
)

// credentialFlags holds hints for attempts to pass a credential as a flag. They apply to all commands.
var credentialFlags = FlagHints{
	{"token", "set BERTH_TOKEN or use berth login instead. " +
		"Other users on this machine can see command lines, so rotate this key: berth key rotate ID"},
	{"password", "enter the password at the prompt or pipe it to stdin. Change this password, since other users on this machine may have seen it on the command line"},
}

// ContainerFlags holds hints for flags that people try with berth run, up and set. They're grouped into plain guesses,
// Docker's flags, and those of SkyPilot and kubectl. Slurm's flags are in SlurmOptions.
var ContainerFlags = FlagHints{
	{"depends-on", "use --after JOB"},
	{retryFlags, "use --restart on-failure:3"},
	{"num-nodes nnodes", "use berth run --gang 2 for a multi-node job"},

	{"v volumes mount volumes-from", MountHint},
	{"workdir", workdirHint},
	{"u user group-add userns", "containers run as the image's user"},
	{"ipc", "not needed; /dev/shm defaults to half of --memory (change it with --shm-size)"},
	{"net network network-alias link", "each instance has its own network; expose ports with --ports"},
	{"P publish-all expose", "list the ports with --ports 8080"},
	{"add-host dns dns-search", "DNS can't be configured per container"},
	{"hostname", "the hostname is always the instance or job name"},
	{"runtime", "not needed; request GPUs with --gpus 1"},
	{"device", "host devices can't be passed through; request GPUs with --gpus 1"},
	{"ulimit", "use --open-files for nofile and --pids-limit for nproc; other limits can't be set"},
	{"privileged cap-add cap-drop security-opt sysctl pid read-only",
		"container isolation can't be changed; root in a container can still install packages"},
	{"init", "not needed; containers get an init process by default"},
	{"l label labels annotations", "use --project or --description to organize work, and --on to select nodes by label"},
	{"m memory-swap memory-reservation", "use --memory 32GiB"},
	{"cpuset-cpus cpu-shares cpu-quota", "use --cpus 8"},
	{"tmpfs storage-opt disk-size", "use --storage 100GiB for disk space, or --shm-size for /dev/shm"},
	{"platform", "the image must match the node's architecture"},
	{"stop-timeout grace-period", "use --stop-grace 2m to set the time between SIGTERM and SIGKILL"},
	{"health-cmd healthcheck health-check readiness-probe liveness-probe readiness-path ready-path probe",
		"use --health-path /ready for a service (--serve)"},
	{"log-driver log-opt", "output is always saved; view it with berth logs NAME"},

	{"accelerators instance-type", "use --gpus 2 --gpu-type A100"},
	{"cloud infra region zone node node-selector", "use --on pool=NAME or --on NODE to choose nodes"},
	{"use-spot", "use --preemptible"},
	{"idle-minutes-to-autostop", "use --idle-timeout 30m"},
	{"image-id", "use --image IMAGE"},
	{"cluster", "pass the name as an argument: berth up NAME"},
	{"retry-until-up", "not needed; runs wait in the queue until resources are free"},
	{"namespace", "use --workspace NAME"},
	{"requests limits", "use --gpus, --cpus and --memory"},
	{"replicas completions parallelism", "use berth run --array 0-99%10 for 100 tasks, 10 at a time"},
	{"image-pull-policy", "images are pinned at creation; to get the latest, use berth start --pull NAME"},
}

// LaunchFlags holds hints for the commands that launch a container, which are those with a --detach flag.
var LaunchFlags = FlagHints{
	{"i interactive tty stdin", "for a shell, run berth up NAME --image IMAGE, then berth shell NAME"},
	{"rm down", "GPUs are released when a job finishes; to delete the job automatically, use --lifetime"},
	{"wait", "not needed; the command waits unless you pass -d"},
	{"logs attach", "not needed; output is streamed unless you pass -d"},
	{"detach-run async", "use --detach"},
	{"command", "put the command after --"},
}

// execFlags holds hints for the commands that run something inside an existing container.
var execFlags = FlagHints{
	{"u user", "commands run as the image's user"},
	{"privileged", "containers are never privileged"},
}

// hasFlag reports whether c has a flag with the given name.
func hasFlag(c *cobra.Command, name string) bool { return c.Flags().Lookup(name) != nil }

// unknownFlagHint returns the hint for a flag that c doesn't have, or "" if there is none. hyphens is "-" or "--".
func unknownFlagHint(c *cobra.Command, hyphens, name string) string {
	if name == "help-all" {
		return "use --help, which lists all of this command's flags"
	}
	if hasFlag(c, "wait") && (name == "d" || name == "detach") {
		return "not needed; the command returns right away unless you pass --wait"
	}

	// Work out what kind of command c is from the flags that it does have, and search the tables for that kind. The
	// first match wins.
	hint := cmp.Or(credentialFlags.find(name), slurmHintFor(c, hyphens+name))
	if hasFlag(c, "restart") { // c configures a container
		hint = cmp.Or(hint, ContainerFlags.find(name))
	}
	if hasFlag(c, "workdir") { // c runs something in an existing container
		hint = cmp.Or(hint, execFlags.find(name))
	}
	if !hasFlag(c, "detach") { // c doesn't launch a container
		return hint
	}
	hint = cmp.Or(hint, LaunchFlags.find(name))

	// If the flag follows positional arguments, it may be meant for the user's own command.
	const dashHint = "to pass the flag to your own command, put -- before the command"
	switch {
	case hint == "" && c.Flags().NArg() > 0:
		return dashHint
	case c.Flags().NArg() > 1: // a name, and then a command without --
		return hint + "; " + dashHint
	}
	return hint
}

// globalFlags holds hints for the names that other tools use for berth's global flags.
var globalFlags = FlagHints{
	{"q quiet", "use -o name to print only names"},
	{"json", "use -o json"},
	{"yaml", "use -o yaml"},
	{"format", "use -o json, -o yaml, -o wide or -o name"},
	{"n namespace", "use --workspace NAME (or -w NAME)"},
}

// commonFlagHint returns the hint for a flag that people try on any command, or "" if there is none.
func commonFlagHint(c *cobra.Command, name string) string {
	// -f means "force" only on commands that ask for confirmation, delete or stop something.
	destructive := hasFlag(c, "yes") || c.Name() == "rm" || c.Name() == "stop"
	meansForce := name == "force" || (name == "f" && destructive)
	meansAll := name == "all" || name == "a"
	takesManyNames := strings.Contains(c.Use, "...") && !strings.Contains(c.Use, "COMMAND")

	switch {
	case name == "n" && hasFlag(c, "tail"):
		return "use --tail N for the last lines, or --workspace NAME to choose a workspace"
	case meansForce && hasFlag(c, "yes"):
		return "use --yes to skip the confirmation"
	case meansForce:
		return "omit the flag; this command can't be forced and doesn't ask for confirmation"
	case meansAll && takesManyNames:
		if c.Parent() == c.Root() {
			return "pass each name as an argument; to list yours: berth ps --mine -o name"
		}
		return "pass each name as an argument"
	}
	return globalFlags.find(name)
}

// foreignSettings holds hints for keys that people copy into berth.yaml from SkyPilot, dstack, submitit, dev container
// and Compose files. The keys are in lowercase.
var foreignSettings = FlagHints{
	{"run script cmd", "put commands in a task, as in tasks: {train: python train.py}"},
	{"args", "add the arguments to the task's command"},
	{"resources hostrequirements", "set resources directly, as in gpus: 2, gpu-type: A100, cpus: 8 and memory: 32GiB"},
	{"accelerators instance-type instance-types", "use gpus: 2 and gpu-type: A100"},
	{"disk-size", "use storage: 100GiB"},
	{"num-nodes nodes nnodes", "use gang: 2 in a task"},
	{"envs environment containerenv remoteenv", "use env: {MODE: fast, DATA: null}, where null marks a required variable"},
	{"secrets", "use secret: [HF_TOKEN], and store the value with berth secret set HF_TOKEN"},
	{"workdir working-dir workspacefolder workspacemount repos", "use upload: DIR; commands start in the uploaded copy"},
	{"file-mounts files mounts volumes", "use upload: DIR for code, share: NAME:/PATH for datasets and results: DIR for output"},
	{"outputs output artifacts", "use results: DIR"},
	{"type kind", "remove it; berth run starts jobs, and berth up starts dev boxes and services"},
	{"python nvcc image-id", "choose an image, as in image: python:3.14"},
	{"build dockerfile dockercomposefile", "push the image to a registry and use image: NAME, or install packages with setup: COMMAND"},
	{"features init oncreatecommand updatecontentcommand postcreatecommand", "install packages with setup: COMMAND"},
	{"initializecommand poststartcommand postattachcommand", "move the command to setup: (runs once) or to a task"},
	{"ide customizations extensions", "remove it, and connect your editor over SSH (see docs/recipes/vscode.md)"},
	{"forwardports appport portsattributes service", "use ports: [8080]"},
	{"runargs", "use settings instead of Docker flags, as in gpus: 1 and shm-size: 8GiB"},
	{"remoteuser containeruser", "remove it; containers run as the image's user"},
	{"cloud infra region regions zone backends fleets", "remove it, or choose nodes with on: pool=NAME"},
	{"use-spot spot-policy", "use preemptible: true"},
	{"job-recovery spot-recovery " + retryFlags, "use restart: on-failure:3"},
	{"autostop idle-duration inactivity-duration utilization-policy", "use idle-timeout: 30m"},
	{"max-price", "use budget: 50 in a task to cap its total cost"},
	{"time timeout time-limit timeout-min slurm-time", "use max-duration: 4h"},
	{"signal stop-duration", "use stop-signal: USR1 and stop-grace: 2m"},
	{"partition slurm-partition", "use on: pool=NAME"},
	{"gpus-per-node slurm-gpus-per-node slurm-gres", "use gpus: 2"},
	{"cpus-per-task slurm-cpus-per-task", "use cpus: 8"},
	{"mem-gb slurm-mem", "use memory: 32GiB"},
	{"requeue", "use restart: on-timeout:5"},
}

// SettingHint returns what to write instead of a key that berth.yaml doesn't support, or "" if there is no hint.
func SettingHint(key string) string {
	key = strings.ReplaceAll(strings.ToLower(key), "_", "-") // SkyPilot uses underscores, as in num_nodes
	return cmp.Or(foreignSettings.find(key), ContainerFlags.find(key), credentialFlags.find(key))
}

// dockerValueHint returns the hint for a flag value that Docker accepts but berth doesn't, or "" if there is none.
func dockerValueHint(flag, value string) string {
	switch {
	case flag == "gpus" && (value == "all" || strings.Contains(value, "device=")):
		return "GPUs are assigned automatically, so ask for a count: --gpus 1"
	case flag == "restart" && value == "unless-stopped":
		return "use --restart always, which restarts an instance until you stop it"
	}
	return ""
}

// checkWorkspaceFlag rejects -w DIR, which sets the working directory in Docker but selects a workspace in berth. The
// two are easy to tell apart, because a workspace's slug or ID never looks like a path.
func checkWorkspaceFlag(c *cobra.Command) error {
	f := c.Flags().Lookup("workspace")
	if f == nil || !f.Changed {
		return nil
	}

	value := f.Value.String()
	looksLikePath := value == "." || strings.ContainsAny(value, `/\`)
	if !looksLikePath {
		return nil
	}

	const problem = "-w is short for --workspace, not a working directory"
	switch {
	case hasFlag(c, "workdir"):
		return Usagef(problem).Advise("Use --workdir %s", LocalQuote(value))
	case hasFlag(c, "upload"):
		return withHint(Usagef(problem), workdirHint)
	}
	return nil
}
