package model

import "slices"

// A reason is a machine-readable code that explains the state of a run, an instance or a node. It's stored in their
// Reason fields, next to a message for people.

// ReasonMaxDuration means that a run failed because it exceeded its max duration. The restart policy doesn't restart
// such a run, because the next one would take just as long.
const ReasonMaxDuration = "max_duration"

// ReasonPidsLimit means that a run failed after reaching its limit on processes and threads.
const ReasonPidsLimit = "pids_limit_reached"

// ReasonImageMissing means that a run failed because its image isn't on any node or in the registry.
const ReasonImageMissing = "image_missing"

// ReasonImageIncompatible means that a run never started because its GPUs don't meet its image's requirement.
const ReasonImageIncompatible = "image_incompatible"

// ReasonImageWithdrawn means that a run was stopped before it started, because a cluster admin withdrew its image.
const ReasonImageWithdrawn = "image_withdrawn"

// ReasonShareRevoked means that a run was stopped because its owner may no longer use one of its shares.
const ReasonShareRevoked = "share_revoked"

// ReasonStartTimeout means that a run failed because it waited longer than StartTimeout.
const ReasonStartTimeout = "start_timeout"

// ReasonLifetime marks the warning that an instance will be deleted at its ToBeDeletedAt time. It's also why a node
// stops a run at that time, if the cluster couldn't.
const ReasonLifetime = "lifetime"

// ReasonWaitingForPlacement means that the scheduler hasn't tried to place a pending run yet.
const ReasonWaitingForPlacement = "waiting_for_placement"

// ReasonWaitingForGPU means that a pending run needs GPUs that other runs are using.
const ReasonWaitingForGPU = "waiting_for_gpu"

// ReasonRestartRequested means that a run was stopped because a user restarted its instance.
const ReasonRestartRequested = "restart_requested"

// ReasonWaitingForKeptPlace means that a restart will reuse the previous run's GPUs, and is waiting for the node to
// report that the previous run's processes are gone.
const ReasonWaitingForKeptPlace = "restarting"

// Reasons for a run to end that are shared by the agent, the state machine and the APIs.
const (
	ReasonLeaseExpired = "lease_expired"
	ReasonNodeRebooted = "node_rebooted"
	ReasonInputsFailed = "inputs_failed"
	ReasonKillSwitch   = "kill_switch" // stopped by a kill switch
	ReasonPreempted    = "preempted"   // stopped to free resources for a higher-priority run
)

// Reasons for a run to fail when its process exits on its own or can't be started.
const (
	ReasonExited       = "exited"
	ReasonExitUnknown  = "exit_unknown"
	ReasonCreateFailed = "create_failed"
	ReasonStartFailed  = "start_failed"
)

// IsProcessFailure reports whether reason means that a run's process exited on its own, couldn't be started or
// became unhealthy. A broken GPU can cause any of those.
func IsProcessFailure(reason string) bool {
	failures := []string{ReasonExited, ReasonExitUnknown, ReasonCreateFailed, ReasonStartFailed, ReasonUnhealthy}
	return slices.Contains(failures, reason)
}

// NodeStartFailures lists the reasons for a delayed or failed start that only the node or its network can cause.
var NodeStartFailures = []string{
	"disk_full", "guard_unavailable", "node_not_ready", "network_failed", "no_address", "no_port", "no_space",
	"pull_failed", "registry_unavailable", "share_unavailable", "unkillable", "volume_corrupt", "volume_failed",
}

// AmbiguousStartFailures lists the reasons for a failed start where the node, the image or the command may be at fault.
var AmbiguousStartFailures = []string{ReasonCreateFailed, ReasonImageMissing, ReasonStartFailed, "upload_failed"}

// IsStartFailure reports whether reason is in NodeStartFailures or AmbiguousStartFailures.
func IsStartFailure(reason string) bool {
	return slices.Contains(NodeStartFailures, reason) || slices.Contains(AmbiguousStartFailures, reason)
}

// Reasons that come from the condition of a node.
const (
	// ReasonNodeFenced means that a run is lost because an operator fenced its node, confirming that nothing is still
	// running there.
	ReasonNodeFenced = "node_fenced"
	// ReasonNodeUnreachable means that an instance's node isn't responding.
	ReasonNodeUnreachable = "node_unreachable"
	// ReasonWaitingForAcceptance means that a run needs new hardware that a cluster admin hasn't accepted yet.
	ReasonWaitingForAcceptance = "waiting_for_acceptance"
	// ReasonDiskFull means that a node's containers are frozen, or soon will be, because its disk is full. It's set
	// on the node and on its running instances.
	ReasonDiskFull = "disk_full"
)

// ReasonStopRequested means that a user stopped the run or array.
const ReasonStopRequested = "stop_requested"
