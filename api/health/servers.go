package health

import (
	"context"
	"slices"
	"time"

	"berth/api"
	"berth/internal/message"
	"berth/internal/words"
	"berth/model"
)

// Beyond these limits, a server counts as lagging behind the leader or as having a wrong clock. The autopilot, which
// manages the Raft voters, uses the same limits.
const (
	maxMissingEntries = 1000
	maxClockOffset    = time.Second
)

const serversCommand = "berth admin cluster status"

// checkServers asks the leader for the servers' status, and warns about unhealthy servers and a quorum at risk.
func (f *findings) checkServers(ctx context.Context, v *api.View) {
	servers, err := v.Service.Cluster.Servers(ctx)
	if err != nil {
		f.add(aboutCluster(model.SeverityWarning, "leader_silent", serversCommand),
			message.New("can't get server status from the leader: %v", err))
		return
	}

	voters := 0
	healthy := 0
	for i := range servers {
		s := &servers[i]
		if n := v.Node(s.Node); n != nil {
			f.checkServer(n, s)
		}

		if s.Voter {
			voters++
			if s.Healthy {
				healthy++
			}
		}
	}

	quorum := voters/2 + 1
	if healthy < voters && healthy == quorum {
		f.add(aboutCluster(model.SeverityError, "no_spare_voter", serversCommand),
			message.New("only %d of %d voting servers are healthy; if one more fails, the cluster loses quorum",
				healthy, voters).
				Advise("Bring the unhealthy servers back online before restarting any others"))
	}
}

// checkServer adds at most one warning about a server: that it's unhealthy, lagging behind, or has a wrong clock.
func (f *findings) checkServer(n *model.Node, s *model.Server) {
	about := func(severity model.Severity, code string) model.StatusWarning {
		w := aboutNode(n, severity, code, "")
		w.More = serversCommand
		return w
	}

	const advice = "Check its disk, network and logs (journalctl -u berthd -e)"
	offset := time.Duration(s.ClockOffsetMS) * time.Millisecond
	switch {
	case !s.Healthy && !n.Reachable && s.IsSilent:
		// The whole node is unreachable, which the node_unreachable warning already reports.
	case !s.Healthy:
		f.add(about(model.SeverityError, "server_silent"),
			message.New("server %s is behind the leader: %s", n.Name, s.Message).Advise("%s", advice))
	case s.MissingEntries > maxMissingEntries:
		f.add(about(model.SeverityWarning, "server_behind"),
			message.New("server %s is %d log entries behind the leader, so its responses are stale",
				n.Name, s.MissingEntries).
				Advise("%s", advice))
	case offset.Abs() > maxClockOffset:
		f.add(about(model.SeverityWarning, "server_clock"),
			message.New("clock skew between server %s and the leader is %s", n.Name, words.Duration(offset)).
				Advise("Check chronyc tracking or timedatectl on both nodes"))
	}
}

// mergeSnapshotWarnings replaces the individual servers' snapshot warnings with at most one for the whole cluster.
// servers is the total number of servers.
//
// Each snapshot contains the whole cluster state, so it's enough for one server to store snapshots away from its data.
// The cluster gets a warning only if every server has reported that its snapshots are off, or are "unsafe" because
// they're stored alongside its data.
func (f *findings) mergeSnapshotWarnings(servers int) {
	if servers < 2 {
		return
	}

	// Remove the servers' snapshot warnings, counting them along the way.
	counts := map[string]int{}
	*f = slices.DeleteFunc(*f, func(w model.StatusWarning) bool {
		counts[w.Code]++
		return w.Code == model.WarningSnapshotsOff || w.Code == model.WarningSnapshotsUnsafe
	})

	off := counts[model.WarningSnapshotsOff]
	unsafe := counts[model.WarningSnapshotsUnsafe]
	switch {
	case off >= servers:
		f.add(aboutCluster(model.SeverityWarning, model.WarningSnapshotsOff, ""),
			message.New("snapshots are disabled on all servers, so you can't recover from mistakes or corrupted state").
				Advise("Set snapshots.every in berthd.toml on a server"))
	case off+unsafe >= servers:
		f.add(aboutCluster(model.SeverityInfo, model.WarningSnapshotsUnsafe, ""),
			message.New("snapshots are only stored alongside the servers' data").
				Advise("If all servers are lost, the snapshots are too. On one server, point "+
					"snapshots.dir at a network mount, and keep a copy of secret.key"))
	}
}
