// Package health detects server, node, startup and budget problems for berth status. It sorts and groups the warnings
// to keep the list short on large clusters.
package health

import (
	"context"
	"sync"
	"time"

	"berth/api"
	"berth/internal/message"
	"berth/internal/words"
	"berth/model"
)

// askTimeout limits the wait for the leader and the nodes. It can be short, because they respond from memory.
const askTimeout = 2 * time.Second

// findings accumulates warnings.
type findings []model.StatusWarning

// add appends a warning with the given text. about supplies the other fields, such as the severity and the subject.
func (f *findings) add(about model.StatusWarning, text message.Text) {
	about.Text = text
	*f = append(*f, about)
}

// aboutCluster returns a warning about the whole cluster, without its text. command is the shell command that fixes
// the problem or shows details, if there is one.
func aboutCluster(severity model.Severity, code, command string) model.StatusWarning {
	return model.StatusWarning{Severity: severity, Code: code, Kind: "cluster", More: command}
}

// aboutNode returns a warning about n, without its text.
func aboutNode(n *model.Node, severity model.Severity, code, reason string) model.StatusWarning {
	return model.StatusWarning{Severity: severity, Code: code, Reason: reason, Kind: "node", ID: n.ID, Name: n.Name}
}

// Check returns the warnings that v.Caller is allowed to see. Most are only for cluster admins, because they reveal
// host vulnerabilities and mention runs from all workspaces. server is the cluster's status as this server sees it.
func Check(ctx context.Context, v *api.View, server api.ClusterStatus) []model.StatusWarning {
	var warnings findings
	hasLeader := server.Leader != ""
	if !hasLeader {
		warnings.add(aboutCluster(model.SeverityError, codeNoLeader, ""),
			message.New("the cluster has been read-only for %s: %s", words.Duration(server.Age), server.LeaderProblem))
	}

	if v.Cluster().KillSwitch {
		about := aboutCluster(model.SeverityWarning, "kill_switch", "berth admin cluster kill-switch off")
		warnings.add(about, message.New("the cluster kill switch is on, so no runs can start").
			Advise("To turn it off: `%s`", about.More))
	}

	warnings.checkServices(v)

	if !v.IsClusterAdmin() {
		return warnings
	}

	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()

	// Query the leader and the nodes in parallel.
	var serverWarnings findings
	var requests sync.WaitGroup
	if hasLeader {
		requests.Go(func() { serverWarnings.checkServers(ctx, v) })
	}
	warnings.askNodes(ctx, v, hasLeader)
	requests.Wait()

	// The remaining checks only read this server's copy of the cluster state.
	warnings.checkRuns(v)
	for n := range v.Nodes() {
		warnings.checkStorage(v, n)
		warnings.checkReleases(v, n)
	}
	warnings.checkBudgets(v)
	warnings.checkRecovery(v)

	return append(serverWarnings, warnings...)
}
