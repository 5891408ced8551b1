package dialects_test

import (
	"crypto/ed25519"
	"crypto/x509"
	"encoding/base64"
	"encoding/json"
	"encoding/pem"
	"strings"
	"testing"

	"golang.org/x/crypto/ssh"

	"berth/api/apitest"
	"berth/api/dialects/exalsius"
	"berth/model"
)

const testPublicKey = "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIPf7rveYry9U5iCWXUFpwWRgqILbha3jD4qYI8uxPSG1"

// sshKeyBody returns the request that adds an SSH key.
func sshKeyBody(key string) string {
	body, _ := json.Marshal(map[string]string{"name": "laptop", "private_key_b64": base64.StdEncoding.EncodeToString([]byte(key)), "scope": "private"})
	return string(body)
}

func keyStored(r *rig) {
	if a := r.request("POST", "/v1/management/ssh-keys", sshKeyBody(testPublicKey)); a.Status != 201 {
		r.T.Fatalf("add a key: %d %s", a.Status, a.Body)
	}
}

// storedKey returns the id of the caller's first SSH key, or unknownID.
func (r *rig) storedKey() string {
	v := r.Store.View()
	if all := v.AuthorizedKeys(v.DefaultWorkspace().ID, apitest.Admin); all != nil {
		return all.Keys[0].ID
	}
	return unknownID
}

// The product's clients send private keys. berth stores only the public key, also of a private key with a
// passphrase.
func TestExalsiusSSHKeys(t *testing.T) {
	public, private, err := ed25519.GenerateKey(nil)
	if err != nil {
		t.Fatal(err)
	}
	parsed, err := ssh.NewPublicKey(public)
	if err != nil {
		t.Fatal(err)
	}
	want := strings.TrimSpace(string(ssh.MarshalAuthorizedKey(parsed)))
	plain, err := ssh.MarshalPrivateKey(private, "anna@laptop")
	if err != nil {
		t.Fatal(err)
	}
	locked, err := ssh.MarshalPrivateKeyWithPassphrase(private, "anna@laptop", []byte("secret"))
	if err != nil {
		t.Fatal(err)
	}
	der, err := x509.MarshalPKCS8PrivateKey(private)
	if err != nil {
		t.Fatal(err)
	}
	for form, text := range map[string]string{
		"OpenSSH": string(pem.EncodeToMemory(plain)), "with a passphrase": string(pem.EncodeToMemory(locked)),
		"PKCS#8": string(pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: der})), "public": want + " anna@laptop\n",
	} {
		r := newRig(t)
		decode[struct {
			ID string `json:"ssh_key_id"`
		}](t, r.exalsius("POST", "/v1/management/ssh-keys", sshKeyBody(text)), 201)
		all := decode[struct {
			Keys  []exalsius.SSHKey `json:"ssh_keys"`
			Total int
		}](t, r.exalsius("GET", "/v1/management/ssh-keys", ""), 200)
		if stored := r.View().AuthorizedKeys(r.View().DefaultWorkspace().ID, apitest.Admin).Keys[0]; all.Total != 1 ||
			all.Keys[0].ID != stored.ID || all.Keys[0].Name != "laptop" || stored.PublicKey != want {
			t.Errorf("%s: listed %+v, stored %+v", form, all, stored)
		}
		if a := r.exalsius("DELETE", "/v1/management/ssh-key/"+strings.ToUpper(all.Keys[0].ID), ""); a.Status != 204 || r.storedKey() != unknownID {
			t.Errorf("%s: deleted with %d %s", form, a.Status, a.Body)
		}
	}
	r := newRig(t)
	for says, body := range map[string]string{
		"Base64-encoded": `{"name":"a","private_key_b64":"-"}`,
		"private or pub": sshKeyBody("-----BEGIN PRIVATE KEY-----"),
		"scope":          `{"name":"a","private_key_b64":"","scope":"org"}`,
	} {
		if text := exalsiusRefused(t, r.exalsius("POST", "/v1/management/ssh-keys", body), 422, "bad-request"); !strings.Contains(text, says) {
			t.Errorf("%s: %q, want %q", body, text, says)
		}
	}
}

// A template with an SSH server needs no value for its public key if the user has stored an SSH key.
func TestStoredKeyInsteadOfVariable(t *testing.T) {
	r := newRig(t)
	r.putTemplate(model.Template{Name: "dev", Spec: model.Spec{Image: "demo:latest"}, Kind: model.KindInteractive,
		Variables: []model.Variable{{Name: "public_key", Type: model.VarPublicKey, Required: true}}})
	const body = `{"name":"one","template":{"name":"dev"}}`
	if a := r.request("POST", "instances", body); a.Status != 422 || !strings.Contains(string(a.Body), "berth ssh-key add") {
		t.Errorf("without any key: %d %s", a.Status, a.Body)
	}
	keyStored(r)
	decode[model.Instance](t, r.request("POST", "instances", body), 201)
}
