package admin

import (
	"context"
	"fmt"
	"slices"
	"time"

	"berth/api/client"
	"berth/cmd/berth/cli"
	"berth/internal/words"
	"berth/model"
)

const (
	// slowRoleChange is how long changeRole waits before it says where to look for problems. It keeps waiting, because
	// a new server may be receiving a large snapshot over a slow link.
	slowRoleChange = 5 * time.Minute

	// roleInterval is how often changeRole checks on the node.
	roleInterval = 250 * time.Millisecond
)

// changeRole makes a node a server (a Raft member) or a worker, and waits until the change is complete. The cluster
// makes the change in the background, and the node's NextRole is set in the meantime.
func changeRole(ctx context.Context, a *cli.App, cl *client.Client, ref, role string) (*model.Node, error) {
	n, err := cl.SetNodeRole(ctx, ref, role)
	if err != nil || n.NextRole == "" {
		return n, err
	}

	a.PrintNote("waiting for node %s to become a %s (its containers keep running)", n.Name, role)
	slow := time.After(slowRoleChange)
	tick := time.Tick(roleInterval)
	for {
		select {
		case <-ctx.Done():
			a.PrintNote("role change continues in the background")
			a.PrintNote("To cancel it: berth admin node set %s --role %s", n.Name, n.Role)
			return nil, ctx.Err()
		case <-slow:
			a.PrintNote("still waiting after %s. Check the node's berthd log and `berth admin cluster status`",
				words.Duration(slowRoleChange))
		case <-tick:
		}

		current, err := cl.Nodes.Get(ctx, n.ID)
		if err != nil {
			// The request can fail for three reasons, and the status of the node we're connected to tells them apart.
			status, statusErr := cl.Status(ctx)
			if statusErr != nil {
				continue // berthd may be restarting in its new role
			}

			// We're connected to the node that was just demoted, so the change is complete. status.Server is the ID of
			// the node that responded.
			if status.Server == n.ID && status.Role == model.NodeWorker {
				n.Role = model.NodeWorker
				n.NextRole = ""
				n.Address = ""
				return n, nil
			}

			// The node was removed.
			if model.CodeOf(err) == model.CodeNotFound {
				return nil, err
			}

			// The leader may be changing, so try again.
			continue
		}

		if current.RoleProblem != "" { // only set by a failed promotion
			return nil, fmt.Errorf("can't promote node %s to server: %s", n.Name, current.RoleProblem)
		}
		if current.Role != role {
			if current.NextRole == "" {
				return nil, fmt.Errorf("role change was canceled: node %s is still a %s", n.Name, current.Role)
			}
			continue // the change is still in progress
		}

		// A demotion is now complete. A promotion also needs the leader to have heard from the new server.
		if role == model.NodeWorker || isHealthyServer(ctx, cl, n.ID) {
			return current, nil
		}
	}
}

// isHealthyServer reports whether the leader considers a node a healthy server.
func isHealthyServer(ctx context.Context, cl *client.Client, node string) bool {
	servers, err := cl.Servers(ctx)
	if err != nil {
		return false // the caller will ask again
	}
	return slices.ContainsFunc(servers, func(s model.Server) bool { return s.Node == node && s.Healthy })
}
