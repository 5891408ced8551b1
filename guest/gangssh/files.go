package gangssh

import (
	"encoding/pem"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/moby/sys/user"
	"golang.org/x/crypto/ssh"

	"berth/guest/account"
)

// sshClientConfig is the ssh_config section for connecting to the containers (ranks) of a distributed job (gang). ssh
// makes one connection attempt per second, so ConnectionAttempts covers a rank that starts a little late. The final
// "Host *" closes the section.
const sshClientConfig = `# berth: the jobs of this gang
Host %s
	Port %s
	IdentityFile "%s"
	GlobalKnownHostsFile "%s"
	UserKnownHostsFile /dev/null
	CheckHostIP no
	ConnectionAttempts 60
Host *
`

// configureSSHClient lets OpenSSH's client log in to a gang's ranks without a prompt. root is the container's root
// directory. The files are written from inside the container, because ssh rejects a key or an included file that's
// owned by another user.
func configureSSHClient(root string, ranks []gangRank, port, secret string) error {
	dir := filepath.Join(root, "etc/ssh/berth")
	keyPath := filepath.Join(dir, "key")
	knownHostsPath := filepath.Join(dir, "known_hosts")

	key, err := ssh.MarshalPrivateKey(gangKey(secret, clientRole), "berth")
	if err != nil {
		return err
	}

	var patterns []string
	for _, rank := range ranks {
		patterns = append(patterns, rank.name, rank.address)
	}
	config := fmt.Sprintf(sshClientConfig, strings.Join(patterns, " "), port, keyPath, knownHostsPath)

	hostKey := signerOf(gangKey(secret, hostRole)).PublicKey()
	knownHosts := "* " + string(ssh.MarshalAuthorizedKey(hostKey))

	return errors.Join(
		writeImageFile(keyPath, string(pem.EncodeToMemory(key)), 0o600),
		writeImageFile(knownHostsPath, knownHosts, 0o644),
		writeImageFile(filepath.Join(dir, "config"), config, 0o644), // for ssh -F
		addToSSHConfig(root, config),
		ensurePasswdEntry(root, os.Getuid(), os.Getgid()),
	)
}

// addToSSHConfig prepends a section to ssh_config, where it takes precedence and needs no Include. If the image has no
// SSH client yet, the section goes in ssh_config.d instead, because an existing ssh_config would make the package
// manager prompt when the client is installed.
func addToSSHConfig(root, section string) error {
	path := filepath.Join(root, "etc/ssh/ssh_config")
	existing, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return writeImageFile(path+".d/00-berth.conf", section, 0o644)
	}
	if err != nil {
		return err
	}
	return writeImageFile(path, section+string(existing), 0o644)
}

// ensurePasswdEntry adds an entry for uid to the passwd file under root, unless there is one. ssh refuses to run as a
// user who has no entry.
func ensurePasswdEntry(root string, uid, gid int) error {
	path := filepath.Join(root, "etc/passwd")
	passwd, err := os.ReadFile(path)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}

	hasUID := func(u user.User) bool { return u.Uid == uid }
	found, err := user.ParsePasswdFilter(strings.NewReader(string(passwd)), hasUID)
	if err != nil || len(found) > 0 {
		return err
	}

	a := account.Current()
	return writeImageFile(path, fmt.Sprintf("%s:x:%d:%d::%s:%s\n%s", a.Name, uid, gid, a.Home, a.Shell, passwd), 0o644)
}

// linkHostFile links /job/hostfile under root to hostFile, because DeepSpeed looks there. It keeps an existing file.
func linkHostFile(root, hostFile string) error {
	dir := filepath.Join(root, "job")
	if err := os.MkdirAll(dir, 0o755); err != nil { // #nosec G301 -- for all users of the container
		return err
	}
	if err := os.Symlink(hostFile, filepath.Join(dir, "hostfile")); !errors.Is(err, fs.ErrExist) {
		return err
	}
	return nil
}

// writeImageFile writes a file in the container, creating its directory. An existing file keeps its owner and mode.
func writeImageFile(path, text string, mode fs.FileMode) error {
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil { // #nosec G301 -- for all users of the container
		return err
	}
	return os.WriteFile(path, []byte(text), mode)
}
