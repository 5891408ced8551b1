package leader

import (
	"github.com/google/uuid"

	"berth/model"
	"berth/scheduler"
	"berth/state"
)

// Prepare fills in parts of a command just before it enters the Raft log. Every server must apply the command the same
// way, so the replicated state can't work out these values itself:
//
//   - random IDs
//   - the switches that choose the current version of a changed rule
//   - the reason, if any, why no node could ever run an instance
//   - the timestamp at which a placed run's first lease starts (a lease is the time that a run may continue without
//     contacting the cluster)
func (l *Leader) Prepare(view state.View, by state.Caller, cmd state.Command) {
	switch c := cmd.(type) {
	case *state.CreateWorkspace:
		ensureID(&c.ID)
	case *state.CreateProject:
		ensureID(&c.ID)
	case *state.DeleteWorkspace:
		c.KeepsNames = true
	case *state.DeleteProject:
		c.KeepsName = true
	case *state.CreateReservation:
		ensureID(&c.ID)
	case *state.AddAuthorizedKey:
		ensureID(&c.ID)
	case *state.AddTarget:
		ensureID(&c.ID)
	case *state.CreateInstance:
		ensureID(&c.ID)
		ensureID(&c.Run)
		for i := range c.Ranks {
			ensureID(&c.Ranks[i])
		}
		l.checkPossible(view, by.Principal, c)
	case *state.UpdateInstance:
		// If the update changes the instance's resources, check that the cluster could still run it.
		if run := c.NextRequest(view); run != nil {
			request := scheduler.RequestForRun(view, run)
			ranks := max(1, view.Instance(c.ID).Size)
			c.Impossible = l.planner.CheckPossible(view, request, ranks)
		}
	case *state.TransferInstance:
		ensureID(&c.NewID)
	case *state.StartExternal:
		ensureID(&c.Run)
	case *state.StartStep:
		ensureID(&c.ID)
	case *state.StartInstance:
		ensureID(&c.Run)
	case *state.RestartInstance:
		ensureID(&c.Run)
	case *state.AdoptOrphan:
		c.Stamp = l.recentStamp(view, c.Node)
	case *state.PlaceRuns:
		for i := range c.Placements {
			suggestion := &c.Placements[i].Suggestion
			suggestion.Stamp = l.recentStamp(view, suggestion.Node)
			suggestion.RecordsPriced = suggestion.Kind == state.SuggestPlace
		}
	}
}

// checkPossible sets c.Impossible if the cluster's nodes could never run the instance. For a gang (runs, called ranks,
// that must be placed together), all ranks have to fit at once.
func (l *Leader) checkPossible(view state.View, owner string, c *state.CreateInstance) {
	if !c.Start {
		return
	}
	if err := c.Resources.Validate(); err != nil {
		return // the state will reject the command
	}

	request := scheduler.RequestForNewInstance(view, owner, c)
	ranks := max(1, len(c.Ranks))
	c.Impossible = l.planner.CheckPossible(view, request, ranks)
}

// recentStamp returns the timestamp of a node's latest heartbeat, on the node's CLOCK_BOOTTIME. It returns nil if
// there's no recent heartbeat, in which case a run that needs a lease waits for the next one.
func (l *Leader) recentStamp(view state.View, nodeID string) *model.BootTimestamp {
	if node := view.Node(nodeID); node != nil {
		return l.heartbeats.recentStamp(node)
	}
	return nil
}

func ensureID(id *string) {
	if *id == "" {
		*id = uuid.Must(uuid.NewV7()).String()
	}
}
