package format0

import (
	"bytes"
	"testing"
	"time"

	"github.com/fxamacker/cbor/v2"

	"berth/gpu"
	"berth/model"
	"berth/model/setupcache"
	"berth/state/billing"
	"berth/state/memdb"
)

// rowChange is a row of format 0, and what the conversion does to it.
type rowChange struct {
	table     string
	old, want any // want is nil if the row is dropped
}

func kept(table string, row any) rowChange { return rowChange{table, row, row} }

func changed[T any](table string, row T, change func(*T)) rowChange {
	// Copy the row through its encoding, so that change can modify its slices.
	var converted T
	if err := memdb.Unmarshal(must(memdb.Marshal(row)), &converted); err != nil {
		panic(err)
	}
	change(&converted)
	return rowChange{table, row, converted}
}

func TestConvertRows(t *testing.T) {
	at := time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC)

	var private, shared, setup, withSecrets model.RunSpec
	private.Serve = 8000
	shared.Serve = 8000
	shared.WebAccess = model.WebMembers
	setup.Command = setupcache.Command("", "pip install torch", nil)
	withSecrets.Secrets = []model.SecretRef{{Name: "OWN"}, {Name: "TEAM"}}

	volume := &model.Volume{ID: "v", Name: "notebook", Owner: "ben"}
	disk := volume.Subject()

	for name, rows := range map[string][]rowChange{
		"a shared service keeps its path": {
			changed("instances", model.Instance{Spec: shared}, func(i *model.Instance) { i.HasSharedName = true }),
			kept("instances", model.Instance{Spec: shared, IsNamesake: true}),
			kept("instances", model.Instance{Spec: private}),
		},
		"the path of a deleted service stays reserved": {
			changed("workspaces",
				model.Workspace{ReservedNames: []model.ReservedName{{Key: "model m"}, {Key: "address chat", Owner: "anna", Until: at}}},
				func(w *model.Workspace) {
					w.ReservedNames = append(w.ReservedNames, model.ReservedName{Key: "path chat", Owner: "anna", Until: at})
				}),
		},
		"a finished setup isn't saved": {
			kept("runs", model.Run{ID: "done", Phase: model.PhaseSucceeded}),
			kept("runs", model.Run{ID: "running", Phase: model.PhaseRunning}),
			kept("instances", model.Instance{Kind: model.KindJob, Run: "done"}),
			kept("instances", model.Instance{Kind: model.KindJob, Spec: setup, Run: "running"}),
			changed("instances", model.Instance{Kind: model.KindJob, Spec: setup, Run: "done"}, func(i *model.Instance) {
				i.SaveFailure = "interrupted by an upgrade"
				i.Status = model.StatusFailed
				i.Reason = model.ReasonSaveFailed
				i.Message = "image wasn't saved: interrupted by an upgrade"
			}),
		},
		"a placed run knows its shared secrets": {
			kept("secrets", model.NamedSecret{Workspace: "w", Owner: "anna", Name: "OWN"}),
			kept("secrets", model.NamedSecret{Workspace: "w", Owner: "ben", Name: "TEAM"}),
			kept("secrets", model.NamedSecret{Workspace: "w", Name: "TEAM"}),
			kept("instances", model.Instance{ID: "i", Workspace: "w", Owner: "anna"}),
			kept("runs", model.Run{Instance: "i", Spec: withSecrets}),
			changed("runs", model.Run{Instance: "i", Spec: withSecrets, Node: "n"}, func(r *model.Run) {
				r.SharedSecrets = []string{"TEAM"}
			}),
		},
		"a backup was captured at its end": {
			changed("backups", model.Backup{Subject: disk, CompletedAt: at}, func(b *model.Backup) { b.CapturedAt = at }),
		},
		"the new owner of a volume gets only the backups that weren't withdrawn": {
			kept("volumes", volume),
			changed("backups", model.Backup{Subject: disk, Owner: "anna"}, func(b *model.Backup) { b.Owner = "ben" }),
			changed("backups", model.Backup{Subject: disk, Owner: "anna", IsWithdrawn: true}, func(b *model.Backup) {
				b.VolumeName = "notebook"
			}),
			changed("backups", model.Backup{Subject: disk, Owner: "ben", IsWithdrawn: true}, func(b *model.Backup) {
				b.VolumeName = "notebook"
				b.Owner = "former:ben"
			}),
		},
		"an instance can replace the image that it saved": {
			changed("image_names", model.ImageName{SavedBy: "i"}, func(n *model.ImageName) { n.SavedInScope = "i" }),
		},
		"an open step isn't abandoned": {
			changed("meters", billing.Meter{Steps: []billing.Step{{ExpiresAt: at.Add(model.StepReservation)}}},
				func(m *billing.Meter) { m.Steps[0].StartedAt = at }),
		},
		"a GPU loses only the notice from its history": {
			changed(devicesTable, gpu.Device{Notices: []gpu.Notice{{Reason: "replace"}, {Reason: "hot"}}}, func(d *gpu.Device) {
				d.Notices = d.Notices[1:]
			}),
		},
		"a broken GPU gets its serial number from its history": {
			{table: cardsTable, old: map[int]any{cardUUID: "GPU-1", cardBoard: map[int]string{boardSerial: "1650"}}},
			changed(devicesTable, gpu.Device{Info: gpu.Info{UUID: "GPU-1"}}, func(d *gpu.Device) { d.Serial = "1650" }),
		},
	} {
		t.Run(name, func(t *testing.T) {
			old := &tables{rows: map[string][]encoded{}}
			for _, row := range rows {
				old.add(row.table, must(memdb.Marshal(row.old)))
			}
			converted := must(decodeTables(must(Convert(must(old.encode())))))

			for _, row := range rows {
				if row.want == nil {
					continue
				}
				got := converted.rows[row.table][0]
				converted.rows[row.table] = converted.rows[row.table][1:]
				if want := must(memdb.Marshal(row.want)); !bytes.Equal(got, want) {
					t.Errorf("row of %s:\ngot  %s\nwant %s", row.table, must(cbor.Diagnose(got)), must(cbor.Diagnose(want)))
				}
			}
		})
	}
}
