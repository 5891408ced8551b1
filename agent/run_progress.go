package agent

import (
	"time"

	"berth/agent/checkpoint"
	"berth/agent/containerspec"
	"berth/agent/guard"
	"berth/model"
)

// progress records what this agent has done for a run. A new agent loads end,
// graceStart and lifecycle from the checkpoint (its state file); everything else starts empty. Times
// are on the boot clock, and 0 means "not yet".
type progress struct {
	phase            model.Phase              // last reported
	reason           string                   // reported with phase
	image            string                   // local reference of the image
	devicesReserved  bool                     // the reservation is in the checkpoint
	devicesCheckedAt time.Duration            // latest check of the GPUs before the start
	resources        *containerspec.Resources // nil: not prepared
	runningNotes     string                   // for the message of the running run, such as new host ports
	networkAttached  bool                     // also true if an earlier agent may have attached the network
	mountedDisk      string                   // disk that may be mounted for the run
	hasReachedGang   bool                     // all other members have answered the pings
	goAheadAskedAt   time.Duration            // when the agent last asked for the permission to start
	goAhead          *model.GoAheadAnswer
	leaderMissedAt   time.Duration // latest failure to reach the leader since the process exited
	hasFoundLeader   bool          // since the process exited, so a restart is up to the cluster
	lifecycle        checkpoint.Lifecycle
	guard            guardProgress
	exitedMS         int64  // end of the process, ms on the boot clock; 0: running or unknown
	noticeText       string // current content of the container's notice.json
	keysText         string // current content of the file authorized_keys
	exitWatched      bool   // a goroutine waits for the exit
	stop             stopProgress
	stuckReported    bool
	end              *model.RunReport // decided end of the run
	endSent          bool
	release          releaseProgress
	orphanReason     string        // why the container has no assignment and is left running for an operator
	retryAt          time.Duration // end of the back-off
}

// guardProgress is what the agent knows about the guard's entry of a run. The guard is a separate process that kills
// runs at their deadline.
type guardProgress struct {
	queried           bool         // since the exit of the process or the start of this agent
	entry             *guard.Entry // result of the query; nil: none
	deadlineUnknown   bool         // the guard may not have the deadline
	killedBeforeStart bool         // the guard killed the container before its start
	failures          int          // in a row
	retryAt           time.Duration
}

// stopProgress is the progress of the end of a container.
type stopProgress struct {
	orderedAt    time.Duration // when this agent learned that the cluster wants the run stopped
	graceStart   time.Duration // first attempt to send SIGTERM
	termSent     bool          // by this agent
	killedAt     time.Duration // first SIGKILL
	nextKillAt   time.Duration
	deleteFailed bool
}

// releaseProgress is the progress of the release of a run's devices.
type releaseProgress struct {
	done          bool
	failedAt      time.Duration         // first failure
	reported      string                // error, as reported
	orphanDevices []model.DeviceRelease // to release after an orphan was removed
}
