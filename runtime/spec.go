package runtime

import (
	"strings"

	"berth/gpu"
	"berth/model/process"
)

// Spec describes a container. The runtime trusts the host paths and devices in it, so the caller must not let users
// choose those. Spec deliberately has no way to set OCI hooks, annotations, sysctls or the name of the OCI runtime.
type Spec struct {
	// ID consists of up to 76 letters, digits, dashes, underscores and dots.
	ID string
	// Image is the reference of an image on this host.
	Image string
	// Digest, if set, is the digest that the image must have.
	Digest string

	// Entrypoint and Args are combined as in Docker. Entrypoint defaults to the image's entrypoint, which can be
	// cleared by passing a single empty string. Args defaults to the image's command, unless Entrypoint is set.
	Entrypoint, Args []string
	// Init selects PID 1. If it's true, PID 1 is berth-helper, berth's own init, which stops all of the container's
	// processes gracefully. If it's false, the command itself is PID 1. If it's nil, berth-helper is used unless the
	// command is a known init, such as s6-overlay's.
	Init *bool
	// StopSignal overrides the image's STOPSIGNAL.
	StopSignal string
	// Prelude, if set, makes berth-helper run a setup step first. The helper's arguments are Prelude, then "--", then
	// the command line of PID 1. The helper must exec that command line when the step is done.
	Prelude []string
	// Env holds KEY=value pairs that override the image's environment. It can't set the variables that control GPU
	// vendors' container toolkits.
	Env []string
	// DefaultEnv holds the node's KEY=value pairs. They override the image's environment, and Env overrides them.
	DefaultEnv []string
	// NoProxy lists hosts to add to NO_PROXY, if the container's environment names a web proxy.
	NoProxy []string
	// Dir is the working directory. It defaults to the image's.
	Dir string
	// HomeDir is used as HOME and as the working directory if the image doesn't provide ones that its user can use. It
	// defaults to /.
	HomeDir string
	// Hostname defaults to ID.
	Hostname string
	// Labels are stored with the container and returned by List.
	Labels map[string]string
	// Devices lists devices by the names they were given in SetDevices.
	Devices []string
	// ExpandEnv names the variables in Env whose values refer to other variables, as in PATH=/opt/bin:$PATH.
	ExpandEnv map[string]bool
	// DeviceNodes lists additional character devices on the host that the container can read and write.
	DeviceNodes []gpu.DeviceNode
	Mounts      []Mount
	Limits      Limits

	// OwnCores pins the container to as many cores as Limits.CPUMilli needs, so that its processes only see those
	// cores. Start picks cores that no other pinned container is using, preferably in NUMANodes.
	OwnCores  bool
	NUMANodes []int

	// LogPath is the file that receives stdout and stderr. If it's empty, the output is discarded.
	LogPath string
	// NetNS is the path of a network namespace. If it's empty, the container gets a new one with only loopback.
	NetNS string
	// SysFS is the host directory where the sysfs of NetNS is mounted.
	SysFS string

	// Disk is the directory of a mounted volume, whose layout is given by DiskData and the constants next to it. The
	// container's changes to its root filesystem are stored in the DiskRoot subdirectory, and carry over to the next
	// container with the same Disk and image. If Disk is empty, the changes are stored on the image disk and deleted
	// with the container.
	//
	// The runtime doesn't mount the DiskData subdirectory by itself. The caller does that, with an entry in Mounts.
	Disk string
	// Root says what to do with the changes that earlier containers left on Disk.
	Root RootPolicy
	// Code is an optional directory with the user's uploaded code, which other containers may also be using. The mount
	// of DiskData becomes an overlay: it also shows the files in Code, and stores any changes to them in DiskData. Code
	// must contain the same files for every container with the same Disk.
	Code string
	// Cache is the directory of an optional mounted volume that other containers may be using. Containers with the same
	// user share $HOME/.cache through it. Entries that a container already has in $HOME/.cache stay private.
	Cache string
	// HasClient, if true, mounts the berth CLI at ClientPath and appends its directory to PATH.
	HasClient bool
}

// IsOpenAIVariable reports whether variable, given as NAME or NAME=value, sets the URL or key for OpenAI clients. berth
// sets both or neither, so that a key is never sent to the wrong server.
func IsOpenAIVariable(variable string) bool {
	name, _, _ := strings.Cut(variable, "=")
	return name == "OPENAI_API_KEY" || name == "OPENAI_BASE_URL" || name == "OPENAI_API_BASE"
}

