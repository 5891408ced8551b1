package containerspec

import (
	"maps"
	"strings"
	"testing"

	"berth/model"
	"berth/runtime/process"
)

// member returns the assignment of a member of a gang of three.
func member(rank, gpus int) *model.Assignment {
	return &model.Assignment{Devices: make([]model.DeviceAllocation, gpus), Gang: &model.AssignedGang{
		Rank: rank, Members: []model.AssignedMember{{Name: "train-0"}, {Name: "train-1"}, {Name: "train-2"}},
	}}
}

// wantEnv checks variables of the container of an assignment. An empty value means that the variable isn't set.
func wantEnv(t *testing.T, a *model.Assignment, want map[string]string) {
	t.Helper()
	got := map[string]string{}
	for _, variable := range New("c", "image", "", a, &Resources{}).Env {
		name, value, _ := strings.Cut(variable, "=")
		got[name] = value
	}
	for name, value := range want {
		if got[name] != value {
			t.Errorf("%s is %q, not %q", name, got[name], value)
		}
	}
}

func TestGangVariables(t *testing.T) {
	wantEnv(t, member(2, 8), map[string]string{
		"PET_NNODES": "3", "PET_NODE_RANK": "2", "PET_NPROC_PER_NODE": "8", "PET_MASTER_ADDR": "train-0", "PET_MASTER_PORT": "29500",
		"MASTER_ADDR": "train-0", "MASTER_PORT": "29500", "NODE_RANK": "2", "LOCAL_RANK": "", "NCCL_HOSTID": "",
		"BERTH_HOSTS": "train-0 train-1 train-2", "OMPI_MCA_orte_default_hostfile": "/run/berth/hostfile", "HYDRA_HOST_FILE": "/run/berth/hostfile.hydra",
	})
	for gpus := range 2 {
		wantEnv(t, member(1, gpus), map[string]string{"PET_NPROC_PER_NODE": "1", "LOCAL_RANK": "0"})
	}
	wantEnv(t, &model.Assignment{Name: "sweep_1"}, map[string]string{"PET_NNODES": "", "MASTER_ADDR": "", "LOCAL_RANK": "", "BERTH_HOSTS": ""})
}

func TestUserOverridesGangVariables(t *testing.T) {
	a, secret := member(1, 0), model.SecretRef{Name: "ADDRESS", Env: "MASTER_ADDR"}
	a.Spec.Env = []process.EnvVar{{Name: "PET_NPROC_PER_NODE", Value: "4"}, {Name: "BERTH_HOSTS", Value: "other"}}
	a.Spec.Secrets, a.Secrets = []model.SecretRef{secret}, map[string]model.Secret{secret.Key(): model.NewSecret("train-2")}
	wantEnv(t, a, map[string]string{"PET_NPROC_PER_NODE": "4", "MASTER_ADDR": "train-2", "BERTH_HOSTS": "train-0 train-1 train-2"})
}

func TestGangFiles(t *testing.T) {
	for gpus, want := range map[int]map[string]string{
		0: {"hostfile": "train-0 slots=1\ntrain-1 slots=1\ntrain-2 slots=1\n", "hostfile.hydra": "train-0:1\ntrain-1:1\ntrain-2:1\n"},
		8: {"hostfile": "train-0 slots=8\ntrain-1 slots=8\ntrain-2 slots=8\n", "hostfile.hydra": "train-0:8\ntrain-1:8\ntrain-2:8\n"},
	} {
		if got := GangFiles(member(1, gpus)); !maps.Equal(got, want) {
			t.Errorf("with %d GPUs, the files are %q", gpus, got)
		}
	}
	if got := GangFiles(&model.Assignment{}); len(got) > 0 {
		t.Errorf("a run without a gang has the files %q", got)
	}
}
