package integration

import (
	"fmt"
	"net/http"
	"testing"

	"berth/api"
	"berth/api/access"
	"berth/model"
	"berth/test/support/tier"
)

// A public page at a name such as login.gpu.lab could collect the passwords and API keys of the whole lab.
func TestReservedWebAppNames(t *testing.T) {
	tier.Invariant(t)
	r := newRig(t)
	r.restart(func(c *api.Config) { c.ProviderHost = "Keycloak.gpu.lab:8443" })
	decode[model.Template](t, r.request("POST", "templates", `{"name":"web","image":"demo","ports":[{"name":"login","number":"80","protocol":"HTTP"}]}`), 201)
	create := func(name, workspace string) *model.Instance {
		body := fmt.Sprintf(`{"name":%q,"workspace":%q,"template":{"name":"web"},"web_access":"public","start":false}`, name, workspace)
		id := decode[model.Instance](t, r.request("POST", "instances", body), 201).ID
		return r.View().Instance(id)
	}
	// A page of a stopped instance answers with a conflict. A name without a page asks for a login.
	leadsToWebApp := func(label string) bool {
		return (&browser{rig: r, url: "http://" + label + ".localhost:7180"}).send("GET", "/", "").Status == http.StatusConflict
	}
	for name, want := range map[string]bool{
		"login": false, "gpu-login2": false, "sign-in": false, "sso": false, "berth-ui": false, "www": false, "www2": false, "api": false, "wpad": false,
		"gpulogin": false, "loginpage": false, "resetpassword": false, "designing": true,
		"keycloak": false, "host1": false, "nb": true, "my-api": true, "author": true, "lasso": true, "host12": true,
	} {
		if inst := create(name, ""); leadsToWebApp(name) != want || !leadsToWebApp(inst.ID) {
			t.Errorf("%s: the name leads to the page: %t, the id: %t", name, leadsToWebApp(name), leadsToWebApp(inst.ID))
		}
	}
	for _, c := range []struct{ name, slug string }{{"xn", "lgin-55d"}, {"lab", "login"}, {"login", "lab"}} {
		inst := create(c.name, r.workspaceOf("eve", c.slug))
		if label := c.name + "--" + c.slug; leadsToWebApp(label) || leadsToWebApp("login--"+inst.ID+"--x") {
			t.Errorf("%s leads to the page", label)
		}
		if label := new(access.Gate).WebAppLabel(r.View(), inst, &inst.Spec.Ports[0]); label != inst.ID {
			t.Errorf("berth shows the address %s", label)
		}
	}
}
