package state

import (
	"math/bits"
	"slices"

	"berth/model"
	"berth/state/memdb"
)

// The audit log has a fixed size, so every user except cluster admins can add only so many records a day. Otherwise one
// member could push out everyone else's records. Past the limit, routine commands are still accepted but only a few of
// them are recorded, while all other commands are rejected.

// auditClass is a group of commands whose audit records share a limit.
type auditClass string

const (
	// auditRefusal covers all rejected commands.
	auditRefusal auditClass = "refusal"
	// auditOwnWork covers the caller's own instances, volumes and external runs.
	auditOwnWork auditClass = "work"
	// auditCleanup covers stopping or deleting other users' instances and volumes.
	auditCleanup auditClass = "cleanup"
	// auditOther covers all other commands. Each must be recorded, so once the limit is reached they're rejected.
	auditOther auditClass = "other"
)

// These limit how many commands get an audit record of their own, per caller, class and UTC day.
const (
	dailyRefusalRecords = 100  // for rejected commands
	dailyChangeRecords  = 1000 // for accepted commands
)

// auditCount counts a caller's commands of one class on one day. Only the most recent day is stored.
type auditCount struct {
	Owner string     `cbor:"1,keyasint"` // the caller, as identified by auditCountOf
	Day   model.Day  `cbor:"2,keyasint"`
	Count uint64     `cbor:"3,keyasint"`
	Class auditClass `cbor:"4,keyasint"`
}

var auditCounts = memdb.NewTable("audit_counts", func(c *auditCount) []byte {
	return memdb.Key(c.Owner, string(c.Class))
})

// classifyForAudit returns the class that a command will have if it succeeds. Call it before applying the command,
// because the command may delete its target or change the target's owner.
func (t *entryTx) classifyForAudit(cmd Command) auditClass {
	owner := "" // the owner of the instance or volume that the command acts on, if any
	if inst := InstanceOrTask(t.view(), commandTarget(cmd)); inst != nil {
		owner = inst.Owner
	} else if v := volumes.Get(t, "id", commandTarget(cmd)); v != nil {
		owner = v.Owner
	}

	switch cmd.(type) {
	case *CreateInstance, *WakeService, *StoreAnswer,
		*StartExternal, *RenewExternal, *EndExternal, *StartStep, *EndStep:
		return auditOwnWork
	case *DrainDevice, *EnableDevice: // a monitoring tool may keep repeating these
		return auditOwnWork
	case *StopInstance, *SleepService, *DeleteInstance, *RemoveVolume:
		if owner == t.env.Principal {
			return auditOwnWork
		}
		return auditCleanup
	case *StartInstance, *RestartInstance, *UpdateInstance, *KeepInstance,
		*KeepVolume, *MoveVolume, *BackUpVolume, *RestoreVolume:
		if owner == t.env.Principal {
			return auditOwnWork
		}
	}
	return auditOther
}

// auditCountOf returns the caller's count for today. A workspace's service keys (API keys for automation) share one
// count, even though each acts as its own user, because an admin can create any number of them.
func (t *entryTx) auditCountOf(class auditClass) auditCount {
	// Callers are identified the same way as the owners of metadata quotas (see fsm_quota.go).
	caller := spaceUse{user: t.env.Principal}
	if isServiceUser(t, caller.user) {
		caller.workspace = t.env.Workspace
	}

	today := auditCount{Owner: spaceOwnerOf(t, caller), Day: model.DayOf(t.at), Class: class}
	if stored := auditCounts.Get(t, "id", today.Owner, string(class)); stored != nil && stored.Day == today.Day {
		return *stored
	}
	return today
}

// checkAuditLimit rejects a command of class auditOther once the caller has reached the limit. Call it after applying
// the command. Commands that revoke access always pass, so that someone with a stolen key can't block its revocation.
func (t *entryTx) checkAuditLimit() error {
	if t.auditClass != auditOther || t.auditCountOf(auditOther).Count < dailyChangeRecords {
		return nil
	}

	revokesAccess := func(e model.Event) bool {
		return e.Type == "key.revoked" || e.Type == "member.removed" || e.Type == "kill_switch.on"
	}
	if slices.ContainsFunc(t.events, revokesAccess) {
		return nil
	}

	return model.Errorf(model.CodeConflict,
		"daily limit of %d changes reached (changes to your own instances don't count)", dailyChangeRecords).
		Advise("Try again after midnight UTC, or ask a cluster admin")
}

// countForAudit counts the caller's command and reports whether it gets an audit record. Within the limit it always
// does, and count is 0. Beyond the limit, there's a record only each time the day's total doubles, such as at 2000,
// 4000 and 8000, and count is that total.
func (t *entryTx) countForAudit(res Result) (count uint64, recorded bool) {
	class := t.auditClass
	limit := uint64(dailyChangeRecords)
	if res.Err != nil {
		class = auditRefusal
		limit = dailyRefusalRecords
	}

	today := t.auditCountOf(class)
	today.Count++
	auditCounts.Put(t, &today)

	// Always record auditOther commands. Past the limit, checkAuditLimit accepts only those that revoke access.
	if today.Count <= limit || class == auditOther {
		return 0, true
	}

	// The count has doubled if it's the limit times a power of two.
	doubled := today.Count%limit == 0 && bits.OnesCount64(today.Count/limit) == 1
	return today.Count, doubled
}
