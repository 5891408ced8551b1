package admin

import (
	"cmp"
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

	names := output.Map(n.Volumes, func(v model.NodeVolume) string {
		return fmt.Sprintf("%s (%s, %s)", v.Name, v.Owner, words.Size(v.DataMiB))
	})
	if more := len(names) - maxNamedVolumes; more > 0 {
		names = append(names[:maxNamedVolumes], fmt.Sprintf("and %d more", more))
	}

	switch {
	case len(names) == 0:
		return text
	case n.DrainsVolumes:
		return text.Advise("Moving volumes: %s. To check progress: `berth admin node get %s`", strings.Join(names, ", "), n.Name)
	}
	return text.Advise("Remaining volumes: %s. To move them: `berth admin node drain %s --volumes`", strings.Join(names, ", "), n.Name)
}

func nodeVolumeCells(v model.NodeVolume) []string {
	return []string{v.Name, v.Owner, words.Size(v.DataMiB), v.ID, v.Message}
}

// waitForVolumes waits until everything that can move off a drained node has moved. The error lists whatever is stuck
// on the node.
func waitForVolumes(ctx context.Context, cl *client.Client, node *model.Node, p *output.Progress) (*model.Node, error) {
	n, err := cl.WaitVolumesMoved(ctx, node.ID, func(n *model.Node) {
		example := ""
		for _, v := range n.Volumes {
			if !v.IsStuck && v.Message != "" {
				example = cmp.Or(example, " ("+v.Name+": "+v.Message+")")
			}
		}

		if n.BackupsLeft > 0 {
			example += ", " + words.Count(n.BackupsLeft, "backup") + " pending"
		}
		p.Show(n.Name + ": " + words.Count(len(n.Volumes), "volume") + " left" + example)
	})
	if ctx.Err() != nil {
		return nil, model.Errorf(model.CodeUnavailable, "node %s is still moving volumes or backups in the background", node.Name).
			Advise("To check progress: `berth admin node get %s`", node.Name)
	} else if err != nil {
		return nil, err
	}

	return n, errors.Join(append(output.Map(n.Volumes, func(v model.NodeVolume) error {
		return model.Errorf(model.CodeConflict, "can't move volume %s (owner %s) off node %s: %s", v.Name, v.Owner, n.Name, v.Message)
	}), output.Map(n.Stuck, func(what string) error {
		return model.Errorf(model.CodeConflict, "node %s has the only copy of %s", n.Name, what)
	})...)...)
}
