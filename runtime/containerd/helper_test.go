package containerd

import (
	"bytes"
	"context"
	"crypto/ed25519"
	"net"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/crypto/ssh"

	"berth/model/process"
	"berth/runtime"
	"berth/runtime/crilog"
	"berth/runtime/runtimetest"
	"berth/test/support/ociarchive"
)

// TestCopies checks that berth-helper copies files into and out of a container as the user of the
// image. The tar program of an image can't be trusted.
func TestCopies(t *testing.T) {
	f := newFixture(t, ociarchive.Options{User: "berth"})
	f.start(runtime.Spec{ID: "copies", Image: demoImage, Args: []string{runtime.HelperPath, "pause"}})
	var archive, stderr bytes.Buffer
	code, err := f.Exec(t.Context(), "copies", execSpec(runtime.HelperPath, "tar-out", "/etc"), process.ExecStreams{Stdout: &archive, Stderr: &stderr})
	if err != nil || code != 0 || archive.Len() == 0 {
		t.Fatalf("tar-out: code %d, %v, %q", code, err, stderr.String())
	}
	code, err = f.Exec(t.Context(), "copies", execSpec(runtime.HelperPath, "tar-in", "/tmp"), process.ExecStreams{Stdin: &archive, Stderr: &stderr})
	if err != nil || code != 0 {
		t.Fatalf("tar-in: code %d, %v, %q", code, err, stderr.String())
	}
	var out bytes.Buffer
	script := "cmp /etc/passwd /tmp/etc/passwd && stat -c %U /tmp/etc/passwd"
	if code, err := f.Exec(t.Context(), "copies", execSpec("sh", "-c", script), process.ExecStreams{Stdout: &out}); err != nil ||
		code != 0 || out.String() != "berth\n" {
		t.Errorf("code %d, %v, %q", code, err, out.String())
	}
	code, err = f.Exec(t.Context(), "copies", execSpec(runtime.HelperPath, "tar-in", "/root"),
		process.ExecStreams{Stdin: bytes.NewReader(demoArchive(t, ociarchive.Options{})), Stderr: &stderr})
	if err != nil || code != 1 || !strings.Contains(stderr.String(), "permission denied") {
		t.Errorf("where its user may not: code %d, %v, %q", code, err, stderr.String())
	}
}

// TestSSHDev checks the template ssh-dev: a shell on a terminal, as the user of the image. The
// container has no network, so the client connects through Exec.
func TestSSHDev(t *testing.T) {
	_, private, err := ed25519.GenerateKey(nil)
	if err != nil {
		t.Fatal(err)
	}
	signer, err := ssh.NewSignerFromKey(private)
	if err != nil {
		t.Fatal(err)
	}
	f := newFixture(t, ociarchive.Options{User: "berth"})
	spec := runtime.Spec{
		ID: "sshdev", Image: demoImage, Args: []string{runtime.HelperPath, "sshd", "--port", "2222", "--dir", "/tmp/.berth-ssh"},
		Env: []string{"BERTH_SSH_KEY=" + string(ssh.MarshalAuthorizedKey(signer.PublicKey())), "FROM_SPEC=yes"}, LogPath: filepath.Join(t.TempDir(), "log"),
	}
	f.start(spec)
	runtimetest.Eventually(t, "it listens", func() bool {
		log, _ := crilog.ReadFile(spec.LogPath)
		return bytes.Contains(log, []byte("listening on"))
	})
	ours, theirs := net.Pipe()
	bridged := make(chan struct{})
	ctx, cancel := context.WithCancel(t.Context())
	go func() {
		defer close(bridged)
		_, _ = f.Exec(ctx, "sshdev", execSpec("nc", "127.0.0.1", "2222"), process.ExecStreams{Stdin: theirs, Stdout: theirs})
	}()
	defer func() {
		cancel()
		ours.Close()
		theirs.Close()
		<-bridged
	}()
	conn, channels, requests, err := ssh.NewClientConn(ours, "container", &ssh.ClientConfig{
		User: "me", Auth: []ssh.AuthMethod{ssh.PublicKeys(signer)}, HostKeyCallback: ssh.InsecureIgnoreHostKey(),
	})
	if err != nil {
		t.Fatal(err)
	}
	client := ssh.NewClient(conn, channels, requests)
	defer client.Close()
	session, err := client.NewSession()
	if err != nil {
		t.Fatal(err)
	}
	if err := session.RequestPty("xterm", 40, 100, ssh.TerminalModes{}); err != nil {
		t.Fatal(err)
	}
	output, err := session.Output(`stty size; tty | cut -c1-9; id -un; echo "$FROM_SPEC $HOME $SHELL"`)
	if want := "40 100\r\n/dev/pts/\r\nberth\r\nyes /tmp /bin/sh\r\n"; err != nil || string(output) != want {
		t.Errorf("it wrote %q, %v; want %q", output, err, want)
	}
}
