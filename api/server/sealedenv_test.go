package server

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"strings"
	"testing"

	"berth/api/access"
	"berth/api/apitest"
	"berth/model"
	"berth/model/process"
	"berth/model/sealedenv"
	"berth/model/setupcache"
	"berth/state"
	"berth/state/statetest"
	"berth/test/support/tier"
)

// storedValue returns the plaintext of an instance's variable, and whether it's sealed.
func (r *rig) storedValue(id, name string) (value string, sealed bool) {
	r.T.Helper()
	env, err := sealedenv.Open(r.Cluster, r.View().Instance(id).Spec.Env)
	if err != nil {
		r.T.Fatal(err)
	}
	for _, v := range env {
		if v.Name == name {
			return v.Value, v.Secret
		}
	}
	return "", false
}

// wantSealed checks that an instance's variable is stored sealed, and has the given value.
func (r *rig) wantSealed(id, name, want string) {
	r.T.Helper()
	if got, sealed := r.storedValue(id, name); got != want || !sealed {
		r.T.Errorf("%s is %q (sealed: %t), want %q sealed", name, got, sealed, want)
	}
}

// wantNoCanary checks that GET requests succeed, and that their responses don't have the text "canary".
func (r *rig) wantNoCanary(by access.Principal, paths ...string) {
	r.T.Helper()
	for _, path := range paths {
		if a := r.requestAs(by, "GET", path, ""); a.Status != 200 || strings.Contains(string(a.Body), "canary") {
			r.T.Errorf("GET %s: %d %s", path, a.Status, a.Body)
		}
	}
}

