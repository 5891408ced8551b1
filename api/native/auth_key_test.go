package native_test

import (
	"testing"

	"berth/api"
	"berth/api/access"
	"berth/api/apitest"
	"berth/api/native"
	"berth/model"
	"berth/state"
)

func TestWhoSeesAKey(t *testing.T) {
	c := apitest.NewCluster(t)
	lab, other := c.As(model.RoleClusterAdmin, "boss", &state.CreateWorkspace{Slug: "lab"}).Object, c.View().DefaultWorkspace().ID
	for i, test := range []struct {
		user, scope string
		key         model.Key
		want        bool
	}{
		{"ann", "", model.Key{User: "ann"}, true},
		{"ann", "", model.Key{User: "bob", Workspace: lab}, false},
		{"ann", lab, model.Key{User: "ann", Workspace: lab}, true},
		{"ann", lab, model.Key{User: "ann", Workspace: other}, false},
		{"ann", lab, model.Key{User: "ann"}, false},
		{"boss", "", model.Key{User: "bob", Workspace: lab}, true},
		{"boss", "", model.Key{User: "bob"}, false},
	} {
		v := &api.View{View: c.View(), Caller: access.Principal{User: test.user, Role: model.RoleMember, Workspace: test.scope}}
		if got := native.CanSeeKey(v, &test.key); got != test.want {
			t.Errorf("case %d: %t", i, got)
		}
	}
}
