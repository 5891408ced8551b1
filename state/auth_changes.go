package state

import "berth/model"

// Restoring a cluster from an old snapshot must not bring back access that was revoked, so the leader stores a snapshot
// right after any command that may have reduced someone's access.

// UrgentIndex returns the log index of the latest command that needs an immediate snapshot. Such a command either may
// have reduced someone's access, or completed the first backup of a volume whose instance may be missing from the last
// snapshot.
func (v View) UrgentIndex() uint64 { return positionOf(v.txn).UrgentIndex }

// mayNarrowAccess reports whether a command, sent by a caller with the given role, could reduce someone's access.
//
// For users, the answer is yes unless the command is listed as harmless, so that new commands are safe by default. For
// servers and nodes, the answer is no unless the command is listed as reducing access.
func mayNarrowAccess(cmd Command, by model.Role) bool {
	switch cmd.(type) {
	case *AdmitNode, *PromoteNode, *DemoteNode:
		// These use up a join token, or change which nodes receive the cluster's key.
		return true
	case *CreateInstance, *StartInstance, *StopInstance, *RestartInstance, *KeepInstance, *EnterInstance, *WakeService,
		*SleepService, *StartExternal, *RenewExternal, *EndExternal, *StartStep, *EndStep, *StoreAnswer,
		*CreateKey, *CreateToken, *PutTemplate,
		*CordonNode, *AcceptNode, *MoveVolume, *BackUpVolume, *RestoreVolume:
		// These are harmless.
		return false
	}
	return by != model.RoleSystem && by != model.RoleNode
}
