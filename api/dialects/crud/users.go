package crud

import (
	"context"
	"strings"
	"time"

	"berth/api"
)

// User is a user in responses. berth knows only the names of users.
type User struct {
	ID        string    `json:"id" doc:"as in members"`
	Name      string    `json:"name"`
	Email     string    `json:"email" doc:"the name, if it is an address; otherwise empty"`
	AvatarURL *string   `json:"avatar_url" doc:"null"`
	CreatedAt time.Time `json:"created_at" doc:"time of the first membership, or else of the cluster"`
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
		u.CreatedAt = v.DefaultWorkspace().CreatedAt
	}
	return &api.Response[User]{Body: u}, nil
}
