package state

import "testing"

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
