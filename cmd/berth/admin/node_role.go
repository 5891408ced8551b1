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
	// roleTimeout is how long changeRole waits for a node to take on its new role.
	roleTimeout = 5 * time.Minute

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
	deadline := time.Now().Add(roleTimeout)
	tick := time.Tick(roleInterval)
	for time.Now().Before(deadline) {
		select {
		case <-ctx.Done():
			a.PrintNote("role change continues in the background")
			a.PrintNote("To cancel it: berth admin node set %s --role %s", n.Name, n.Role)
			return nil, ctx.Err()
		case <-tick:
		}

		present, err := cl.Nodes.Get(ctx, n.ID)
		switch {
		case err != nil: // the leader changes, the node was removed, or the server of this client is the node itself
			s, statusErr := cl.Status(ctx)
			hasOwnServerBecomeWorker := statusErr == nil && s.Server == n.ID && s.Role == model.NodeWorker
			if hasOwnServerBecomeWorker {
				n.Role = model.NodeWorker
				n.NextRole = ""
				n.Address = ""
				return n, nil
			}
			if statusErr == nil && model.CodeOf(err) == model.CodeNotFound {
				return nil, err
			}
		case present.RoleProblem != "":
			return nil, fmt.Errorf("can't promote node %s to server: %s", n.Name, present.RoleProblem)
		case present.Role != role && present.NextRole == "":
			return nil, fmt.Errorf("role change was canceled: node %s is still a %s", n.Name, present.Role)
		case present.Role == role && (role == model.NodeWorker || isAnsweringServer(ctx, cl, n.ID)):
			return present, nil
		}
	}

	return nil, model.Errorf(model.CodeUnavailable,
		"timed out after %s waiting for node %s to become a %s", words.Duration(roleTimeout), n.Name, role).
		Advise("The change is still in progress. Check the node's berthd log and `berth admin cluster status`")
}

// isAnsweringServer reports whether the leader considers a node a healthy server.
func isAnsweringServer(ctx context.Context, cl *client.Client, node string) bool {
	servers, _ := cl.Servers(ctx) // after an error, the caller asks again
	return slices.ContainsFunc(servers, func(s model.Server) bool { return s.Node == node && s.Healthy })
}
