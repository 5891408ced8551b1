package state

import (
	"testing"
	"time"
)

func TestWorkspaceWithKeptVolumesStays(t *testing.T) {
	const refusal = "would lose the data in 1 volume (owned by ann)"
	for _, c := range []struct{ options, before, flag, want string }{
		{"", "", "", refusal},
		{"", "delete nb", "idle", refusal},
		{"", "remove n1 lose-volumes", "", refusal}, // only the backup is left
		{"", "", "lose-volumes", "] ok"},
		{"", "delete nb\nRemoveVolume ID=v", "", "] ok"},
		{"policy=delete", "", "", "] ok"},
	} {
		w := newTransferWorld(t, c.options)
		w.stop()
		w.backUp("")
		w.play("workspace w1 name=other\nUpdateWorkspace ID=w1 IsDefault=true\n" + c.before)
		w.want("delete-workspace w0 "+c.flag, c.want)
	}
}

func TestVolumesOfDeletedWorkspaceExpire(t *testing.T) {
	for _, c := range []struct {
		policy, before, after string
		days                  time.Duration
	}{
		{"retain", "", "", 45},
		{"retain", "delete nb", "", 45},
		{"retain:400", "", "", 45},
		{"retain:3", "", "", 3},
		{"retain:60", "", "RemoveUser User=ann", 45}, // which keeps the volumes of other workspaces forever
	} {
		w := newTransferWorld(t, "policy="+c.policy)
		w.stop()
		w.play("workspace w1 name=other\nUpdateWorkspace ID=w1 IsDefault=true\n" + c.before)
		w.play("delete-workspace w0 lose-volumes\n" + c.after)
		v := w.store.View()
		if kept := v.Volume("v").PurgeAt.Sub(v.Workspace("w0").DeletedAt); kept != c.days*24*time.Hour {
			t.Errorf("%+v: the volume is kept for %s", c, kept)
		}
	}
}
