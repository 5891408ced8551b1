package e2e

import (
	"bufio"
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"testing"

	"berth/model"
	testdaemon "berth/test/support/daemon"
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
	port := testdaemon.RunJSON[model.InstanceEndpoints](d.Daemon, "get", "bounded", "--show-secrets").Endpoints[0]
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
	expectRefusal("your SSH key expired")
	storeKey("24h", "192.0.2.7")
	client := expectRefusal(`can't be used from ([0-9.]+)`)[1]
	key = storeKey("48h", string(client))
	d.Eventually("the stored SSH key opens the instance", login)
	d.Run("key", "revoke", key.ID)
	d.Run("rm", "bounded", "--yes", "--wait")
}

// checkRemovalEndsSSH checks that the removal of a user ends the user's SSH connections and logins: at the user's own
// instance, and at a colleague's instance, which goes on, and for which the user has stored a key in the colleague's name.
func checkRemovalEndsSSH(t *testing.T, d *daemon) {
	must := func(_ any, err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	file := filepath.Join(t.TempDir(), "key")
	runIn(t, filepath.Dir(file), nil, "ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", file)
	public, err := os.ReadFile(file + ".pub")
	must(public, err)
	d.Run("member", "add", "eve")
	olga := testdaemon.RunJSON[model.IssuedKey](d.Daemon, "key", "create", "--admin", "--user", "olga")
	eve, err := d.WithKey(olga.Secret).CreateKey(t.Context(), model.CreateKeyRequest{Kind: model.KeyUser, User: "eve"})
	must(eve, err)

	ctx, cancel := context.WithTimeout(t.Context(), 3*testdaemon.Patience)
	defer cancel()
	ports, open := map[string]model.Endpoint{}, map[string]*exec.Cmd{}
	ssh := func(name, command string) *exec.Cmd {
		return exec.CommandContext(ctx, "ssh", "-F", "none", "-i", file, "-p", strconv.Itoa(ports[name].Port), "-o", "BatchMode=yes",
			"-o", "ConnectTimeout=20", "-o", "ServerAliveInterval=5", "-o", "StrictHostKeyChecking=no", "-o", "UserKnownHostsFile=/dev/null",
			"root@"+ports[name].Host, command)
	}
	for name, secret := range map[string]string{"of-olga": olga.Secret, "of-eve": eve.Secret} {
		must(d.WithKey(secret).SSHKeys("default").Create(ctx, model.AddSSHKeyRequest{Name: "laptop", PublicKey: string(public)}))
		must(d.WithKey(secret).Instances.Create(ctx, model.CreateInstanceRequest{Name: name,
			Template:  model.TemplateChoice{Name: "ssh-dev", Variables: map[string]string{"image": testdaemon.ImageName}},
			Resources: model.ResourceRequest{CPUMilli: new(int64(250)), MemoryMiB: new(int64(128)), StorageMiB: new(int64(64))}}))
		d.WaitFor(name, "running")
		ports[name] = testdaemon.RunJSON[model.InstanceEndpoints](d.Daemon, "get", name, "--show-secrets").Endpoints[0]
		d.Eventually("the SSH key opens "+name, func(context.Context) error { return ssh(name, "true").Run() })
		open[name] = ssh(name, "echo in; sleep 9999")
		output, err := open[name].StdoutPipe()
		must(output, err)
		must(nil, open[name].Start())
		must(bufio.NewReader(output).ReadString('\n'))
	}
	d.Run("key", "rotate", eve.ID)
	d.Run("admin", "user", "rm", "olga", "--yes")
	for name, connection := range open {
		if err := connection.Wait(); ctx.Err() != nil {
			t.Fatalf("the connection to %s has stayed open: %v", name, err)
		}
		if ssh(name, "true").Run() == nil {
			t.Errorf("the removed user logs in to %s", name)
		}
	}
	d.WaitFor("of-olga", "stopped")
	d.Run("exec", "of-eve", "--", "true")
	d.Run("rm", "of-olga", "of-eve", "--yes", "--wait")
}
