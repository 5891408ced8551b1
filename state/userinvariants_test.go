package state

import (
	"fmt"
	"reflect"
	"slices"
	"strings"

	"berth/model"
	"berth/state/memdb"
)

func isKnownUser(v View, user string) bool {
	return memdb.Count(v.Memberships(user), func(m *model.Member) bool { return m.Role != "" })+
		memdb.Count(v.Keys(), func(k *model.Key) bool { return k.User == user }) > 0
}

// historyTables have rows that keep the name of a removed user, and give no access.
var historyTables = []string{"runs", "meters", "ledger", "usage", "days", "commitments", "months", "outcomes", "audit_counts", "removed_users"}

// removalsHold: after a removal, no row belongs to the user. The check reads all tables, so that a new table isn't forgotten.
func removalsHold(before, after View, cmd Command) error {
	if unchanged(before, after, removedUsers.Name) && unchanged(before, after, members.Name) {
		return nil // refused
	}
	var user, workspace string
	switch c := cmd.(type) {
	case *RemoveMember:
		user, workspace = c.User, c.Workspace
	case *RemoveUser:
		user = c.User
	default:
		return nil
	}
	for _, table := range savedTables {
		if slices.Contains(historyTables, table.TableName()) {
			continue
		}
		for row := range table.Rows(after.txn) {
			if in, holder := holderOf(after, row); holder == user && (workspace == "" || in == workspace) {
				return fmt.Errorf("I53: %s was removed, and still has this row of %s: %+v", user, table.TableName(), row)
			}
		}
	}
	return nil
}

// holderOf returns the workspace and the user to whom a row gives something.
func holderOf(v View, row any) (workspace, user string) {
	if k, ok := row.(*model.Key); ok && k.Status(v.At()) != "valid" {
		return "", ""
	}
	if m, ok := row.(*model.Member); ok && m.Role == "" {
		return "", ""
	}
	field := reflect.ValueOf(row).Elem().FieldByName
	if field("Owner").IsValid() {
		return field("Workspace").String(), field("Owner").String()
	}
	return field("Workspace").String(), field("User").String()
}

// formerUsersRunNothing: no instance of a removed user waits, runs on, or will start again.
func formerUsersRunNothing(_, v View, _ Command) error {
	for inst := range instances.Scan(v.txn, "id") {
		run := v.Run(inst.Run)
		isWanted := inst.NextRun != "" || run != nil && !run.Phase.IsTerminal() && run.Desired == model.RunDesiredRunning
		if isWanted && strings.HasPrefix(inst.Owner, model.FormerUserPrefix) {
			return fmt.Errorf("I53: instance %s of %s has a run that isn't stopped", inst.ID, inst.Owner)
		}
	}
	return nil
}
