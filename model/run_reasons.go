package model

import "slices"

// ReasonMaxDuration is the reason of a run that failed because its process exceeded the maximum
// duration. Such a run is not restarted: the next run would take as long.
const ReasonMaxDuration = "max_duration"

// ReasonPidsLimit is the reason of a run that failed after it had reached its limit of processes and threads.
const ReasonPidsLimit = "pids_limit_reached"

// ReasonImageMissing is the reason of a run that failed because neither a node nor the registry has its image.
const ReasonImageMissing = "image_missing"

// ReasonImageWithdrawn is the stop reason of a run that can't start, because a cluster admin has withdrawn its image.
const ReasonImageWithdrawn = "image_withdrawn"

// ReasonStartTimeout is the reason of a run that failed because it waited longer than StartTimeout.
const ReasonStartTimeout = "start_timeout"

// ReasonLifetime is the reason of a warning that an instance will be deleted at ToBeDeletedAt.
const ReasonLifetime = "lifetime"

// ReasonWaitingForPlacement is the reason of a pending run that the scheduler hasn't tried to place yet.
const ReasonWaitingForPlacement = "waiting_for_placement"

// ReasonRestartRequested is the stop reason of a run that a user has restarted.
const ReasonRestartRequested = "restart_requested"

// ReasonWaitingForKeptPlace is the reason of a restart that gets the GPUs of the previous run, and waits until the node
// reports that this run's processes are gone.
const ReasonWaitingForKeptPlace = "restarting"

// Reasons for the end of a run that agent, state and APIs share.
const (
	ReasonLeaseExpired = "lease_expired"
	ReasonNodeRebooted = "node_rebooted"
	ReasonInputsFailed = "inputs_failed"
	ReasonKillSwitch   = "kill_switch" // stop reason
	ReasonPreempted    = "preempted"   // stop reason: a run with a higher priority needs the resources
)

// Reasons for which a run fails when its process ends by itself.
const (
	ReasonExited       = "exited"
	ReasonExitUnknown  = "exit_unknown"
	ReasonCreateFailed = "create_failed"
	ReasonStartFailed  = "start_failed"
)

// IsProcessFailure reports whether a run with this reason has failed because its process ended by itself, or couldn't
// start. A broken GPU can be the cause.
func IsProcessFailure(reason string) bool {
	return slices.Contains([]string{ReasonExited, ReasonExitUnknown, ReasonCreateFailed, ReasonStartFailed}, reason)
}

// HostStartFailures are the reasons of a delayed or failed start that only the host or its network can cause.
var HostStartFailures = []string{
	"disk_full", "guard_unavailable", "node_not_ready", "network_failed", "no_address", "no_port", "no_space",
	"pull_failed", "registry_unavailable", "share_unavailable", "unkillable", "volume_corrupt", "volume_failed",
}

// AmbiguousStartFailures are the reasons of a failed start that the host can cause, and also the image or the command.
var AmbiguousStartFailures = []string{ReasonCreateFailed, ReasonImageMissing, ReasonStartFailed, "upload_failed"}

// IsStartFailure reports whether a reason is among HostStartFailures or AmbiguousStartFailures.
func IsStartFailure(reason string) bool {
	return slices.Contains(HostStartFailures, reason) || slices.Contains(AmbiguousStartFailures, reason)
}

// Reasons that result from the condition of a node.
const (
	ReasonNodeFenced           = "node_fenced"            // reason of a run in phase lost
	ReasonNodeUnreachable      = "node_unreachable"       // reason of an instance whose node doesn't answer
	ReasonWaitingForAcceptance = "waiting_for_acceptance" // reason of a run that needs new hardware, which a cluster admin must accept first
	ReasonDiskFull             = "disk_full"              // reason of a node whose containers are or will soon be frozen, and of its running instances
)

// ReasonStopRequested is the reason of a run or an array that a user has stopped.
const ReasonStopRequested = "stop_requested"
