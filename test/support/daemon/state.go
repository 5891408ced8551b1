package daemon

import (
	"bytes"

	"berth/model/snapshotfile"
	"berth/state"
)

// State downloads a snapshot from the daemon and returns the cluster state in it. Use it to check fields that the API
// doesn't expose.
func (d *Daemon) State() state.View {
	d.T.Helper()
	var file bytes.Buffer
	if err := d.Client.SaveSnapshot(d.T.Context(), &file); err != nil {
		d.T.Fatal(err)
	}

	content, err := snapshotfile.Open(&file)
	if err != nil {
		d.T.Fatal(err)
	}

	store := state.New()
	if err := store.Restore(content); err != nil {
		d.T.Fatal(err)
	}
	return store.View()
}
