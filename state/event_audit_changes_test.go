package state

import (
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"berth/model"
	"berth/test/support/tier"
)

func showAuditChanges(changes []model.AuditChange) string {
	var out strings.Builder
	for _, c := range changes {
		fmt.Fprintf(&out, " [%s %s>%s]", c.Field, c.From, c.To)
	}
	return out.String()
}

// unauditedFields lists the fields that TestAuditCoversEveryCommand would otherwise want in audit records.
var unauditedFields = map[string]string{
	"CreateInstance.Start":              "doesn't change what is created",
	"CreateInstance.SharesCollected":    "follows from results_access",
	"CreateInstance.HasDefaultFailover": "bookkeeping",
	"CreateInstance.HasLauncher":        "doesn't change who has access",
	"CreateWorkspace.AdjustSlug":        "doesn't change what is created",
	"DeleteProject.KeepsName":           "always set, to choose the current rule",
	"DeleteWorkspace.KeepsNames":        "always set, to choose the current rule",
	"DeleteWorkspace.Idle":              "a precondition",
	"KeepVolume.Protects":               "always set, to choose the current rule",
	"PruneJobs.SparesInputs":            "always set, to choose the current rule",
	"RestoreSnapshot.KeepsPortsClosed":  "always set, to choose the current rule",
	"SetMember.New":                     "the old role is none",
	"SetMember.NewLogin":                "a precondition",
	"SetProviderRole.OnlyDemotes":       "a precondition",
	"StartInstance.KeepsResults":        "follows from fresh_volume",
	"UpdateWorkspace.NominalLimit":      "the spending limit as a compatible API words it",
	"UpdateInstance.RecordsEnvChange":   "bookkeeping",
	"UpdateInstance.Impossible":         "filled in by the leader",
}

// sampleValues sets each field below v in turn, and calls visit with its path while it's set.
func sampleValues(v reflect.Value, path string, visit func(path string)) {
	defer v.SetZero()

	switch v.Interface().(type) {
	case time.Time:
		v.Set(reflect.ValueOf(unixMicro(1e15)))
	case model.Optional[int64]:
		v.Set(reflect.ValueOf(some(int64(7))))
	case model.Optional[time.Time]:
		v.Set(reflect.ValueOf(some(unixMicro(1e15))))
	default:
		if v.Kind() == reflect.Struct {
			for field, value := range v.Fields() {
				sampleValues(value, path+"."+field.Name, visit)
			}
			return
		}
		setSample(v)
	}
	visit(path)
}

func setSample(v reflect.Value) {
	switch v.Kind() {
	case reflect.Pointer:
		v.Set(reflect.New(v.Type().Elem()))
		setSample(v.Elem())
	case reflect.Slice:
		v.Set(reflect.MakeSlice(v.Type(), 1, 1))
		setSample(v.Index(0))
	case reflect.Map:
		v.Set(reflect.ValueOf(map[string]string{"key": "sample"}))
	case reflect.String:
		v.SetString("sample")
	case reflect.Bool:
		v.SetBool(true)
	case reflect.Int, reflect.Int64:
		v.SetInt(7)
	default:
	}
}

// Each command that a user can send needs a case in detailsForAudit. Its record must show each of its switches, and
// every field if the command is an update.
//
// The records are hashed, so a line of the golden file must never change. New commands and fields may add lines.
func TestAuditCoversEveryCommand(t *testing.T) {
	tier.Invariant(t)
	w := newWorld(t)
	w.play("init")
	admin := withRules(&entryTx{env: Envelope{Caller: rootCaller}})

	var lines []string
	for _, kind := range slices.Sorted(maps.Keys(commandKinds)) {
		if commandKinds[kind].access(admin) != nil {
			continue // the cluster's own commands aren't audited
		}

		cmd := newCommand(kind)
		body := reflect.ValueOf(cmd).Elem()
		name := body.Type().Name()
		if _, known := detailsForAudit(w.store.View(), cmd); !known {
			t.Errorf("%s needs a case in detailsForAudit", name)
		}

		record := func() string {
			d, _ := detailsForAudit(w.store.View(), cmd)
			return d.action + showAuditChanges(d.changes)
		}
		plain := record()
		for field, value := range body.Fields() {
			path := name + "." + field.Name
			isSwitch := field.Type == reflect.TypeFor[bool]() || field.Type == reflect.TypeFor[*bool]()
			isSetting := strings.HasPrefix(name, "Update") && field.Name != "ID" && field.Name != "Node"
			if !isSwitch && !isSetting || unauditedFields[path] != "" {
				continue
			}

			sampleValues(value, path, func(path string) {
				if record() == plain {
					t.Errorf("the audit record doesn't show %s: add it to detailsForAudit or unauditedFields", path)
				}
				lines = append(lines, path+": "+strings.TrimSpace(record())+"\n")
			})
		}
	}

	for line := range strings.Lines(string(goldenFile(t, "testdata/golden/audit.txt", []byte(strings.Join(lines, ""))))) {
		if !slices.Contains(lines, line) {
			t.Errorf("old entries would get another audit record, and so another hash, than %s", line)
		}
	}
}

