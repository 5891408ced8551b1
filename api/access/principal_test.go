package access

import (
	"context"
	"testing"

	"berth/api/apitest"
	"berth/model"
)

func TestWhoMayReadMetrics(t *testing.T) {
	remote := WithRemoteClient(t.Context())
	for name, c := range map[string]struct {
		ctx  context.Context
		want model.Code
	}{
		"this node":       {t.Context(), ""},
		"no key":          {remote, model.CodeUnauthorized},
		"a member":        {WithPrincipal(remote, Principal{Role: model.RoleMember}), model.CodeDenied},
		"a cluster admin": {WithPrincipal(remote, Principal{Role: model.RoleClusterAdmin}), ""},
		"a metrics key":   {WithPrincipal(remote, Principal{MetricsOnly: true}), ""},
	} {
		if err := CheckMetrics(c.ctx); model.CodeOf(err) != c.want {
			t.Errorf("%s: %v", name, err)
		}
	}
	if _, err := PrincipalOf(WithPrincipal(t.Context(), Principal{User: "ann"})); model.CodeOf(err) != model.CodeUnauthorized {
		t.Errorf("a caller without a role: %v", err)
	}
	inst := &model.Instance{Owner: "root"}
	for caller, want := range map[Principal]bool{{}: true, {ReadOnly: true}: false, {MetricsOnly: true}: false} {
		caller.Role = model.RoleClusterAdmin
		if got := canUseWebApp(apitest.NewCluster(t).View(), caller, inst); got != want {
			t.Errorf("%+v may use a page: %t", caller, got)
		}
	}
}
