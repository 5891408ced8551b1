package crud

import (
	"context"
	"strings"
	"time"

	"berth/api"
)

// User is a user as it appears in responses. berth knows nothing about users but their names.
type User struct {
	ID        string    `json:"id" doc:"user ID, as shown in member lists"`
	Name      string    `json:"name"`
	Email     string    `json:"email" doc:"the username if it's an email address, otherwise empty"`
	AvatarURL *string   `json:"avatar_url" doc:"always null"`
	CreatedAt time.Time `json:"created_at" doc:"when the user first joined a workspace; the cluster's creation time if they aren't in one"`
}

func getUser(_ context.Context, v *api.View, _ *struct{}) (*api.Response[User], error) {
	name := v.Caller.User
	u := User{ID: name, Name: name}
	if strings.Contains(name, "@") {
		u.Email = name
	}

	for m := range v.Memberships(name) {
		if u.CreatedAt.IsZero() || m.CreatedAt.Before(u.CreatedAt) {
			u.CreatedAt = m.CreatedAt
		}
	}

	if u.CreatedAt.IsZero() {
		u.CreatedAt = v.DefaultWorkspace().CreatedAt // stands in for the cluster's creation time
	}
	return &api.Response[User]{Body: u}, nil
}
