package state

import (
	"math/bits"
	"slices"

	"berth/model"
	"berth/state/memdb"
)

// The audit log has a fixed size. So the records of each user who isn't a cluster admin are limited: otherwise one
// member could push out the records of all others.

// auditClass is a group of commands whose audit records have a common limit.
type auditClass string

const (
	auditRefusal auditClass = "refusal"
	auditOwnWork auditClass = "work"    // the caller's instances and volumes, and runs outside of the cluster
	auditCleanup auditClass = "cleanup" // stops and deletions of the instances and volumes of others
	auditOther   auditClass = "other"   // must never happen without a record, so the limit refuses the command
)

// Up to these limits, every command gets its own audit record. The limits are for one caller, class and UTC day.
const (
	singleRefusals = 100
	singleChanges  = 1000
)

// auditCount counts the commands of a caller on the latest day with such a command.
type auditCount struct {
	Owner string     `cbor:"1,keyasint"` // whose commands are counted; see auditCountOf
	Day   model.Day  `cbor:"2,keyasint"`
	Count uint64     `cbor:"3,keyasint"`
	Class auditClass `cbor:"4,keyasint"`
}

var auditCounts = memdb.NewTable("audit_counts", func(c *auditCount) []byte { return memdb.Key(c.Owner, string(c.Class)) })

// classifyForAudit returns the class that a command has unless it is refused. The command must not be applied yet.
func (t *entryTx) classifyForAudit(cmd Command) auditClass {
	owner := ""
	if inst := InstanceOrTask(t.view(), commandTarget(cmd)); inst != nil {
		owner = inst.Owner
	} else if v := volumes.Get(t, "id", commandTarget(cmd)); v != nil {
		owner = v.Owner
	}

	ofOthers := auditOther
	switch cmd.(type) {
	case *CreateInstance, *WakeService, *StoreAnswer, *StartExternal, *RenewExternal, *EndExternal, *StartStep, *EndStep:
		return auditOwnWork
	case *DrainDevice, *EnableDevice: // a monitoring program may repeat its requests
		return auditOwnWork
	case *StopInstance, *DeleteInstance, *RemoveVolume:
		ofOthers = auditCleanup
	case *StartInstance, *RestartInstance, *UpdateInstance, *KeepInstance, *KeepVolume, *MoveVolume, *BackUpVolume, *RestoreVolume:
	default:
		return auditOther
	}

	if owner == t.env.Principal {
		return auditOwnWork
	}
	return ofOthers
}

// auditCountOf returns today's count of the caller. The service keys of a workspace (API keys for programs, each with its
// own user) count together, because an admin can create any number of them.
func (t *entryTx) auditCountOf(class auditClass) auditCount {
	caller := spaceUse{user: t.env.Principal}
	if isServiceUser(t, caller.user) {
		caller.workspace = t.env.Workspace
	}
	n := auditCount{Owner: spaceOwnerOf(t, caller), Day: model.DayOf(t.at), Class: class}
	if old := auditCounts.Get(t, "id", n.Owner, string(class)); old != nil && old.Day == n.Day {
		return *old
	}
	return n
}

// checkAuditLimit refuses an applied command that needs a record beyond the limit. A command that has ended some access
// passes, so that a thief can't prevent the revocation of a key.
func (t *entryTx) checkAuditLimit() error {
	endsAccess := func(e model.Event) bool {
		return e.Type == "key.revoked" || e.Type == "member.removed" || e.Type == "kill_switch.on"
	}
	if t.auditClass != auditOther || t.auditCountOf(auditOther).Count < singleChanges || slices.ContainsFunc(t.events, endsAccess) {
		return nil
	}
	return model.Errorf(model.CodeConflict, "daily limit of %d changes reached (changes to your own instances don't count)", singleChanges).
		Advise("Try again after midnight UTC, or ask a cluster admin")
}

// countForAudit counts the command of a caller, and reports whether the command gets a record. Beyond the limit, a
// command gets one only each time that the count has doubled, such as at 2000, 4000 and 8000. Within the limit, the
// returned count is 0.
func (t *entryTx) countForAudit(res Result) (count uint64, recorded bool) {
	class := t.auditClass
	limit := uint64(singleChanges)
	if res.Err != nil {
		class = auditRefusal
		limit = singleRefusals
	}

	n := t.auditCountOf(class)
	n.Count++
	auditCounts.Put(t, &n)
	if n.Count <= limit || class == auditOther {
		return 0, true
	}
	return n.Count, n.Count%limit == 0 && bits.OnesCount64(n.Count/limit) == 1
}
