package runtime

import (
	"strings"

	"berth/gpu"
	"berth/model/process"
)

// Spec describes a container. Input of users never gets into devices, mounts, hooks,
// annotations, sysctls or the name of the runtime.
type Spec struct {
	ID     string // letters, digits and -_. , at most 76 characters
	Image  string // reference of an image on this host
	Digest string // if set, required digest of the image
	// Entrypoint and Args are combined as Docker does. Without Args, the container runs the command of
	// the image, unless there is an Entrypoint. Without an Entrypoint, the container has the entrypoint
	// of the image. An Entrypoint with one empty text removes the entrypoint of the image.
	Entrypoint, Args []string
	// Init says what PID 1 is: true means berth-helper, which stops all programs of the container
	// gracefully, false means the program of the image, and nil means berth-helper unless the program
	// is a known init, such as that of s6-overlay.
	Init *bool
	// StopSignal overrides the STOPSIGNAL of the image.
	StopSignal string
	// Prelude has arguments for berth-helper. If set, berth-helper runs first, with Prelude, "--" and the command line of
	// PID 1, and must replace itself by that command line.
	Prelude  []string
	Env      []string          // KEY=value, overrides the image's environment; without variables for the container toolkits of GPU vendors
	Dir      string            // working directory; empty means that of the image
	HomeDir  string            // default for HOME and the working directory if the image has none that its user can use; empty means /
	Hostname string            // empty means the id
	Labels   map[string]string // stored with the container and returned by List
	Devices  []string          // names of devices from SetDevices
	// ExpandEnv names the variables in Env whose values refer to other variables, as in PATH=/opt/bin:$PATH.
	ExpandEnv map[string]bool
	// DeviceNodes are further character devices of the host. The container may read and write the devices.
	DeviceNodes []gpu.DeviceNode
	Mounts      []Mount
	Limits      Limits
	// OwnCores restricts the container to as many cores as Limits.CPUMilli needs, so that its programs count only these
	// cores. Start chooses cores that no other such container uses, if possible in NUMANodes.
	OwnCores  bool
	NUMANodes []int
	LogPath   string // file for stdout and stderr; empty: discarded
	NetNS     string // path of a network namespace; empty means a new namespace with loopback only
	SysFS     string // directory on the host with the sysfs of NetNS, as in Attachment
	// Disk is the directory of a mounted volume. Everything that the container changes in its root
	// file system is stored there, below DiskRoot, and is there again in the next container with the
	// same Disk and the same image. Mounts may have sources below Disk. Empty: changes are stored on
	// the disk of the images and are deleted with the container.
	Disk string
	Root RootPolicy // which changes of earlier containers with the same Disk the container sees
	// Code is a directory that other containers may be using. Its files appear in the mount of DiskData, and changes to
	// them are stored there. Every container with the same Disk must get the same files. Empty: none.
	Code string
	// Cache is the directory of a mounted volume that other containers may be using. Containers with the same user share
	// $HOME/.cache there, except for the entries that they'd have without it. Empty: none.
	Cache string
	// HasClient mounts the berth CLI at ClientPath, and appends its directory to PATH.
	HasClient bool
}

// IsOpenAIVariable reports whether NAME or NAME=value sets the address or the key of OpenAI's clients. berth sets both or
// neither, so that no key goes to a server that it isn't meant for.
func IsOpenAIVariable(variable string) bool {
	name, _, _ := strings.Cut(variable, "=")
	return name == "OPENAI_API_KEY" || name == "OPENAI_BASE_URL" || name == "OPENAI_API_BASE"
}

// Mount is a bind mount from the host.
type Mount struct {
	Source, Target string
	ReadOnly       bool
	// FromImage creates a missing Source as a copy of the image's directory at Target, or empty if the image has no such
	// directory. The files in Source become the files of the image's user when Source is new, and when the image has
	// another user than the image of the previous container.
	FromImage bool
	// Share marks Source as a directory of the host that several containers use. The user of the
	// container's image acts on the files there as the owner of Source.
	Share bool
	// IsProgram marks Source as a program or a library of the host, which all users of the container can run whatever
	// its mode is.
	IsProgram bool
}

// RootPolicy says what happens to the changes that earlier containers have made to the root file system on the same
// disk. Changes that are set aside move to a new directory in PreviousPath, and stay there until a container deletes them.
type RootPolicy int

const (
	// RootKeep keeps the changes. If they were made to another image, it keeps the home directories and sets the rest aside.
	RootKeep RootPolicy = iota
	// RootSetAside starts with the image's files, and sets all changes aside.
	RootSetAside
	// RootDelete starts with the image's files. It deletes the changes of containers with this policy, and sets others aside.
	RootDelete
	// RootInspect never moves or deletes changes. If they were made to another image, the root file system is read-only
	// and has nothing but the changes, and the container runs as the user of that image.
	RootInspect
)

// Directories on the disk of a container.
const (
	DiskData     = "data"      // the user's data, which is kept when the image changes
	DiskDataWork = "data-work" // used by overlayfs, for Spec.Code
	DiskRoot     = "root"      // changes to the root file system
	DiskOldRoot  = "old-root"  // the former DiskRoot, while it is being set aside
	DiskPrevious = "previous"  // mounted at PreviousPath in each container with this disk
	DiskResults  = "results"   // mounted at ResultsPath in each container with this disk
	DiskInputs   = "inputs"    // mounted at InputsPath; exists only while a run with inputs uses the disk
)

// DiskUploadMark is the file on a disk that names the upload that was unpacked last, and its instance.
const DiskUploadMark = "unpacked"

// DiskUpload is the file on a disk with the archive of Spec.Code.
const DiskUpload = "upload.tar.gz"

// Files of the root layer, below DiskRoot.
const (
	LayerUpper = "upper" // everything that differs from the image
	LayerWork  = "work"  // used by overlayfs
	LayerImage = "image" // chain id of the image's layers
	LayerUser  = "user"  // the image's user, as "UID:GID HOME"
	// LayerDisposable exists if only containers with RootDelete have run on the layer.
	LayerDisposable = "disposable"
)

// Limits are the resource limits of a container. Zero means the default named in the comment.
type Limits struct {
	CPUMilli  int64 // thousandths of a core, enforced as CFS quota; 0: unlimited
	MemoryMiB int64 // limit for memory, and for memory plus swap; 0: unlimited
	Pids      int64 // processes and threads; 0: 4096
	ShmMiB    int64 // size of /dev/shm; 0: 64
	OpenFiles int64 // of each process; 0: 65536, and processes may raise the limit
	LogBytes  int64 // maximum size of each of the log's two files, or 0 for 16 MiB
}

// Paths inside every container that are reserved for berth. Files of the image and volumes at
// these paths are hidden.
const (
	// HelperPath is the program berth-helper. Exec uses its commands "list PATH", "tar-out PATH" and "tar-in
	// DIR" to copy files.
	HelperPath = process.HelperPath
	// ClientPath is the berth CLI (see Spec.HasClient).
	ClientPath = "/.berth/bin/berth"
	// ResultsPath is the directory in which the container's programs write their result files.
	ResultsPath = process.ResultsPath
	// PreviousPath has a directory for each time that changes were set aside (see RootPolicy).
	PreviousPath = "/.berth/previous"
	// InputsPath is the directory with the results of the jobs that the run has waited for.
	InputsPath = "/.berth/inputs"
)