// Mount is a bind mount from the host.
type Mount struct {
	Source, Target string
	ReadOnly       bool
	// FromImage creates a missing Source as a copy of the image's directory at Target, or as an empty directory if the
	// image has none. The files in Source are chowned to the image's user when Source is new, and whenever that user
	// differs from the previous container's.
	FromImage bool
	// Share marks Source as a host directory that several containers use. The image's user accesses its files as the
	// owner of Source.
	Share bool
	// Private lists the directories of other shares whose files this share must not expose, because it allows users
	// that they don't. The container isn't created if it would.
	Private []string
	// IsProgram marks Source as a host program or library that every user in the container can run, regardless of its
	// mode.
	IsProgram bool
}

// RootPolicy says what happens to the root filesystem changes that earlier containers left on the same disk. Changes
// that are set aside move to a new directory in PreviousPath, and stay there until a container deletes them.
type RootPolicy int

const (
	// RootKeep keeps the changes. If they were made on top of a different image, it keeps the home directories and sets
	// the rest aside.
	RootKeep RootPolicy = iota
	// RootSetAside starts with the image's files, and sets all changes aside.
	RootSetAside
	// RootInspect never moves or deletes changes. If they were made on top of a different image, the root filesystem is
	// read-only and contains only the changes, and the container runs as the user of the earlier image.
	RootInspect
)

// Directories on a container's disk.
const (
	DiskData     = "data"      // the user's data, which is kept when the image changes
	DiskDataWork = "data-work" // used by overlayfs, for Spec.Code
	DiskRoot     = "root"      // changes to the root file system
	DiskOldRoot  = "old-root"  // the former DiskRoot, while it is being set aside
	DiskPrevious = "previous"  // mounted at PreviousPath in each container with this disk
	DiskResults  = "results"   // mounted at ResultsPath in each container with this disk
	DiskInputs   = "inputs"    // mounted at InputsPath; exists only while a run with inputs uses the disk
)

// DiskUploadMark is the file on a disk that records which upload of the user's code was unpacked there most recently,
// and for which instance.
const DiskUploadMark = "unpacked"

// DiskMetrics is the file on a job's disk that holds the metrics of the job's earlier attempts.
const DiskMetrics = "metrics-history"

// DiskUpload is the file on a disk that holds the archive of Spec.Code.
const DiskUpload = "upload.tar.gz"

// Files in the root layer, which is the overlayfs layer under DiskRoot that holds the changes to the root filesystem.
const (
	LayerUpper = "upper" // everything that differs from the image
	LayerWork  = "work"  // used by overlayfs
	LayerImage = "image" // the chain ID of the image's layers
	LayerUser  = "user"  // the image's user, as "UID:GID HOME"
)

// Limits are a container's resource limits.
type Limits struct {
	// CPUMilli is in thousandths of a core, and is enforced as a CFS quota. Zero means unlimited.
	CPUMilli int64
	// MemoryMiB limits both memory and the sum of memory and swap. Zero means unlimited.
	MemoryMiB int64
	// Pids limits the number of processes and threads. It defaults to 4096.
	Pids int64
	// ShmMiB is the size of /dev/shm. It defaults to 64.
	ShmMiB int64
	// OpenFiles limits each process's open files. It defaults to a soft limit of 65536, which processes can raise.
	OpenFiles int64
	// LogBytes is the maximum size of each of the two files that hold the log. It defaults to 16 MiB.
	LogBytes int64
}

// Paths that are reserved for berth in every container. They hide any files that the image or a volume has there.
const (
	// HelperPath is the berth-helper executable. Files are copied by running its commands "list PATH", "tar-out PATH"
	// and "tar-in DIR" through Exec.
	HelperPath = process.HelperPath
	// ClientPath is the berth CLI, if Spec.HasClient is set.
	ClientPath = "/.berth/bin/berth"
	// ResultsPath is the directory where the container writes its result files.
	ResultsPath = process.ResultsPath
	// PreviousPath contains one directory for each time that a RootPolicy set changes aside.
	PreviousPath = "/.berth/previous"
	// InputsPath contains the results of the jobs that the container's job depends on.
	InputsPath = "/.berth/inputs"
)
