package crud

import (
	"context"
	"slices"
	"strings"
	"time"

	"berth/api"
	"berth/api/native"
	"berth/model"
)

// Activity is a workspace event as it appears in responses.
type Activity struct {
	ID         string          `json:"id"`
	Workspace  string          `json:"workspace_id"`
	EntityType string          `json:"entity_type" doc:"object type, e.g. project"`
	EntityID   string          `json:"entity_id"`
	Issue      *string         `json:"issue_id" doc:"always null; berth has no issue tracker"`
	ActorType  *string         `json:"actor_type" doc:"actor type: member for workspace members, otherwise null"`
	ActorID    string          `json:"actor_id"`
	Action     string          `json:"action" doc:"action taken, e.g. created"`
	Details    ActivityDetails `json:"details"`
	CreatedAt  time.Time       `json:"created_at"`
}

// ActivityDetails holds a human-readable description of an event.
type ActivityDetails struct {
	Message string `json:"message"`
}

type listActivityInput struct {
	WorkspaceTarget
	Paging
}

func listActivity(
	_ context.Context, v *api.View, w *model.Workspace, in *listActivityInput,
) (*api.Response[[]Activity], error) {
	convert := func(e *model.Event) Activity {
		entity, action, _ := strings.Cut(e.Type, ".") // such as "project.created"
		a := Activity{
			ID:         e.ID,
			Workspace:  w.ID,
			EntityType: entity,
			EntityID:   e.Object,
			ActorID:    e.Principal,
			Action:     action,
			Details:    ActivityDetails{e.Message},
			CreatedAt:  e.At,
		}

		if v.Member(w.ID, e.Principal) != nil {
			a.ActorType = new("member")
		}
		return a
	}

	events := slices.Values(native.WorkspaceEvents(v, w.ID))
	return &api.Response[[]Activity]{Body: page(events, in.Paging, convert)}, nil
}
