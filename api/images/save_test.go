package images

import (
	"context"
	"errors"
	"slices"
	"testing"

	"berth/api"
	"berth/api/access"
	"berth/api/apitest"
	"berth/internal/secretscan"
	"berth/model"
	"berth/model/oci"
	"berth/model/process"
	"berth/model/setupcache"
	"berth/state"
	"berth/state/statetest"
	"berth/test/support/tier"
)

// searchingAgent records what it's asked to search for.
type searchingAgent struct {
	model.NodeService
	search secretscan.Search
}

var errNotSaved = errors.New("the test's node saves nothing")

func (a *searchingAgent) SaveImage(_ context.Context, instruction model.SaveInstruction) (model.SavedImage, error) {
	a.search = instruction.Search
	return model.SavedImage{}, errNotSaved
}

func (a *searchingAgent) FindSecrets(_ context.Context, request model.SecretSearch) ([]secretscan.Finding, error) {
	a.search = request.Search
	return nil, nil
}

// secretNames returns the names of the secrets in the last search, sorted.
func (a *searchingAgent) secretNames() (names []string) {
	for _, fingerprint := range a.search.Fingerprints {
		names = append(names, fingerprint.Secret)
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// clusterWithStatus completes apitest.Cluster as an api.Cluster.
type clusterWithStatus struct{ *apitest.Cluster }

func (clusterWithStatus) Status() api.ClusterStatus { return api.ClusterStatus{} }

// viewWithSecrets returns the view of a user who has the secrets HF and WANDB in a workspace.
func viewWithSecrets(t *testing.T) (v *api.View, workspace string) {
	cluster := apitest.NewCluster(t)
	workspace = "01980000-0000-7000-8000-000000000002"
	for _, name := range []string{"HF", "WANDB"} {
		value, _ := cluster.Seal(model.NewSecret("value-1234-of-" + name))
		set := &state.SetSecret{Workspace: workspace, Name: name, Value: value}
		if _, err := cluster.Propose(t.Context(), set, statetest.Admin(apitest.Admin)); err != nil {
			t.Fatal(err)
		}
	}

	return &api.View{
		View:    cluster.View(),
		Service: &api.Service{Config: api.Config{Cluster: clusterWithStatus{cluster}}, Shutdown: t.Context()},
		Caller:  access.Principal{User: apitest.Admin, Role: model.RoleAdmin},
	}, workspace
}

func TestSaveSearchesForSecrets(t *testing.T) {
	tier.Invariant(t)
	setup := setupcache.ImageName("demo", "job")
	withSecret := model.RunSpec{Secrets: []model.SecretRef{{Name: "HF", Env: "OTHER_NAME"}}}
	withToken := model.RunSpec{Env: []process.EnvVar{{Name: "PIP_TOKEN", Value: "value-1234-of-pip"}}}

	for name, test := range map[string]struct {
		image string
		spec  model.RunSpec
		want  []string
	}{
		"instance":                {"env", withToken, []string{"HF", "PIP_TOKEN", "WANDB"}},
		"setup":                   {setup, model.RunSpec{}, nil},
		"setup with a secret":     {setup, withSecret, []string{"HF"}},
		"setup with a credential": {setup, withToken, []string{"PIP_TOKEN"}},
	} {
		t.Run(name, func(t *testing.T) {
			v, workspace := viewWithSecrets(t)
			agent := &searchingAgent{}
			test.spec.Image = "demo"
			test.spec.ImageDigest = apitest.Digest
			container := Container{
				Instance: &model.Instance{Workspace: workspace, Owner: apitest.Admin},
				Node:     v.Node(apitest.NodeID),
				Agent:    agent,
				Spec:     &test.spec,
				Open:     func(context.Context) (string, error) { return "id", nil },
			}
			stored := oci.Scope{Workspace: workspace, Owner: apitest.Admin}.StoredName(test.image)

			_, err := saveOnNode(t.Context(), v, container, stored, nil /* env */)
			if !errors.Is(err, errNotSaved) {
				t.Fatal(err)
			}
			if got := agent.secretNames(); !slices.Equal(got, test.want) {
				t.Errorf("searched for %q, want %q", got, test.want)
			}
		})
	}
}

func TestPublishSearchesForAllSecrets(t *testing.T) {
	v, workspace := viewWithSecrets(t)
	agent := &searchingAgent{}
	if err := checkForSecrets(t.Context(), v, agent, workspace, model.NodeImage{}, "env"); err != nil {
		t.Fatal(err)
	}
	if got := agent.secretNames(); !slices.Equal(got, []string{"HF", "WANDB"}) {
		t.Errorf("searched for %q", got)
	}
}

func TestSetupIsNotSavedInAnArchivedWorkspace(t *testing.T) {
	v, _ := viewWithSecrets(t)
	propose := func(cmd state.Command) string {
		result, err := v.Service.Cluster.Propose(t.Context(), cmd, statetest.Admin(apitest.Admin))
		if err != nil {
			t.Fatal(err)
		}
		return result.Object
	}
	workspace := propose(&state.CreateWorkspace{Slug: "old"})
	propose(&state.ArchiveWorkspace{ID: workspace})
	v.View = v.Service.Cluster.View()

	err := SaveSetup(t.Context(), v, Container{
		Instance: &model.Instance{Workspace: workspace, Owner: apitest.Admin},
		Open:     func(context.Context) (string, error) { return "", errNotSaved },
	})
	if model.CodeOf(err) != model.CodeWorkspaceArchived {
		t.Errorf("got %v, want a refusal before any work", err)
	}
}
