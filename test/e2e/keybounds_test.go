package e2e

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"testing"

	"berth/model"
	testdaemon "berth/test/daemon"
)

// checkKeyOfInstance checks that an SSH key which an API key has given to an instance opens the instance's SSH port
// until the API key is revoked, and that a stored SSH key opens the port only for the clients of its API key.
func checkKeyOfInstance(t *testing.T, d *daemon) {
	file := filepath.Join(t.TempDir(), "key")
	runIn(t, filepath.Dir(file), nil, "ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", file)
	public, err := os.ReadFile(file + ".pub")
	if err != nil {
		t.Fatal(err)
	}
	key := testdaemon.RunJSON[model.IssuedKey](d.Daemon, "key", "create", "--admin", "--ttl", "24h")
	_, err = d.WithKey(key.Secret).Instances.Create(t.Context(), model.CreateInstanceRequest{Name: "bounded",
		Template:  model.TemplateChoice{Name: "ssh-dev", Variables: map[string]string{"image": testdaemon.ImageName, "public_key": string(public)}},
		Resources: model.ResourceRequest{CPUMilli: new(int64(500)), MemoryMiB: new(int64(128)), StorageMiB: new(int64(64))}})
	if err != nil {
		t.Fatal(err)
	}
	d.WaitFor("bounded", "running")
	port := testdaemon.RunJSON[model.InstanceEndpoints](d.Daemon, "instance", "access", "bounded").Endpoints[0]
	var output []byte // of the last login
	login := func(ctx context.Context) (err error) {
		output, err = exec.CommandContext(ctx, "ssh", "-F", "none", "-i", file, "-p", strconv.Itoa(port.Port), "-o", "BatchMode=yes",
			"-o", "StrictHostKeyChecking=no", "-o", "UserKnownHostsFile=/dev/null", "root@"+port.Host, "true").CombinedOutput()
		return err
	}
	expectRefusal := func(reason string) (match [][]byte) {
		d.Eventually("the SSH key is refused: "+reason, func(ctx context.Context) error {
			err := login(ctx)
			if match = regexp.MustCompile(reason).FindSubmatch(output); err == nil || match == nil {
				return fmt.Errorf("ssh has printed %q", output)
			}
			return nil
		})
		return match
	}
	storeKey := func(ttl, clients string) model.IssuedKey {
		issuer := testdaemon.RunJSON[model.IssuedKey](d.Daemon, "key", "create", "--admin", "--ttl", ttl, "--allowed-ips", "127.0.0.1,"+clients)
		if _, err := d.WithKey(issuer.Secret).SSHKeys("default").Create(t.Context(), model.AddSSHKeyRequest{Name: "bounded", PublicKey: string(public)}); err != nil {
			t.Fatal(err)
		}
		return issuer
	}
	d.Eventually("the SSH key opens the instance", login)
	d.Run("key", "revoke", key.ID)
	expectRefusal("your SSH key has expired")
	storeKey("24h", "192.0.2.7")
	client := expectRefusal(`isn't valid for a client at ([0-9.]+)`)[1]
	key = storeKey("48h", string(client))
	d.Eventually("the stored SSH key opens the instance", login)
	d.Run("key", "revoke", key.ID)
	d.Run("instance", "rm", "bounded", "--yes", "--wait")
}
