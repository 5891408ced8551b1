package state

import "berth/model"

// Restoring a cluster from an old snapshot must not bring back access that was revoked, so the leader stores a snapshot
// right after any command that may have reduced someone's access.

// UrgentIndex returns the index of the latest command that needs an immediate snapshot. Such a command may have reduced
// someone's access, or completed the first backup of a volume whose instance may be missing from the last snapshot.
func (v View) UrgentIndex() uint64 { return positionOf(v.txn).UrgentIndex }

// mayNarrowAccess reports whether a command could reduce someone's access. Commands from users are assumed to, unless
// they're listed as harmless, so that new commands are safe by default. For servers and nodes it's the other way
// around.
func mayNarrowAccess(cmd Command, by model.Role) bool {
	switch cmd.(type) {
	case *AdmitNode, *PromoteNode, *DemoteNode: // these use up a join token, or change who gets the key
		return true
	case *CreateInstance, *StartInstance, *StopInstance, *RestartInstance, *KeepInstance, *EnterInstance, *WakeService,
		*StartExternal, *RenewExternal, *EndExternal, *StartStep, *EndStep, *StoreAnswer,
		*CreateKey, *CreateToken, *PutTemplate,
		*CordonNode, *AcceptNode, *MoveVolume, *BackUpVolume, *RestoreVolume: // harmless
		return false
	}
	return by != model.RoleSystem && by != model.RoleNode
}
