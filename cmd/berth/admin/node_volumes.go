package admin

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"berth/api/client"
	"berth/cmd/berth/output"
	"berth/internal/message"
	"berth/internal/words"
	"berth/model"
)

// maxNamedVolumes is the most volumes that a message lists by name.
const maxNamedVolumes = 10

// drainOutcome describes the state of a node's drain and lists the volumes that are still on the node.
func drainOutcome(n *model.Node) message.Text {
	text := nodeMessage(n, "is draining")
	if len(n.Runs) == 0 {
		text = nodeMessage(n, "drained")
	}
	if len(n.Volumes) == 0 {
		return text
	}

	names := output.Map(n.Volumes, func(v model.NodeVolume) string {
		return fmt.Sprintf("%s (%s, %s)", v.Name, v.Owner, words.Size(v.DataMiB))
	})
	if omitted := len(names) - maxNamedVolumes; omitted > 0 {
		names = append(names[:maxNamedVolumes], fmt.Sprintf("and %d more", omitted))
	}
	volumes := strings.Join(names, ", ")

	if n.DrainsVolumes {
		return text.Advise("Moving volumes: %s. To check progress: `berth admin node get %s`", volumes, n.Name)
	}
	return text.Advise("Remaining volumes: %s. To move them: `berth admin node drain %s --volumes`", volumes, n.Name)
}

func nodeVolumeCells(v model.NodeVolume) []string {
	return []string{v.Name, v.Owner, words.Size(v.DataMiB), v.ID, v.Message}
}

// waitForVolumes waits until everything that can move off a drained node has moved. The error lists whatever is stuck
// on the node.
func waitForVolumes(ctx context.Context, cl *client.Client, node *model.Node, p *output.Progress) (*model.Node, error) {
	n, err := cl.WaitVolumesMoved(ctx, node.ID, func(n *model.Node) {
		line := n.Name + ": " + words.Count(len(n.Volumes), "volume") + " left"

		// The progress line is only wide enough for one volume's status, so show the first that's moving.
		for _, v := range n.Volumes {
			if !v.IsStuck && v.Message != "" {
				line += " (" + v.Name + ": " + v.Message + ")"
				break
			}
		}

		if n.BackupsLeft > 0 {
			line += ", " + words.Count(n.BackupsLeft, "backup") + " pending"
		}
		p.Show(line)
	})
	if ctx.Err() != nil {
		const format = "node %s is still moving volumes or backups in the background"
		return nil, model.Errorf(model.CodeUnavailable, format, node.Name).
			Advise("To check progress: `berth admin node get %s`", node.Name)
	}
	if err != nil {
		return nil, err
	}

	// Any volume that's still here can't be moved. n.Stuck describes the data that the drain couldn't back up.
	var errs []error
	for _, v := range n.Volumes {
		errs = append(errs, model.Errorf(model.CodeConflict,
			"can't move volume %s (owner %s) off node %s: %s", v.Name, v.Owner, n.Name, v.Message))
	}
	for _, data := range n.Stuck {
		errs = append(errs, model.Errorf(model.CodeConflict, "node %s has the only copy of %s", n.Name, data))
	}
	return n, errors.Join(errs...)
}
