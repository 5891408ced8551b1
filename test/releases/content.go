package releases

import (
	"bytes"
	"context"
	"fmt"

	"berth/api/client"
	"berth/test/support/hosts"
	"berth/test/support/ociarchive"
)

// What the data of every release has, in each of the Workspaces: the stopped instance Instance of User, with the
// secret SecretName and with a file on its volume.
const (
	User        = "anna"
	Instance    = "notebook"
	SecretName  = "KEPT"
	SecretValue = "a secret of a former release"
	VolumeFile  = "/data/notes"
	VolumeText  = "written by a former release"
)

// Workspaces are the workspaces in the data of every release. The content of the first is in the snapshot of Raft,
// the content of the second in the log after this snapshot.
var Workspaces = []string{"vision", "speech"}

// Small are the flags for a small instance.
const Small = " --cpus 0.1 --memory 64MiB --storage 16MiB"

// HostOptions make a host's size independent of this machine.
var HostOptions = []string{"--node-cpu-milli", "8000", "--node-memory-mib", "8192", "--node-storage-mib", "1024"}

// StartHost starts the berthd of a single host, and waits until the node takes runs.
func StartHost(ctx context.Context, h *hosts.Host) error {
	if err := h.Start(); err != nil {
		return err
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	return hosts.Eventually(ctx, func(ctx context.Context) error {
		if !h.IsRunning() {
			cancel()
			return fmt.Errorf("berthd has ended:\n%s", h.Log())
		}
		n, err := h.Client().Nodes.Get(ctx, h.Name)
		if err == nil && !n.Ready {
			err = fmt.Errorf("the node isn't ready: %s", n.Message)
		}
		return err
	})
}

// ImportImage imports the image demo:latest.
func ImportImage(ctx context.Context, h *hosts.Host) error {
	var archive bytes.Buffer
	if err := ociarchive.Write(&archive, ociarchive.Options{Name: "demo:latest"}); err != nil {
		return err
	}
	return hosts.Eventually(ctx, func(ctx context.Context) error { // after a restart, the node is ready before its containerd
		_, err := h.Client().ImportImage(ctx, bytes.NewReader(archive.Bytes()), client.ImportOptions{}, nil)
		return err
	})
}

// Template is the template "box", whose instances have a volume at /data.
const Template = `{"name": "box", "image": "demo:latest", "kind": "interactive", "volume_path": "/data"}`
