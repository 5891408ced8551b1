package agent

import (
	"time"

	"berth/agent/checkpoint"
	"berth/agent/containerspec"
	"berth/agent/guard"
	"berth/model"
)

// progress records what this agent has done so far for a run, which is one execution of a container. The agent uses it
// to choose the run's next action. When the agent restarts, it loads end, stop.graceStart and lifecycle from its
// checkpoint file, and everything else starts out empty. Times are on the boot clock (CLOCK_BOOTTIME), and are 0 until
// the event has happened.
type progress struct {
	// phase and reason are the status that was last reported to the cluster.
	phase  model.Phase
	reason string

	// image is the local reference to the run's image, or empty until it has been found or pulled.
	image string
	// devicesReserved is true once the run's devices have been reserved in the checkpoint.
	devicesReserved bool
	// devicesCheckedAt is when the GPUs were last checked before the start.
	devicesCheckedAt time.Duration
	// resources is what the container needs from the host, or nil until that has been prepared.
	resources *containerspec.Resources
	// runningNotes is appended to the status message once the run is running, for example to mention new host ports.
	runningNotes string
	// networkAttached is true if the network may be attached, whether by this agent or an earlier one.
	networkAttached bool
	// mountedDisk is the ID of the disk that may be mounted for the run, or empty if there is none.
	mountedDisk string
	// diskDir is where the latest attempt to prepare the resources mounted the run's disk, or empty if it didn't.
	diskDir string
	// awaitsDiskSpace is true from when a full disk interrupts a step of the start until that step succeeds.
	awaitsDiskSpace bool
	// startRefused is true if a full disk has kept the current container's process from starting.
	startRefused bool
	// gangReached is true once the rest of the run's gang has answered its pings. A gang is a group of runs that start
	// together.
	gangReached bool

	// goAheadAskedAt is when the agent last asked the leader for permission to start, and goAhead is the answer.
	goAheadAskedAt time.Duration
	goAhead        *model.GoAheadAnswer

	// If the process exits while the node is offline, the agent may restart it without the cluster. These two fields
	// track the attempts to reach the leader first. leaderMissedAt is when the last attempt failed. leaderFound is true
	// if the leader has answered, in which case any restart is up to the cluster.
	leaderMissedAt time.Duration
	leaderFound    bool

	// lifecycle holds the run's start time, total run time, deadlines and restarts.
	lifecycle checkpoint.Lifecycle
	guard     guardProgress

	// exitedMS is when the process exited, or 0 if it's still running or the time is unknown.
	exitedMS int64
	// noticeText and keysText are the current contents of the container's notice.json and authorized_keys.
	noticeText string
	keysText   string
	// exitWatched is true while a goroutine is waiting for the process to exit.
	exitWatched bool

	// healthPathRefused is true once the agent has reported that a starting service refuses its health path.
	healthPathRefused bool
	health            healthProgress
	models            modelsProgress

	stop stopProgress
	// stuckReported is true once the agent has reported that the run's processes survived SIGKILL.
	stuckReported bool
	// end is the run's final report, once its outcome has been decided. Setting it makes the runner stop the run.
	end     *model.RunReport
	endSent bool // whether end has been queued for the cluster
	release releaseProgress

	// orphanReason is why a container without an assignment was left running for an operator to decide on. It's empty
	// for any other container.
	orphanReason string
	// retryAt is when the current backoff is over.
	retryAt time.Duration
}

// guardProgress is what the agent knows about a run's entry in the guard, the separate process that kills runs at
// their deadlines.
type guardProgress struct {
	// queried is true if the agent has fetched the entry. It's cleared when the process exits.
	queried bool
	// entry is the result of that query, or nil if the guard has no entry.
	entry *guard.Entry
	// deadlineUnknown is true if the guard may not have the run's deadline.
	deadlineUnknown bool
	// killedBeforeStart is true if the guard killed the container before its process started.
	killedBeforeStart bool
	// failures counts consecutive failed calls to the guard, and retryAt is when to try again.
	failures int
	retryAt  time.Duration
}

// stopProgress tracks how far the agent has gotten in stopping a container.
type stopProgress struct {
	requestedAt  time.Duration // when this agent learned that the cluster wants the run stopped
	graceStart   time.Duration // when the agent first tried to send SIGTERM
	termSent     bool          // whether this agent has sent SIGTERM
	killedAt     time.Duration // when the agent first sent SIGKILL
	nextKillAt   time.Duration // when to send SIGKILL again
	deleteFailed bool          // whether an attempt to delete the container has failed
}

// releaseProgress tracks how far the agent has gotten in releasing a run's devices.
type releaseProgress struct {
	done          bool
	failedAt      time.Duration         // when the current step first failed
	reported      string                // the last error that was reported to the cluster
	orphanDevices []model.DeviceRelease // the devices of a deleted orphan, which has no assignment to list them
}
