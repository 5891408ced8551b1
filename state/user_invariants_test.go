package state

import (
	"fmt"
	"reflect"
	"slices"
	"strings"

	"berth/model"
	"berth/state/memdb"
)

// usersStay: each member is a known user, and only RemoveUser frees a name.
func usersStay(before, after View, cmd Command) error {
	for m := range after.Memberships("") {
		if m.Role != "" && !userExists(after, m.User) && !isServiceUser(after, m.User) {
			return fmt.Errorf("I53: member %s isn't a user", m.User)
		}
	}
	for name := range before.UserNames() {
		if c, isRemoval := cmd.(*RemoveUser); !userExists(after, name) && (!isRemoval || c.User != name) {
			return fmt.Errorf("I53: user %s is gone without a removal", name)
		}
	}
	return nil
}

// historyTables have rows that keep the name of a removed user, and give no access.
var historyTables = []string{"meters", "unsettled", "ledger", "usage", "days", "commitments", "months", "outcomes", "audit_counts", "removed_users"}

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
			if in, holders := usersOfRow(after, row); slices.Contains(holders, user) && (workspace == "" || in == workspace) {
				return fmt.Errorf("I53: %s was removed, and still has this row of %s: %+v", user, table.TableName(), row)
			}
		}
	}
	return nil
}

// usersOfRow returns the workspace of a row, and the users to whom the row gives something.
func usersOfRow(v View, row any) (workspace string, users []string) {
	switch r := row.(type) {
	case *model.Key:
		if r.Status(v.At()) != "valid" {
			return "", nil
		}
	case *model.Member:
		if r.Role == "" {
			return "", nil
		}
	case *model.Run:
		if r.Phase.IsTerminal() || r.Phase.IsActive() && isOfFormerUser(v.txn, r) {
			return "", nil
		}
	case *knownUser:
		return "", []string{r.Name}
	case *model.ImageName: // User is history
		return r.Workspace, []string{r.Owner}
	}
	value := reflect.ValueOf(row).Elem()
	return value.FieldByName("Workspace").String(), usersIn(value, "")
}

// usersIn returns the texts in all fields, at any depth, whose names say that they have a user.
func usersIn(v reflect.Value, field string) (users []string) {
	switch v = reflect.Indirect(v); {
	case slices.Contains([]string{"Notice", "Events", "Event", "Spec"}, field): // past messages; the user inside a container
	case v.Kind() == reflect.Struct:
		for i := range v.NumField() {
			users = append(users, usersIn(v.Field(i), v.Type().Field(i).Name)...)
		}
	case v.Kind() == reflect.Slice && v.Type().Elem().Kind() != reflect.Uint8:
		for i := range v.Len() {
			users = append(users, usersIn(v.Index(i), field)...)
		}
	case v.Kind() == reflect.String && (strings.HasSuffix(field, "User") || strings.HasSuffix(field, "Owner") || field == "WebUsers"):
		return []string{v.String()}
	}
	return users
}

// witnesses has, by id of an API key or an SSH key, the users who may have seen the secret. It follows the commands alone.
type witnesses map[string][]string

// check notes a command. After RemoveUser, no credential that the user may know is valid, except the caller's key.
func (w witnesses) check(v View, cmd Command, by Caller, res Result) error {
	if res.Err != nil || res.Replay {
		return nil
	}
	switch c := cmd.(type) {
	case *CreateKey, *RotateKey:
		w[res.Object] = append(slices.Clone(w[by.Key]), by.Principal)
	case *AddAuthorizedKey:
		w[c.Workspace+by.Principal+res.Object] = append(slices.Clone(w[by.Key]), by.Principal)
	case *RemoveUser:
		var valid []string
		for k := range memdb.Filter(v.Keys(), func(k *model.Key) bool { return k.Status(v.At()) == "valid" && k.ID != by.Key }) {
			valid = append(valid, k.ID)
		}
		for a := range authorizedKeys.Scan(v.txn, "id") {
			for _, k := range a.Keys {
				valid = append(valid, a.Workspace+a.User+k.ID)
			}
		}
		for _, id := range valid {
			if slices.Contains(w[id], c.User) && !c.KeepIssued {
				return fmt.Errorf("I53: %s was removed, and may know the valid credential %s", c.User, id)
			}
		}
	}
	return nil
}

// formerUsersRunNothing: no instance of a removed user waits, runs on, or will start again.
func formerUsersRunNothing(_, v View, _ Command) error {
	for inst := range instances.Scan(v.txn, "id") {
		run := v.Run(inst.Run)
		wanted := inst.NextRun != "" || run != nil && !run.Phase.IsTerminal() && run.Desired == model.RunDesiredRunning
		if wanted && strings.HasPrefix(inst.Owner, model.FormerUserPrefix) {
			return fmt.Errorf("I53: instance %s of %s has a run that isn't stopped", inst.ID, inst.Owner)
		}
	}
	return nil
}