// Records have the old and the requested value, also if the request is rejected. Older entries keep their records, and
// both kinds form one chain.
func TestAuditRecordsSayWhichWay(t *testing.T) {
	tier.Invariant(t)
	w := newWorld(t)
	w.play("init\nreport n1 facts ready\nmember w0 bob role=admin\ncreate i1\nprice cpu=1")
	latest := func() string {
		r := audits.Last(w.store.View())
		return r.Action + showAuditChanges(r.Changes)
	}

	for _, c := range []struct {
		cmd  Command
		want string
	}{
		{&BlockUser{Workspace: "w0", User: "bob", Blocked: true}, "block_user"},
		{&BlockUser{Workspace: "w0", User: "bob"}, "unblock_user"},
		{&DrainNode{Node: "n1"}, "drain_node"},
		{&DrainNode{Node: "n1", Off: true}, "undrain_node"},
		{&CordonNode{Node: "n1"}, "uncordon_node"},
		{&UpdateCluster{KillSwitch: new(true)}, "turn_on_kill_switch [kill_switch false>true]"},
		{&UpdateCluster{KillSwitch: new(false)}, "turn_off_kill_switch [kill_switch true>false]"},
		{&SetMember{Workspace: "w0", User: "bob", Role: model.RoleMember}, "set_member [role admin>member]"},
		{&SetMember{Workspace: "w0", User: "eve", Role: model.RoleOwner}, "set_member [user >eve] [role none>owner]"},
		{&UpdateWorkspace{ID: "w0", Limits: model.LimitChanges{GPUs: some(int64(2))}}, "update_workspace [gpus none>2]"},
		{&UpdateWorkspace{ID: "w0", Limits: model.LimitChanges{GPUs: model.Optional[int64]{Set: true}}},
			"update_workspace [gpus 2>none]"},
		{&UpdateInstance{ID: "i1", WebUsers: &[]string{"bob"}}, "update_instance [web_user none>bob]"},
		{&UpdateInstance{ID: "i1", WebUsers: &[]string{}}, "update_instance [web_user bob>none]"},
		{&UpdateInstance{ID: "i1", Description: new("private")}, "update_instance [description >]"},
		{&KeepInstance{ID: "i1", Undo: true}, "unkeep_instance"},
		{&SetPrice{Resource: "cpu", Amount: 5}, "set_price [amount_micro_usd_per_hour 1000000>5]"},
	} {
		w.apply(c.cmd, rootCaller)
		if got := latest(); got != c.want {
			t.Errorf("got %s, want %s", got, c.want)
		}

		w.applyByOldRules(c.cmd, rootCaller)
		if got := latest(); got != auditActions[typeOf(c.cmd)] {
			t.Errorf("an older entry for %s has the record %s", c.want, got)
		}
	}

	var verifier model.AuditVerifier
	previous := ""
	for r := range w.store.View().Audits(0) {
		if err := verifier.Verify(r); err != nil {
			t.Error(err)
		}
		if len(r.Changes) > 0 {
			forged := *r
			forged.Changes = slices.Clone(r.Changes)
			forged.Changes[0].To += "x"
			if forged.ChainHash(previous) == r.Hash {
				t.Errorf("the hash of record %d doesn't cover its changes", r.Number)
			}
		}
		previous = r.Hash
	}
}
