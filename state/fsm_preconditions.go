package state

import (
	"reflect"
	"slices"

	"berth/model"
)

// Precondition makes a command conditional on the version of the object it acts on, like If-Match and If-None-Match in
// HTTP. An object's version is its modify index: the index of the log entry that last changed it.
type Precondition struct {
	Match     *IndexSet `cbor:"1,keyasint,omitempty"` // the object must be in the set
	NoneMatch *IndexSet `cbor:"2,keyasint,omitempty"` // the object must not be in the set
}

// IndexSet is a set of an object's versions, identified by modify index. A missing object is never in the set, even if
// Any is true.
type IndexSet struct {
	Any     bool     `cbor:"1,keyasint,omitempty"`
	Indexes []uint64 `cbor:"2,keyasint,omitempty"`
}

func (s *IndexSet) contains(index uint64) bool {
	exists := index != 0
	return exists && (s.Any || slices.Contains(s.Indexes, index))
}

// Check returns an error with CodeVersionMismatch unless the precondition holds for an object with this modify index.
// Pass 0 for a missing object.
func (p *Precondition) Check(index uint64) error {
	switch {
	case p.Match != nil && index == 0:
		return model.Errorf(model.CodeVersionMismatch, "If-Match failed: the object doesn't exist").
			Advise("To create it, omit If-Match")
	case p.Match != nil && !p.Match.contains(index):
		return model.Errorf(model.CodeVersionMismatch,
			`If-Match failed: the object has changed (current ETag is "%d")`, index).
			Advise("Fetch it again and retry")
	case p.NoneMatch != nil && p.NoneMatch.contains(index):
		return model.Errorf(model.CodeVersionMismatch,
			`If-None-Match failed: the object already exists (ETag "%d")`, index)
	}
	return nil
}

// checkPrecondition checks the entry's precondition, if it has one. Call it before applying the command.
func (t *entryTx) checkPrecondition(cmd Command) error {
	if t.env.Precondition == nil {
		return nil
	}

	row := reflect.ValueOf(t.rowOf(cmd))
	if !row.IsValid() { // rowOf returned an untyped nil
		action := auditActions[typeOf(cmd)]
		return model.Errorf(model.CodeVersionMismatch, "%s doesn't support conditional requests", action).
			Advise("Omit If-Match and If-None-Match")
	}

	var index uint64 // stays 0 if the object doesn't exist
	if !row.IsNil() {
		index = row.Elem().FieldByName("ModifyIndex").Uint()
	}
	return t.env.Precondition.Check(index)
}

// rowOf returns the row that a command's precondition applies to. It returns a typed nil pointer if that row doesn't
// exist, and an untyped nil if the command doesn't support preconditions.
func (t *entryTx) rowOf(cmd Command) any {
	id := commandTarget(cmd) // the ID or name in the command's first field
	secret := func(workspace string, shared bool) *model.NamedSecret {
		if shared {
			return secrets.Get(t, "id", workspace, "", id) // a shared secret has no owner
		}
		return secrets.Get(t, "id", workspace, t.env.Principal, id)
	}

	switch c := cmd.(type) {
	case *UpdateCluster:
		return t.cluster()
	case *UpdateWorkspace, *ArchiveWorkspace, *DeleteWorkspace:
		return workspaces.Get(t, "id", id)
	case *UpdateProject, *DeleteProject:
		return projects.Get(t, "id", id)
	case *StartInstance, *StopInstance, *RestartInstance, *UpdateInstance, *KeepInstance, *TransferInstance,
		*SleepService, *DeleteInstance:
		return instances.Get(t, "id", id)
	case *KeepVolume, *TransferVolumeOwnership, *RemoveVolume, *MoveVolume:
		return volumes.Get(t, "id", id)
	case *UpdateNode, *AcceptNode, *CordonNode, *DrainNode, *FenceNode, *ResetNodeKey, *SetNodeRole, *RemoveNode,
		*ReapOrphan, *AdoptOrphan:
		return nodes.Get(t, "id", id)
	case *RotateKey, *RevokeKey:
		return keys.Get(t, "id", id)
	case *UpdateReservation, *DeleteReservation:
		return reservations.Get(t, "id", id)
	case *RemoveTarget, *TestTarget:
		return targets.Get(t, "id", id)
	case *RevokeToken:
		return tokens.Get(t, "id", id)
	case *PutTemplate:
		return templates.Get(t, "id", c.Template.Name)
	case *DeleteTemplate:
		return templates.Get(t, "id", id)
	case *SetRegistry, *RemoveRegistry:
		return t.view().Registry(id)
	case *SetSecret:
		return secret(c.Workspace, c.Shared)
	case *RemoveSecret:
		return secret(c.Workspace, c.Shared)
	}
	return nil
}
