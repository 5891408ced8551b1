package e2e

import (
	"context"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"testing"

	"berth/model"
	testdaemon "berth/test/daemon"
)

// checkKeyOfInstance checks that an SSH key which an API key has given to an instance opens the instance's SSH port
// until the API key is revoked.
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
	login := func(ctx context.Context) error {
		return exec.CommandContext(ctx, "ssh", "-F", "none", "-i", file, "-p", strconv.Itoa(port.Port), "-o", "BatchMode=yes",
			"-o", "StrictHostKeyChecking=no", "-o", "UserKnownHostsFile=/dev/null", "root@"+port.Host, "true").Run()
	}
	d.Eventually("the SSH key opens the instance", login)
	d.Run("key", "revoke", key.ID)
	d.Eventually("the SSH key is refused", func(ctx context.Context) error {
		if login(ctx) == nil || ctx.Err() != nil {
			return errors.New("the key opens the instance")
		}
		return nil
	})
	d.Run("instance", "rm", "bounded", "--yes", "--wait")
}
