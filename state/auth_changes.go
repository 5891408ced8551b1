package state

import "berth/model"

// A recovery must not bring back access that was revoked. So the leader stores a snapshot right after each command that
// may have narrowed any access.

// UrgentIndex returns the index of the latest command that needs a snapshot at once: it may have narrowed somebody's access,
// or it has completed the first backup of a volume, whose instance the last snapshot may lack.
func (v View) UrgentIndex() uint64 { return positionOf(v.txn).UrgentIndex }

// mayNarrowAccess lists the exceptions, so that a person's new kind of command is safe by default.
func mayNarrowAccess(cmd Command, by model.Role) bool {
	switch cmd.(type) {
	case *AdmitNode, *PromoteNode, *DemoteNode: // use up a join token, or change who gets the key
		return true
	case *CreateInstance, *StartInstance, *StopInstance, *RestartInstance, *KeepInstance, *EnterInstance, *WakeService,
		*StartExternal, *RenewExternal, *EndExternal, *StartStep, *EndStep, *StoreAnswer, *CreateKey, *CreateToken, *PutTemplate,
		*CordonNode, *AcceptNode, *MoveVolume, *BackUpVolume, *RestoreVolume:
		return false
	}
	return by != model.RoleSystem && by != model.RoleNode
}