func encodeJSON(t *testing.T, value any) string {
	t.Helper()
	text, err := json.Marshal(value)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

const secretVariables = `"env":[{"name":"HF_TOKEN","value":"canary1"},{"name":"OWN","value":"canary2","secret":true},` +
	`{"name":"LR","value":"0.1"}]`

// createWithEnv is the body of a request for an instance with the given "env" field.
func createWithEnv(name, env string) string {
	return fmt.Sprintf(`{"name":%q,"template":{"name":"demo"},"resources":{"gpu_count":0},%s}`, name, env)
}

func TestMaskNeverReplacesAValue(t *testing.T) {
	tier.Invariant(t)
	r := newRig(t)
	anna, _ := r.twoMembers()
	inst := decode[model.Instance](t, r.requestAs(anna, "POST", "instances", createWithEnv("nb", secretVariables)), 201)
	r.wantNoCanary(anna, "instances/nb", "instances/nb/overrides", "instances/nb/runs", "runs", "events")

	run := decode[model.Run](t, r.requestAs(anna, "GET", "runs/"+inst.Run, ""), 200)
	shown := `"env":` + encodeJSON(t, run.Spec.Env)
	r.mustRequestAs(anna, "PATCH", "instances/nb", "{"+strings.Replace(shown, "0.1", "0.2", 1)+"}")
	r.wantSealed(inst.ID, "HF_TOKEN", "canary1")
	r.wantSealed(inst.ID, "OWN", "canary2")
	if value, sealed := r.storedValue(inst.ID, "LR"); value != "0.2" || sealed {
		t.Errorf("LR is %q (sealed: %t)", value, sealed)
	}

	wantProblem(t, r.requestAs(anna, "POST", "instances", createWithEnv("copy", shown)), 422, model.CodeInvalid, "HF_TOKEN")
	wantProblem(t, r.requestAs(anna, "PATCH", "instances/nb", `{"env":[{"name":"NEW","value":"[redacted]"}]}`),
		422, model.CodeInvalid, "NEW")
}

func TestSealedTextServesOnlyItsOwner(t *testing.T) {
	tier.Invariant(t)
	r := newRig(t)
	anna, eve := r.twoMembers()
	r.mustRequestAs(anna, "POST", "instances", createWithEnv("nb", secretVariables))
	overrides := decode[model.Overrides](t, r.requestAs(anna, "GET", "instances/nb/overrides", ""), 200)
	kept := `"env":` + encodeJSON(t, overrides.Spec.Env)

	replacement := decode[model.Instance](t, r.requestAs(anna, "POST", "instances", createWithEnv("next", kept)), 201)
	r.wantSealed(replacement.ID, "OWN", "canary2")

	for _, by := range []access.Principal{eve, adminPrincipal} {
		wantProblem(t, r.requestAs(by, "POST", "instances", createWithEnv("own", kept)), 422, model.CodeInvalid, "HF_TOKEN")
	}
	for _, changed := range []string{
		strings.Replace(kept, "HF_TOKEN", "OTHER", 1),
		`"env":[{"name":"OTHER","value":"","sealed":"k1_AAAA"}]`,
		`"env":[{"name":"OTHER","value":"","sealed":"nonsense"}]`,
	} {
		wantProblem(t, r.requestAs(anna, "POST", "instances", createWithEnv("bad", changed)), 422, model.CodeInvalid, "OTHER")
	}
}

// A template's credential is for everybody's instances, so it's the one that a new owner still gets after a transfer.
func TestTemplateCredentialsAreSealed(t *testing.T) {
	tier.Invariant(t)
	r := newRig(t)
	anna, _ := r.twoMembers()
	const template = `{"name":"lab","image":"demo","env":[{"name":"DB","value":"pg://u:canary@${host}"}],` +
		`"variables":[{"name":"host","type":"string","default":"db"}]}`
	r.mustRequestAs(adminPrincipal, "POST", "templates", template)
	r.mustRequestAs(adminPrincipal, "POST", "templates", template) // a retry isn't a conflict
	r.wantNoCanary(anna, "templates", "templates/lab")

	shown := decode[model.Template](t, r.request("GET", "templates/lab", ""), 200)
	shown.Description = "edited"
	r.mustRequestAs(adminPrincipal, "PUT", "templates/lab", encodeJSON(t, shown))
	if stored := fmt.Sprint(r.View().Template("lab").Env); strings.Contains(stored, "canary") {
		t.Errorf("the stored template has %s", stored)
	}
	shown.Name = "copy"
	wantProblem(t, r.request("POST", "templates", encodeJSON(t, shown)), 422, model.CodeInvalid, "DB")

	body := `{"name":"nb","template":{"name":"lab"},"start":false,` + secretVariables + `}`
	inst := decode[model.Instance](t, r.requestAs(anna, "POST", "instances", body), 201)
	r.wantSealed(inst.ID, "DB", "pg://u:canary@db")

	given := decode[model.Instance](t, r.request("POST", "instances/"+inst.ID+"/transfer", `{"to":"eve"}`), 200)
	r.wantSealed(given.ID, "DB", "pg://u:canary@db")
	if env := r.View().Instance(given.ID).Spec.Env; len(env) != 1 {
		t.Errorf("the new owner has %v", env)
	}
}

func TestSealedValuesAreRedactedAndScannedFor(t *testing.T) {
	tier.Invariant(t)
	r := newReaderRig(t)
	r.agent.logs = func(_ context.Context, _ string, _ model.LogSpec, w io.Writer) error {
		_, err := io.WriteString(w, "epoch 1 with x7Gq9ZkP2m and val-accuracy")
		return err
	}
	const env = `"env":[{"name":"A","value":"x7Gq9ZkP2m","secret":true},{"name":"B","value":"1","secret":true},` +
		`{"name":"C","value":"val-accuracy"}]`
	r.run("job", `"kind":"job","results_access":"members",`+env)
	log := string(r.requestAs(r.eve, "GET", "instances/anna%2Fjob/logs", "").Body)
	if want := "epoch 1 with [redacted] and val-accuracy"; log != want {
		t.Errorf("a reader's log is %q, want %q", log, want)
	}

	r.mustRequestAs(r.anna, "POST", "instances", createWithEnv("nb", env+`,"start":false,"command":["login","x7Gq9ZkP2m"]`))
	wantProblem(t, r.request("POST", "instances/anna%2Fnb/transfer", `{"to":"eve"}`), 409, model.CodeConflict, "secret A")
}

func TestPlanSeesAnotherPassword(t *testing.T) {
	r := newRig(t)
	r.mustRequestAs(adminPrincipal, "POST", "templates", `{"name":"lab","image":"demo",`+
		`"env":[{"name":"PASSWORD","value":"${word}"}],"variables":[{"name":"word","type":"string"}]}`)
	const request = `{"name":"nb","template":{"name":"lab","variables":{"word":%q}},"dry_run":%t,"replaces":%q}`
	inst := decode[model.Instance](t, r.request("POST", "instances", fmt.Sprintf(request, "canary", false, "")), 201)
	r.wantNoCanary(adminPrincipal, "instances/nb", "instances/nb/overrides", "runs")

	for word, want := range map[string]int{"canary": 0, "": 1, "other": 1} {
		planned := decode[model.Instance](t, r.request("POST", "instances", fmt.Sprintf(request, word, true, inst.ID)), 201)
		if len(planned.Plan.Changes) != want {
			t.Errorf("with the password %q, the changes are %v", word, planned.Plan.Changes)
		}
	}

	withoutPassword := fmt.Sprintf(`{"name":"nb","template":{"name":"lab"},"dry_run":true,"replaces":%q}`, inst.ID)
	planned := decode[model.Instance](t, r.request("POST", "instances", withoutPassword), 201)
	if len(planned.Plan.Changes) > 0 {
		t.Errorf("without a password, the changes are %v", planned.Plan.Changes)
	}
}

func TestSetupKeyCoversSealedValues(t *testing.T) {
	r := newRig(t)
	keyWith := func(variable process.EnvVar) string {
		request := model.CreateInstanceRequest{Name: "setup", Kind: model.KindJob, DryRun: true}
		request.Template.Name = "demo"
		request.Command = setupcache.Command("", "make", nil)
		request.Env = []process.EnvVar{variable}
		return decode[model.Instance](t, r.request("POST", "instances", encodeJSON(t, request)), 201).Plan.SetupKey
	}

	first := keyWith(process.EnvVar{Name: "INDEX", Value: "one", Secret: true})
	if keyWith(process.EnvVar{Name: "INDEX", Value: "one", Secret: true}) != first {
		t.Error("the same value gets another key")
	}
	if keyWith(process.EnvVar{Name: "INDEX", Value: "two", Secret: true}) == first {
		t.Error("another value gets the same key")
	}
	if keyWith(process.EnvVar{Name: "INDEX", Value: "one"}) == first {
		t.Error("the key is a plain checksum of the secret value")
	}
}

// Until the cluster has version 2, variables are stored as before, and only the responses change.
func TestVariablesBeforeTheUpgrade(t *testing.T) {
	r := newRig(t)
	old := r.View()
	r.Store = statetest.New()
	r.As(model.RoleSystem, "leader", &state.InitCluster{ID: old.Cluster().ID, Name: "test", Workspace: "w", Version: 1,
		Templates: []model.Template{*old.Template("demo")}})
	r.Report(model.Report{
		Facts:  &model.NodeFacts{Name: "host1", BootID: "boot", ClusterVersion: 2, CPUMilli: 8000, MemoryMiB: 16384, StorageMiB: 102400},
		Images: &[]model.NodeImage{{Reference: "docker.io/library/demo:latest", Digest: apitest.Digest, Size: 1000}},
		Ready:  &model.Readiness{Ready: true},
	})

	inst := decode[model.Instance](t, r.request("POST", "instances", createWithEnv("nb", secretVariables)), 201)
	r.mustRequestAs(adminPrincipal, "PATCH", "instances/nb", `{"env":[{"name":"OWN","value":"plain","secret":true}]}`)
	if value, sealed := r.storedValue(inst.ID, "HF_TOKEN"); value != "canary1" || sealed {
		t.Errorf("HF_TOKEN is %q (sealed: %t)", value, sealed)
	}
	r.wantNoCanary(adminPrincipal, "instances/nb/overrides", "runs/"+inst.Run)

	// After the upgrade, a request with the same values is sealed, but has no changes.
	r.As(model.RoleSystem, "leader", &state.RaiseVersion{To: 2})
	overrides := decode[model.Overrides](t, r.request("GET", "instances/nb/overrides", ""), 200)
	same := model.CreateInstanceRequest{Name: "nb", DryRun: true, Replaces: inst.ID, Spec: overrides.Spec,
		Template: model.TemplateChoice{Name: "demo"}, Resources: overrides.Resources}
	same.Env[1] = process.EnvVar{Name: "OWN", Value: "plain", Secret: true}
	if plan := decode[model.Instance](t, r.request("POST", "instances", encodeJSON(t, same)), 201).Plan; len(plan.Changes) > 0 {
		t.Errorf("the changes are %v", plan.Changes)
	}
}
