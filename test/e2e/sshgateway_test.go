package e2e

import (
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"berth/api/client"
	"berth/model"
	"berth/test/support/ports"
)

// newGatewayUser returns a user with an SSH key and without berth. The host box.berth is the instance box behind
// the SSH gateway.
func (d *daemon) newGatewayUser(gateway string) *sshUser {
	d.T.Helper()
	u := &sshUser{d, d.T.TempDir()}
	host, port, _ := strings.Cut(gateway, ":")
	config := fmt.Sprintf("Host box.berth\n  User box\nHost *\n  HostName %s\n  Port %s\n  IdentityFile %s/key\n  IdentitiesOnly yes\n"+
		"  UserKnownHostsFile %[3]s/known\n  StrictHostKeyChecking accept-new\n", host, port, u.home)
	if err := os.MkdirAll(filepath.Join(u.home, ".ssh"), 0o700); err != nil {
		d.T.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(u.home, ".ssh", "config"), []byte(config), 0o600); err != nil {
		d.T.Fatal(err)
	}
	u.run("", "ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-C", "laptop", "-f", filepath.Join(u.home, "key"))
	return u
}

// storeKey stores the user's SSH key in the name of a caller of the API.
func (u *sshUser) storeKey(as *client.Client) {
	u.T.Helper()
	key, err := os.ReadFile(filepath.Join(u.home, "key.pub"))
	if err != nil {
		u.T.Fatal(err)
	}
	if _, err := as.SSHKeys("default").Create(u.T.Context(), model.AddSSHKeyRequest{PublicKey: string(key)}); err != nil {
		u.T.Fatal(err)
	}
}

// refused checks that ssh ends with a message instead of a connection.
func (u *sshUser) refused(why string, args ...string) {
	u.T.Helper()
	cmd := u.command("ssh", append(args, "true")...)
	said, _ := cmd.CombinedOutput()
	if code := cmd.ProcessState.ExitCode(); code != 255 || strings.Count(string(said), why) != 1 {
		u.T.Errorf("ssh %q ends with code %d and says %s, not %q", args, code, said, why)
	}
}

// TestSSHGateway checks that OpenSSH's programs reach instances without berth, with a stored SSH key.
func TestSSHGateway(t *testing.T) {
	t.Parallel()
	gateway := ports.Reserve(t)
	d := newDaemon(t, "--ssh-listen", gateway)
	d.Up()
	d.Prepare()
	d.createServer("web", "count")
	d.Create("box", "web")
	d.WaitFor("box", "running")

	u := d.newGatewayUser(gateway)
	u.refused("berth ssh-key add", "box.berth")
	u.storeKey(d.Client)
	equal(t, "the output of a command", u.run("typed", "ssh", "box.berth", "cat"), "typed")
	equal(t, "the output with the workspace's name", u.run("", "ssh", "box.default@x", "echo here"), "here\n")
	if code := u.codeOf("ssh", "box.berth", "exit 7"); code != 7 {
		t.Errorf("exit 7 gives the code %d", code)
	}
	if status, err := d.Client.Status(t.Context()); err != nil ||
		!strings.Contains(u.run("", "ssh-keygen", "-l", "-f", filepath.Join(u.home, "known")), status.SSH.HostKey) {
		t.Errorf("the status has another host key than the gateway: %+v, %v", status.SSH, err)
	}
	u.refused(`instance "none" not found`, "none@x")
	anna := d.newGatewayUser(gateway)
	anna.storeKey(d.As("anna", model.RoleMember))
	anna.refused("OWNER/INSTANCE", "box.berth")
	anna.refused("belongs to root", "root/box@x")

	u.copyFiles()
	u.connectEditor()
	u.openManyChannels()
	u.forwardBack()
	u.syncFiles()
	d.Kill()
	d.Up()
	equal(t, "the editor's server after a restart of berthd", u.run("", "ssh", "box.berth", "wget -qO- http://127.0.0.1:4000/hello"), "hello\n")
	d.StopInstance("box")
	u.refused("instance box is stopped", "box.berth")
}

// forwardBack checks that programs of the instance reach a port and the SSH agent of the user's host.
func (u *sshUser) forwardBack() {
	u.T.Helper()
	page := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, "page") }))
	defer page.Close()
	_, port, _ := strings.Cut(page.Listener.Addr().String(), ":")
	equal(u.T, "a page of the user's host", u.run("", "ssh", "-R", "4001:127.0.0.1:"+port, "box.berth", "wget -qO- http://127.0.0.1:4001/"), "page")
	forwarding := []string{"ssh", "-F", filepath.Join(u.home, ".ssh", "config"), "-A", "box.berth", "test -S $SSH_AUTH_SOCK && echo agent"}
	equal(u.T, "the forwarded agent", u.run("", "ssh-agent", forwarding...), "agent\n")
}

// syncFiles copies a directory with rsync, twice: the second call only compares. The image has no rsync, so the
// program of this host is copied with its libraries.
func (u *sshUser) syncFiles() {
	u.T.Helper()
	program, err := exec.LookPath("rsync")
	if err != nil {
		u.T.Fatal(err)
	}
	files := []string{program}
	for _, word := range strings.Fields(u.run("", "ldd", program)) {
		if filepath.IsAbs(word) {
			files = append(files, word)
		}
	}
	u.run("", "ssh", "box.berth", "mkdir /data/bin")
	u.run("", "scp", append(files, "box.berth:/data/bin/")...)
	loader := "/data/bin/" + filepath.Base(files[len(files)-1]) // ldd lists the loader last
	source := filepath.Join(u.home, "source")
	for i := range 50 {
		if err := errors.Join(os.MkdirAll(source, 0o700), os.WriteFile(filepath.Join(source, fmt.Sprint(i)), make([]byte, 1000*i), 0o600)); err != nil {
			u.T.Fatal(err)
		}
	}
	for _, copied := range []string{"50", "0"} {
		said := u.run("", "rsync", "--rsync-path", loader+" --library-path /data/bin /data/bin/rsync", "-a", "--stats", "source", "box.berth:/data/")
		if !strings.Contains(said, "regular files transferred: "+copied) {
			u.T.Errorf("rsync copies %s, not %s files", said, copied)
		}
	}
}
