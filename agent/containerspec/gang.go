package containerspec

import (
	"fmt"
	"maps"
	"path"
	"slices"
	"strconv"
	"strings"

	"berth/model"
	"berth/runtime"
)

// Files in NoticeDir that list the ranks of a gang.
const (
	hostFileName      = "hostfile"       // for Open MPI, DeepSpeed and Horovod
	hydraHostFileName = "hostfile.hydra" // for MPICH and Intel MPI
)

// masterPort is the default port of torchrun, accelerate and DeepSpeed. All gangs can have the same port, because each
// gang has its own network.
const masterPort = "29500"

// slotsOf returns the number of processes for each rank of a gang. It is at least 1, because mpirun refuses a host
// without slots.
func slotsOf(a *model.Assignment) int { return max(1, len(a.Devices)) }

// GangFiles returns the contents of the files in NoticeDir that list the ranks of the run's gang, by name. A run
// without a gang has no such files.
func GangFiles(a *model.Assignment) map[string]string {
	if a.Gang == nil {
		return nil
	}
	files := map[string]string{}
	for _, m := range a.Gang.Ranks {
		files[hostFileName] += fmt.Sprintf("%s slots=%d\n", m.Name, slotsOf(a))
		files[hydraHostFileName] += fmt.Sprintf("%s:%d\n", m.Name, slotsOf(a))
	}
	return files
}

// frameworkEnv returns the variables with which training frameworks find the other ranks of a gang. Variables of the
// user override these variables.
//
// NCCL_HOSTID must not be among the variables: DeepSpeed, Horovod and MPICH would copy its value from the rank that
// starts the processes to all ranks. NCCL tells ranks on one host apart by their host names.
func frameworkEnv(a *model.Assignment) map[string]string {
	rank := strconv.Itoa(a.Gang.Rank)
	master := a.Gang.Ranks[0].Name
	hostFile := path.Join(NoticeDir, hostFileName)
	hydraHostFile := path.Join(NoticeDir, hydraHostFileName)
	env := map[string]string{
		// The defaults of the flags of torchrun. accelerate launch uses the parser of torchrun.
		"PET_NNODES":         strconv.Itoa(len(a.Gang.Ranks)),
		"PET_NODE_RANK":      rank,
		"PET_NPROC_PER_NODE": strconv.Itoa(slotsOf(a)),
		"PET_MASTER_ADDR":    master,
		"PET_MASTER_PORT":    masterPort,
		// torch.distributed and Lightning.
		"MASTER_ADDR": master,
		"MASTER_PORT": masterPort,
		"NODE_RANK":   rank,
		// Open MPI 4 and 5, MPICH, Intel MPI and pdsh.
		"OMPI_MCA_orte_default_hostfile": hostFile,
		"PRTE_MCA_prte_default_hostfile": hostFile,
		"OMPI_ALLOW_RUN_AS_ROOT":         "1",
		"OMPI_ALLOW_RUN_AS_ROOT_CONFIRM": "1",
		"HYDRA_HOST_FILE":                hydraHostFile,
		"I_MPI_HYDRA_HOST_FILE":          hydraHostFile,
		"PDSH_RCMD_TYPE":                 "ssh",
		// Open MPI 4 and 5 would bind a rank to one core: the other cores stay idle, and with too few cores mpirun fails.
		"OMPI_MCA_hwloc_base_binding_policy":    "none",
		"PRTE_MCA_hwloc_default_binding_policy": "none",
	}

	// A rank of Open MPI spins while it waits for a message, and so keeps the sender from a core that both share.
	if a.Resources.CPUMilli < int64(slotsOf(a))*1000 {
		env["OMPI_MCA_mpi_yield_when_idle"] = "1"
	}

	// LOCAL_RANK tells Lightning, accelerate and DeepSpeed that all processes are started and numbered already.
	if slotsOf(a) == 1 && !a.Gang.HasLauncher {
		maps.Copy(env, map[string]string{"LOCAL_RANK": "0", "LOCAL_WORLD_SIZE": "1"})
	}
	return env
}

// gangEnv returns the variables of berth for a rank of a gang.
func gangEnv(a *model.Assignment) map[string]string {
	var names []string
	for _, m := range a.Gang.Ranks {
		names = append(names, m.Name)
	}
	return map[string]string{
		"BERTH_HOSTS":       strings.Join(names, " "),
		"BERTH_HOSTFILE":    path.Join(NoticeDir, hostFileName),
		"BERTH_GANG_SECRET": a.Secrets[model.GangSecretKey].Reveal(), // the command doesn't get the variable, but berth exec does
	}
}

// setGangCommand lets berth-helper set up SSH between the ranks before the command starts. In a gang with a launcher,
// only rank 0 runs the command, such as mpirun. The other ranks run neither the command nor the entrypoint of the
// image.
func setGangCommand(spec *runtime.Spec, a *model.Assignment) {
	prelude := []string{"gang", "--port", sshPortOf(a)}
	switch {
	case !a.Gang.HasLauncher:
	case a.Gang.Rank == 0:
		prelude = append(prelude, "--launcher")
	default:
		note := "serving SSH until the command in " + a.Gang.Ranks[0].Name + " exits"
		spec.Entrypoint = []string{runtime.HelperPath}
		spec.Args = []string{"pause", note}
		spec.Init = new(true)
	}
	prependPrelude(spec, prelude)
}

// sshPortOf returns the port for SSH between the ranks of a gang: 22, or the next number that isn't a port of the run.
// So an SSH server of the image can keep its port, and no published port leads to the server for the ranks.
func sshPortOf(a *model.Assignment) string {
	for port := 22; ; port++ {
		number := strconv.Itoa(port)
		if !slices.ContainsFunc(a.Spec.Ports, func(p model.Port) bool { return strings.TrimLeft(p.Number, "+0") == number }) {
			return number
		}
	}
}

// roceEnv returns the variables for a rank with RoCE devices. Variables of the user override these variables.
func roceEnv(r *Resources) map[string]string {
	if r.Network.RoCERange == "" {
		return nil
	}
	// A card has the addresses of its host and of all containers. NCCL 2.21 and newer choose an address by these variables.
	return map[string]string{"NCCL_IB_ADDR_FAMILY": "AF_INET6", "NCCL_IB_ADDR_RANGE": r.Network.RoCERange}
}
