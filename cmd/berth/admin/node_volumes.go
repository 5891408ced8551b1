package admin

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"

	"berth/api/client"
	"berth/cmd/berth/output"
	"berth/internal/words"
	"berth/model"
)

// maxNamedVolumes is how many volumes of a node a message names.
const maxNamedVolumes = 10

// leftVolumesText returns the end of a sentence about a drained node; empty: the node has no volumes.
func leftVolumesText(n *model.Node) string {
	names := output.Map(n.Volumes, func(v model.NodeVolume) string {
		return fmt.Sprintf("%s of %s (%s)", v.Name, v.Owner, words.Size(v.DataMiB))
	})
	if more := len(names) - maxNamedVolumes; more > 0 {
		names = append(names[:maxNamedVolumes], fmt.Sprintf("and %d more", more))
	}
	switch {
	case len(names) == 0:
		return ""
	case n.DrainsVolumes:
		return "; volumes to move: " + strings.Join(names, ", ") + "; to see the progress: berth admin node get " + n.Name
	}
	return "; volumes that stay there: " + strings.Join(names, ", ") + "; to move them: berth admin node drain " + n.Name + " --volumes"
}

func nodeVolumeCells(v model.NodeVolume) []string {
	return []string{v.Name, v.Owner, words.Size(v.DataMiB), v.ID, v.Message}
}

// waitForVolumes waits until a drained node has no volumes, and returns an error for each thing that can't leave it.
func waitForVolumes(ctx context.Context, cl *client.Client, node *model.Node, p *output.Progress) (*model.Node, error) {
	n, err := cl.WaitVolumesMoved(ctx, node.ID, func(n *model.Node) {
		example := ""
		for _, v := range n.Volumes {
			if !v.IsStuck && v.Message != "" {
				example = cmp.Or(example, "; "+v.Name+": "+v.Message)
			}
		}
		if n.BackupsLeft > 0 {
			example += fmt.Sprintf("; backups to make: %d", n.BackupsLeft)
		}
		p.Show(n.Name + ": " + words.Count(len(n.Volumes), "volume") + " left" + example)
	})
	if ctx.Err() != nil {
		return nil, model.Errorf(model.CodeUnavailable, "node %s still has volumes or backups, which move in the background (berth admin node get %[1]s)", node.Name)
	} else if err != nil {
		return nil, err
	}
	return n, errors.Join(append(output.Map(n.Volumes, func(v model.NodeVolume) error {
		return model.Errorf(model.CodeConflict, "the volume of instance %s of %s stays on node %s: %s", v.Name, v.Owner, n.Name, v.Message)
	}), output.Map(n.Stuck, func(what string) error {
		return model.Errorf(model.CodeConflict, "node %s has the only copy of %s", n.Name, what)
	})...)...)
}
