package state

import (
	"fmt"
	"math"
	"strings"
	"testing"

	"berth/model"
	"berth/model/oci"
)

var boundaryAdmin = Caller{Principal: "root", Role: model.RoleClusterAdmin}

// TestCommandLimits sends commands with the lowest and the highest valid value, which are
// accepted, and with values one beyond, which are refused.
func TestCommandLimits(t *testing.T) {
	w := newPopulatedWorld(t)
	system := Caller{Role: model.RoleSystem}
	if res := w.apply(&CreateToken{ID: "join", Role: model.NodeServer, Hash: "secret", Uses: 10}, boundaryAdmin); res.Err != nil {
		t.Fatal(res.Err)
	}
	if res := w.apply(&StartExternal{Run: "external", Workspace: "w0"}, boundaryAdmin); res.Err != nil {
		t.Fatal(res.Err)
	}
	id := func(n int64) string { return fmt.Sprintf("id-%d", n) }
	const month = 30 * 24 * 60 * 60 // seconds
	for _, c := range []struct {
		name        string
		caller      Caller
		least, most int64
		command     func(n int64) Command
	}{
		{"lifetime of an API key", boundaryAdmin, 0, 10 * 365 * 24 * 60 * 60, func(n int64) Command {
			return &CreateKey{ID: "ttl" + id(n), Kind: model.KeyAdmin, Hash: "h", TTLSeconds: n}
		}},
		{"length of the name of an API key", boundaryAdmin, 0, model.MaxText, func(n int64) Command {
			return &CreateKey{ID: "name" + id(n), Kind: model.KeyAdmin, Hash: "h", Name: strings.Repeat("n", int(max(0, n)))}
		}},
		{"length of the user of an API key", boundaryAdmin, 0, model.MaxName, func(n int64) Command {
			return &CreateKey{ID: "user" + id(n), Kind: model.KeyAdmin, Hash: "h", User: strings.Repeat("u", int(max(0, n)))}
		}},
		{"networks of an API key", boundaryAdmin, 0, model.MaxAllowedIPs, func(n int64) Command {
			c := &CreateKey{ID: "from" + id(n), Kind: model.KeyAdmin, Hash: "h", AllowedIPs: make([]string, max(n, -n))}
			for i := range n {
				c.AllowedIPs[i] = fmt.Sprint("10.0.0.", i)
			}
			return c
		}},
		{"idle timeout of a workspace", boundaryAdmin, 5 * 60, model.MaxIdleTimeout, func(n int64) Command {
			return &UpdateWorkspace{ID: "w0", DefaultIdleTimeout: &n}
		}},
		{"length of a secret", boundaryAdmin, 0, model.MaxSecretSize + 64, func(n int64) Command {
			return &SetSecret{Name: "A", Workspace: "w0", Value: model.SealedSecret{Ciphertext: make([]byte, max(0, n))}}
		}},
		{"length of the name of an SSH key", boundaryAdmin, 1, model.MaxName, func(n int64) Command {
			return &AddAuthorizedKey{ID: "name" + id(n), Workspace: "w0", Name: strings.Repeat("n", int(n)), PublicKey: fmt.Sprint("ssh-ed25519 ", n)}
		}},
		{"length of an SSH key", boundaryAdmin, 13, model.MaxText, func(n int64) Command {
			return &AddAuthorizedKey{ID: "key" + id(n), Workspace: "w0", Name: "key" + id(n), PublicKey: "ssh-ed25519 " + strings.Repeat("k", int(max(0, n-12)))}
		}},
		{"secrets of an instance", boundaryAdmin, 0, model.MaxSecretsPerSpec, func(n int64) Command {
			c := &CreateInstance{ID: "secrets" + id(n), Workspace: "w0", Name: "secrets" + id(n), Kind: model.KindJob,
				Spec: model.RunSpec{Image: "demo"}, Resources: model.Resources{CPUMilli: 100, MemoryMiB: 100}}
			for i := range n {
				c.Spec.Secrets = append(c.Spec.Secrets, model.SecretRef{Name: "A", Env: fmt.Sprint("A", i)})
			}
			return c
		}},
		{"estimated cost of a step", boundaryAdmin, 0, model.MaxStepCost, func(n int64) Command {
			return &StartStep{ID: "cost" + id(n), Run: "external", Model: "m", Estimate: n}
		}},
		{"length of the model of a step", boundaryAdmin, 1, model.MaxName, func(n int64) Command {
			return &StartStep{ID: "model" + id(n), Run: "external", Model: strings.Repeat("m", int(max(0, n)))}
		}},
		{"price of a model", boundaryAdmin, 0, model.MaxTokenPrice, func(n int64) Command {
			return &SetModelPrice{Model: "m", Output: n}
		}},
		{"uses of a join token", boundaryAdmin, 0, model.MaxJoinTokenUses, func(n int64) Command {
			return &CreateToken{ID: "uses" + id(n), Role: model.NodeWorker, Hash: "h", Uses: int(n)}
		}},
		{"lifetime of a join token", boundaryAdmin, 0, month, func(n int64) Command {
			return &CreateToken{ID: "ttl" + id(n), Role: model.NodeWorker, Hash: "h", TTLSeconds: n}
		}},
		{"name of a node", system, 1, model.MaxName, func(n int64) Command {
			return &AdmitNode{Token: "join", Secret: "secret", Node: id(n), Name: strings.Repeat("n", int(n)), Role: model.NodeServer, Address: "a:1", Key: id(n)}
		}},
		{"deadline of a GPU's drain", boundaryAdmin, 0, month, func(n int64) Command { return &DrainDevice{UUID: "GPU-0", DeadlineSeconds: n} }},
		{"duration of a GPU's drain", boundaryAdmin, 0, 365 * 24 * 3600, func(n int64) Command { return &DrainDevice{UUID: "GPU-0", DurationSeconds: n} }},
		{"deadline of a drain", boundaryAdmin, 0, month, func(n int64) Command { return &DrainNode{Node: "n1", Seconds: n} }},
		{"concurrent runs of the cluster", boundaryAdmin, 1, math.MaxInt32, func(n int64) Command {
			return &UpdateCluster{Limits: model.LimitChanges{MaxConcurrentRuns: some(n)}}
		}},
		{"members of a gang", boundaryAdmin, model.MinGangSize, model.MaxGangSize, func(n int64) Command {
			gang := &CreateInstance{ID: "g" + id(n), Workspace: "w0", Name: "gang" + id(n), Kind: model.KindJob, Start: true,
				Spec: model.RunSpec{Image: "demo"}, Resources: model.Resources{CPUMilli: 100, MemoryMiB: 100}}
			for rank := range n {
				gang.Ranks = append(gang.Ranks, fmt.Sprintf("r-%d-%d", n, rank))
			}
			return gang
		}},
	} {
		for _, n := range []int64{c.least, c.most} {
			if res := w.apply(c.command(n), c.caller); res.Err != nil {
				t.Errorf("%s: %d is refused: %v", c.name, n, res.Err)
			}
		}
		for _, n := range []int64{c.least - 1, c.most + 1} {
			isLength := strings.HasPrefix(c.name, "length") || strings.HasPrefix(c.name, "secrets")
			if n < 0 && isLength || n == 1<<40+1 { // there is no such text, and no upper limit
				continue
			}
			if res := w.apply(c.command(n), c.caller); res.Err == nil || res.Err.Code != model.CodeInvalid {
				t.Errorf("%s: %d gives %v, want CodeInvalid", c.name, n, res.Err)
			}
		}
	}
}

func TestNumbersOfSSHKeysAndImageNames(t *testing.T) {
	tx := scratch(t)()
	authorizedKeys.Put(tx, &model.AuthorizedKeys{Workspace: "w0", User: "root", Keys: make([]model.SSHKey, model.MaxSSHKeys-1)})
	for i := range maxImageNames - 1 {
		imageNames.Put(tx.Txn, &model.ImageName{Reference: fmt.Sprint(i)})
	}
	for i, want := range []model.Code{"", model.CodeConflict} {
		id := fmt.Sprint("a", i)
		add := &AddAuthorizedKey{ID: id, Workspace: "w0", Name: id, PublicKey: "ssh-ed25519 " + id}
		expectEqual(t, "SSH key "+id, model.CodeOf(add.apply(tx)), want)
		image := NamedImage{Reference: id, Digest: "sha256:" + strings.Repeat("0", 64)}
		expectEqual(t, "image "+id, model.CodeOf(tx.setImageName(oci.Scope{}, image)), want)
	}
}
