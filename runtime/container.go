package runtime

import "time"

// Container describes an existing container.
type Container struct {
	ID         string
	Image      string
	Labels     map[string]string
	State      State
	Pid        int    // 0 without a process
	CgroupPath string // as in Created
	StopSignal int    // makes PID 1 end the container: SIGTERM, or the STOPSIGNAL of an image with its own init
	CreatedAt  time.Time
	StartedAt  time.Time // start of the process; zero if there is none or the time is unknown
	Exit       Exit      // valid in StateExited
}

// State is the state of a container.
type State string

// The states of a container.
const (
	// StateCreated: never started, or without a task in containerd after a crash.
	StateCreated State = "created"
	// StateRunning: the process is alive.
	StateRunning State = "running"
	// StateExited: the process has ended. Container.Exit has the exit code if it is known.
	StateExited State = "exited"
)

// Created describes a container that is created but not started.
type Created struct {
	CgroupPath string // relative to the mount point of each controller (cgroup v1) or to the root (v2), such as /berth/<id>
	Pid        int    // PID of the process that waits for Start
	StopSignal int    // as in Container
	// HasPreviousFiles reports that PreviousPath isn't empty.
	HasPreviousFiles bool
	// CacheProblem says why the container was created without Spec.Cache.
	CacheProblem string
}

// Process is PID 1 of a started container as seen by the host.
type Process struct {
	Pid       int
	StartedAt time.Time
}

// Exit describes how a process ended.
type Exit struct {
	Known bool // false if nobody observed the end; Code is invalid then
	Code  int  // 128 + signal when killed
	OOM   bool // the kernel killed a process of the cgroup because of the memory limit
	// PidsExceeded reports that the container has tried to start more processes or threads than
	// Limits.Pids.
	PidsExceeded bool
	Disk         DiskPressure // measured when the runtime returns the Exit
	At           time.Time
}

// ResourcePressure says which resources a container lacks or has lacked. The zero value means none, or unknown.
type ResourcePressure struct {
	OOMKills         int64 // processes that the kernel has killed for lack of memory, since the start
	RefusedProcesses int64 // processes and threads beyond Limits.Pids that the kernel hasn't started, since the start
	Disk             DiskPressure
	IsShmFull        bool
}

// DiskPressure says why programs can't write to the disk of a container.
type DiskPressure int

// The kinds of disk pressure.
const (
	DiskHasSpace    DiskPressure = iota
	DiskFull                     // nearly no bytes are free
	DiskOutOfInodes              // no further files can be created
)

// Usage is what the processes of a container use. Zero means unknown.
type Usage struct {
	CPU    time.Duration // CPU time of all processes since the start of the container
	Memory int64         // bytes, without page cache that the kernel can drop
	// Written is how many bytes the processes have written to files on disks and network filesystems. It's only good for
	// noticing writes: it counts whole pages, and it drops when a process that was started by Exec exits.
	Written int64
}
