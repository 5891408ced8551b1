package e2e

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"berth/model"
	testdaemon "berth/test/support/daemon"
	"berth/test/support/guide"
	"berth/test/support/ports"
	"berth/test/support/pypi"
)

// sdkUser follows docs/reference/other-clients.md in a shell, with another product's released client.
type sdkUser struct {
	*daemon

	// key is what the user pastes where the guide says "berth_…".
	key string
	// placeholders has pairs of a text in the guide and its replacement, such as the address of the test's berthd.
	placeholders []string
	// profile runs before each command. It keeps the variables that the user has exported.
	profile string

	home        string
	certificate string // certificate is a file with the TLS certificate and key for localhost.
	remoteURL   string // remoteURL is the base URL for remote access.
}

// newSDKUser prepares a berthd with remote access, but doesn't start it.
func newSDKUser(t *testing.T) *sdkUser {
	t.Helper()
	address := ports.Reserve(t)
	u := &sdkUser{
		home:        t.TempDir(),
		certificate: writeDomainCertificate(t, "gpu.lab"),
		remoteURL:   strings.Replace(address, "127.0.0.1", "https://localhost", 1),
	}
	u.daemon = newDaemon(t,
		"--node-cpu-milli", "16000", "--node-memory-mib", "65536", "--node-storage-mib", "409600",
		"--tls-api=true", "--tls-listen", address, "--tls-certificate", u.certificate, "--tls-key", u.certificate)
	u.placeholders = []string{
		"http://127.0.0.1:7180", "http://" + u.HTTP,
		"https://gpu-host:7181", u.remoteURL,
	}
	return u
}

// example returns the guide's code block that contains the text, with its placeholders filled in.
func (u *sdkUser) example(text string) string {
	u.T.Helper()
	block := guide.Example(u.T, "../../docs/reference/other-clients.md", text)
	block = strings.ReplaceAll(block, "berth_…", u.key)
	return strings.NewReplacer(u.placeholders...).Replace(block)
}

// pipInstall activates a virtual environment with everything in the guide's install commands for the named packages.
func (u *sdkUser) pipInstall(names ...string) {
	u.T.Helper()
	var packages []string
	for _, name := range names {
		command := u.example("pip install " + name + "==")
		for _, arg := range strings.Fields(command)[2:] {
			packages = append(packages, strings.Trim(arg, "'"))
		}
	}

	bin := pypi.Bin(u.T, "../../build", packages...)
	u.profile += "PATH='" + bin + "':$PATH\n"
}

// createKey returns the secret of a new API key. The flags are those of "berth key create".
func (u *sdkUser) createKey(flags ...string) string {
	u.T.Helper()
	args := append([]string{"key", "create"}, flags...)
	return testdaemon.RunJSON[model.IssuedKey](u.Daemon, args...).Secret
}

// try runs a shell script in the user's home directory, and returns its standard output and standard error.
func (u *sdkUser) try(script, input string) (string, error) {
	ctx, cancel := context.WithTimeout(u.T.Context(), testdaemon.Patience)
	defer cancel()

	cmd := exec.CommandContext(ctx, "bash", "-ec", u.profile+script)
	cmd.Dir = u.home
	cmd.Stdin = strings.NewReader(input)
	cmd.Env = []string{
		"HOME=" + u.home,
		"PATH=" + filepath.Dir(testdaemon.Binary("berth")) + ":" + os.Getenv("PATH"),
		"BERTH_SOCKET=" + u.Socket(),
		"COLUMNS=250",
		"SSL_CERT_FILE=" + u.certificate,
		"NODE_EXTRA_CA_CERTS=" + u.certificate,
	}
	out, err := cmd.CombinedOutput()
	return string(out), err
}

// sh runs a shell script that must succeed, and returns its output.
func (u *sdkUser) sh(script string) string {
	u.T.Helper()
	return u.shWithInput(script, "")
}

// shWithInput is like sh, but gives the script standard input.
func (u *sdkUser) shWithInput(script, input string) string {
	u.T.Helper()
	out, err := u.try(script, input)
	if err != nil {
		u.T.Fatalf("%s: %v\n%s", script, err, out)
	}
	return out
}

// python runs a Python program that must succeed, and returns its output.
func (u *sdkUser) python(program string) string {
	u.T.Helper()
	return u.shWithInput("python -", program)
}

// runChecks runs a Python program from test/dialects, which checks the guide's claims with a product's client.
func (u *sdkUser) runChecks(file string, args ...string) {
	u.T.Helper()
	program, err := os.ReadFile(filepath.Join("../dialects", file))
	if err != nil {
		u.T.Fatal(err)
	}
	u.shWithInput("python - "+strings.Join(args, " "), string(program))
}
