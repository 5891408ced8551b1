package state

import (
	"strings"

	"berth/model"
)

// eventReaders is the audience of an event type.
type eventReaders int

const (
	readByAdmins   eventReaders = iota // cluster admins
	readByManagers                     // owners and admins of the event's workspace
	readByMembers                      // members of the event's workspace
	readByAll                          // everyone, or only a workspace's members if the event belongs to a workspace
)

// readersOf maps each event type, such as "run.failed", to its audience. Types that aren't listed here are for cluster
// admins only.
//
// When you add a type, make sure that it leaks nothing: its audience must already be allowed to list every object that
// the event's message names.
var readersOf = func() map[string]eventReaders {
	byType := map[string]eventReaders{}
	for _, row := range []struct {
		readers        eventReaders
		object, events string // events is a space-separated list, and each type is named object.event
	}{
		{readByAll, "cluster", "clock_reset recovered restored updated"},
		{readByAll, "device", "cleared conflict drained enabled forgotten healthy missing moved notice replaced"},
		{readByAll, "device", "unhealthy"},
		{readByAll, "device", "repair_canceled repair_failed repair_started repaired"},
		{readByAll, "image", "named unnamed"},
		{readByAll, "kill_switch", "off on"},
		{readByAll, "node", "cordoned drained draining fenced identified not_ready reachable ready rebooted rebooting"},
		{readByAll, "node", "removed disk_freed disk_low faster_interface uncordoned undrained unreachable updated"},
		{readByAll, "price", "removed set"},
		{readByAll, "template", "deleted installed kept updated"},
		{readByMembers, "array", "ended"},
		{readByMembers, "instance", "created deleted ends_soon entered expires_soon extended gone in_the_way"},
		{readByMembers, "instance", "never_starts transferred updated image_withdrawn inputs_stale woken outage"},
		{readByMembers, "member", "added blocked changed removed unblocked"},
		{readByMembers, "project", "created deleted updated"},
		{readByMembers, "reservation", "changed created deleted ended incomplete moved started withdrawn"},
		{readByMembers, "run", "assigned ends_soon failed gpu_faulty lost pending program_error pulling renewed"},
		{readByMembers, "run", "restarted restarts_exhausted running settled starting stop_requested stopped stopping"},
		{readByMembers, "run", "idle pressure pressure_ended priced started_over succeeded volume_replaced waiting"},
		{readByMembers, "secret", "removed set"},
		{readByMembers, "volume", "move_failed moved move_started attached backup_failed created detached lost"},
		{readByMembers, "volume", "purge_soon purge_waits purged purging retained returned transferred"},
		{readByMembers, "instance", "owner_removed restored rolled_back"},
		{readByMembers, "workspace", "archived backup_late created deleted updated"},
		{readByManagers, "key", "created revoked rotated"},
		{readByManagers, "run", "cost_refused"},
		// These messages name runs from any workspace, quarantined containers, shares, logins or join tokens.
		{readByAdmins, "device", "released stuck"},
		{readByAdmins, "node", "adopted hardware_accepted hardware_waiting joined role_changed role_ordered"},
		{readByAdmins, "node", "reaped reaping"},
		{readByAdmins, "image", "reinstated withdrawn"},
		{readByAdmins, "registry", "removed set"},
		{readByAdmins, "token", "created revoked"},
		{readByAdmins, "user", "demoted reinstated removed"},
	} {
		for event := range strings.FieldsSeq(row.events) {
			byType[row.object+"."+event] = row.readers
		}
	}
	return byType
}()

// MayRead reports whether a caller may read an event.
func (v View) MayRead(by Caller, e *model.Event) bool {
	role := v.RoleOf(by, e.Workspace) // empty if the caller has no access to the workspace
	switch readersOf[e.Type] {
	case readByAll:
		return e.Workspace == "" || role != ""
	case readByMembers:
		return role != ""
	case readByManagers:
		return role.IsManager()
	}
	return role == model.RoleClusterAdmin
}
