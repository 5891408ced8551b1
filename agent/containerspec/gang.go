package containerspec

import (
	"fmt"
	"path"
	"slices"
	"strconv"
	"strings"

	"berth/model"
	"berth/runtime"
)

// A gang is a distributed job whose containers start together and share a private network. Each of those containers is
// a rank, numbered from 0. This file sets up the files, environment and command that let the ranks find each other.

// Names of the files that list a gang's ranks. The container sees them in NoticeDir.
const (
	hostFileName      = "hostfile"       // for Open MPI, DeepSpeed and Horovod
	hydraHostFileName = "hostfile.hydra" // for MPICH and Intel MPI
)

// masterPort is the default port of torchrun, accelerate and DeepSpeed. Every gang can use it, because each has its own
// network.
const masterPort = "29500"

// slotsOf returns how many processes each rank of a gang should run. It's at least 1, because mpirun refuses a host
// without slots.
func slotsOf(a *model.Assignment) int { return max(1, len(a.Devices)) }

// GangFiles returns the contents of the host files to put in NoticeDir, keyed by file name. It returns nil if the run
// isn't part of a gang.
func GangFiles(a *model.Assignment) map[string]string {
	if a.Gang == nil {
		return nil
	}

	files := map[string]string{}
	for _, rank := range a.Gang.Ranks {
		files[hostFileName] += fmt.Sprintf("%s slots=%d\n", rank.Name, slotsOf(a))
		files[hydraHostFileName] += fmt.Sprintf("%s:%d\n", rank.Name, slotsOf(a))
	}
	return files
}

// frameworkEnv returns the environment variables that training frameworks use to find the other ranks of a gang. The
// user's own variables override them.
//
// Don't add NCCL_HOSTID: DeepSpeed, Horovod and MPICH would copy the launching rank's value to all the others. NCCL
// tells ranks on the same node apart by their hostnames.
func frameworkEnv(a *model.Assignment) map[string]string {
	rank := strconv.Itoa(a.Gang.Rank)
	master := a.Gang.Ranks[0].Name
	hostFile := path.Join(NoticeDir, hostFileName)
	hydraHostFile := path.Join(NoticeDir, hydraHostFileName)
	env := map[string]string{
		// Defaults for torchrun's flags. accelerate launch uses the same parser.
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
		// By default, Open MPI 4 and 5 bind each process to one core. That leaves the other cores idle, and makes
		// mpirun fail if there are too few.
		"OMPI_MCA_hwloc_base_binding_policy":    "none",
		"PRTE_MCA_hwloc_default_binding_policy": "none",
	}

	// Open MPI processes spin while waiting for a message, which starves the sender if the two share a core.
	if a.Resources.CPUMilli < int64(slotsOf(a))*1000 {
		env["OMPI_MCA_mpi_yield_when_idle"] = "1"
	}

	// LOCAL_RANK tells Lightning, accelerate and DeepSpeed that all processes have already been started and numbered.
	if slotsOf(a) == 1 && !a.Gang.HasLauncher {
		env["LOCAL_RANK"] = "0"
		env["LOCAL_WORLD_SIZE"] = "1"
	}
	return env
}

// gangEnv returns berth's own environment variables for a rank of a gang.
func gangEnv(a *model.Assignment) map[string]string {
	var names []string
	for _, rank := range a.Gang.Ranks {
		names = append(names, rank.Name)
	}

	return map[string]string{
		"BERTH_HOSTS":    strings.Join(names, " "),
		"BERTH_HOSTFILE": path.Join(NoticeDir, hostFileName),
		// The run's command doesn't see this variable, but commands started with berth exec do.
		"BERTH_GANG_SECRET": a.Secrets[model.GangSecretKey].Reveal(),
	}
}

// setGangCommand makes berth-helper set up SSH between the ranks before the command starts. In a gang with a launcher,
// only rank 0 runs the command, such as mpirun. The other ranks run neither the command nor the image's entrypoint.
func setGangCommand(spec *runtime.Spec, a *model.Assignment) {
	prelude := []string{"gang", "--port", sshPortOf(a)} // arguments for berth-helper
	if a.Gang.HasLauncher {
		if a.Gang.Rank == 0 {
			prelude = append(prelude, "--launcher")
		} else {
			note := "serving SSH until the command in " + a.Gang.Ranks[0].Name + " exits"
			spec.Entrypoint = []string{runtime.HelperPath}
			spec.Args = []string{"pause", note}
			spec.Init = new(true)
		}
	}
	prependPrelude(spec, prelude)
}

// sshPortOf returns the port for SSH between a gang's ranks: the first one from 22 up that the run doesn't declare.
// That way the image's own SSH server can keep its port, and no published port reaches the gang's server.
func sshPortOf(a *model.Assignment) string {
	for port := 22; ; port++ {
		number := strconv.Itoa(port)
		taken := slices.ContainsFunc(a.Spec.Ports, func(p model.Port) bool {
			return strings.TrimLeft(p.Number, "+0") == number // also matches "022" and "+22"
		})
		if !taken {
			return number
		}
	}
}

// roceEnv returns the environment variables for a rank with RoCE devices. The user's own variables override them.
func roceEnv(r *Resources) map[string]string {
	if r.Network.RoCERange == "" {
		return nil
	}

	// The NIC carries the addresses of the host and of every container. These variables tell NCCL 2.21 and later which
	// one to use.
	return map[string]string{"NCCL_IB_ADDR_FAMILY": "AF_INET6", "NCCL_IB_ADDR_RANGE": r.Network.RoCERange}
}
