package health

import (
	"context"
	"regexp"
	"slices"
	"strings"
	"sync"

	"berth/api"
	"berth/internal/message"
	"berth/internal/words"
	"berth/model"
	"berth/state"
)

// maxNodeWarnings limits how many warnings are accepted from one node, which an attacker may control.
const maxNodeWarnings = 32

// codePattern matches the codes and reasons that are accepted from a node.
var codePattern = regexp.MustCompile(`^[a-z0-9_-]{0,48}$`)

// askNodes asks all nodes in parallel for their own warnings and adds them, along with a warning for each node that
// unexpectedly doesn't respond. It works without a leader, because every server is connected to every node.
func (f *findings) askNodes(ctx context.Context, v *api.View, hasLeader bool) {
	nodes := slices.Collect(v.Nodes())
	responses := make([][]model.StatusWarning, len(nodes))
	errs := make([]error, len(nodes))
	var requests sync.WaitGroup
	for i, n := range nodes {
		// Skip the nodes that are known to be down. Reachable is up to date only while there's a leader.
		if !n.Reachable && hasLeader {
			errs[i] = model.Errorf(model.CodeUnavailable, "unreachable")
			continue
		}

		requests.Go(func() {
			agent, err := v.Service.Cluster.Node(n.ID)
			if err != nil {
				errs[i] = err
				return
			}
			responses[i], errs[i] = agent.Warnings(ctx)
		})
	}
	requests.Wait()

	servers := 0
	for i, n := range nodes {
		isServer := n.Role == model.NodeServer
		if isServer {
			servers++
		}

		if errs[i] == nil {
			f.addNodeWarnings(n, responses[i])
			continue
		}

		// Without a leader, the no_leader warning already names the servers that don't respond.
		alreadyReported := isServer && !hasLeader
		if n.Reachable && !alreadyReported {
			f.add(aboutNode(n, model.SeverityWarning, codeNodeSilent, ""),
				message.New("node %s isn't responding to this server, so its health is unknown", n.Name).
					Advise("Check berthd on that node (systemctl status berthd) and its connection to this server"))
		}
	}

	f.mergeSnapshotWarnings(servers)
}

// addNodeWarnings sanitizes and adds the warnings that a node reported. Each message is prefixed with the node's
// name, so that a node can't speak for the cluster or for another node.
func (f *findings) addNodeWarnings(n *model.Node, warnings []model.StatusWarning) {
	if len(warnings) > maxNodeWarnings {
		warnings = warnings[:maxNodeWarnings]
	}

	for _, w := range warnings {
		// Only servers take snapshots of the cluster state, so ignore snapshot warnings from other nodes.
		aboutSnapshots := w.Code == model.WarningSnapshotsOff || w.Code == model.WarningSnapshotsUnsafe
		if aboutSnapshots && n.Role != model.NodeServer {
			continue
		}

		validCodes := w.Code != "" && codePattern.MatchString(w.Code) && codePattern.MatchString(w.Reason)
		if !validCodes {
			w.Code = "other"
			w.Reason = ""
		}

		if !slices.Contains(severities, w.Severity) {
			w.Severity = model.SeverityWarning
		}

		w.Command = "" // a compromised node must not choose a command that the web UI offers to admins
		f.add(aboutNode(n, w.Severity, w.Code, w.Reason), w.Map(limitToLine).Prefix("node %s: ", n.Name))
	}
}

// limitToLine reduces text to a single line of valid UTF-8, at most model.MaxReportText bytes long.
func limitToLine(text string) string {
	if len(text) > model.MaxReportText {
		text = text[:model.MaxReportText]
	}
	text = strings.ToValidUTF8(text, "")
	return strings.Join(strings.Fields(text), " ")
}

// checkStorage warns if a node has lost volumes, or if nearly all its storage is allocated.
func (f *findings) checkStorage(v *api.View, n *model.Node) {
	if lost := state.StorageOn(v, n.ID).Lost.Count; lost > 0 {
		f.add(aboutNode(n, model.SeverityError, "volumes_lost", ""),
			message.New("node %s lost %s; affected instances can't start", n.Name, words.Count(lost, "volume")).
				Advise("Check that the node's data directory is mounted. To list volumes: `berth volume ls`"))
	}

	used := state.UsedCapacity(v.View, n).StorageMiB
	total := n.Facts.StorageMiB
	if used*100 > total*nearlyAllPercent {
		f.add(aboutNode(n, model.SeverityWarning, "storage_assigned", ""),
			message.New("node %s has allocated %s of its %s of storage, so new volumes may not fit",
				n.Name, words.Size(used), words.Size(total)).
				Advise("Delete detached volumes to free space. To list volumes: `berth volume ls`"))
	}
}
