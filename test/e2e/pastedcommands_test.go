package e2e

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"encoding/pem"
	"math/big"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	testdaemon "berth/test/support/daemon"
	"berth/test/support/ports"
)

// writeDomainCertificate writes a self-signed certificate for a domain, the names below it and localhost, with its key, to one file.
func writeDomainCertificate(t *testing.T, domain string) (file string) {
	t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	template := &x509.Certificate{SerialNumber: big.NewInt(1), NotAfter: time.Now().AddDate(1, 0, 0), DNSNames: []string{domain, "*." + domain, "localhost"}}
	der, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	if err != nil {
		t.Fatal(err)
	}
	secret, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		t.Fatal(err)
	}
	file = filepath.Join(t.TempDir(), "tls.pem")
	text := append(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}), pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: secret})...)
	if err := os.WriteFile(file, text, 0o600); err != nil {
		t.Fatal(err)
	}
	return file
}

// typeLine runs a line in the shell of a person on another machine, who has nothing but the saved login. The test fails
// unless the line succeeds, or fails if wantsError is true. The result has standard output and standard error.
func (p *person) typeLine(line string, wantsError bool) string {
	p.T.Helper()
	sh := exec.CommandContext(p.T.Context(), "sh", "-c", line)
	sh.Dir = filepath.Join(p.home, "train")
	sh.Env = []string{"HOME=" + p.home, "PATH=" + filepath.Dir(testdaemon.Binary("berth")) + ":" + os.Getenv("PATH")}
	out, err := sh.CombinedOutput()
	if (err != nil) != wantsError {
		p.T.Fatalf("%s: %v\n%s", line, err, out)
	}
	return string(out)
}

// printedCommand matches a command in a message, up to the punctuation or the word with which the sentence continues.
var printedCommand = regexp.MustCompile(`(?m)(?:^|[ (])((?:BERTH_TOKEN=\S+ |echo \S+ \| )?berth [-a-z].*?)(?:$|[,;)]|: | (?:for|shows|starts|changes) )`)

// pasteAll runs all commands in a message. The message must have the given number of commands.
func (p *person) pasteAll(message string, count int) (output string) {
	p.T.Helper()
	commands := printedCommand.FindAllStringSubmatch(message, -1)
	if len(commands) != count {
		p.T.Fatalf("%d commands, not %d, are in:\n%s", len(commands), count, message)
	}
	for _, command := range commands {
		output += p.typeLine(command[1], false)
	}
	return output
}

// TestPastedCommands pastes the commands that berth prints, in the setup of docs/operators: a certificate for a domain,
// members with keys, and a workspace that isn't the default of their logins.
func TestPastedCommands(t *testing.T) {
	t.Parallel()
	certificate := writeDomainCertificate(t, "gpu.lab")
	d := newDaemon(t, "--tls-api=true", "--tls-listen", ports.Reserve(t), "--tls-certificate", certificate, "--tls-key", certificate, "--tls-domain", "gpu.lab")
	d.Up()
	d.Prepare()
	d.Run("workspace", "create", "speech")
	d.Run("workspace", "create", "vision")
	anna, ben := &person{d, t.TempDir(), ""}, &person{d, t.TempDir(), ""}
	for name, p := range map[string]*person{"anna": anna, "ben": ben} {
		p.write("train/berth.yaml", cloned+"ports: 8080\naccess: {web: members}\n")
		_, remote, _ := strings.Cut(d.Run("member", "add", name, "--key", "-w", "speech"), "from another machine")
		d.Run("member", "add", name, "-w", "vision")
		wantText(t, remote, "berth login gpu.lab:")
		p.pasteAll(strings.ReplaceAll(remote, "gpu.lab:", "localhost:"), 2) // the test has no DNS server
		p.typeLine("berth ps", false)
	}

	anna.write("train/code", "first")
	anna.write("sets/cats", "cats")
	anna.write(".ssh/id", "private")
	out := anna.typeLine("ln -s ../sets/cats; ln -s ../.ssh/id; berth up -w vision --trust --gpus 1", false)
	wantText(t, out, "symlink cats points to ", "/.ssh/id, which isn't uploaded and may contain secrets\n")
	_, followLinks, _ := strings.Cut(out, "To include it, add ")
	followLinks, _, _ = strings.Cut(followLinks, "\n")

	// The colleague finds the page and its owner.
	wantText(t, ben.typeLine("berth get anna/train -w vision", false), "https://train--vision.gpu.lab:")
	wantText(t, ben.typeLine("berth ui anna/train -w vision", false), "app=train--vision")
	if top := ben.typeLine("berth top", false); !regexp.MustCompile(` anna +train\n`).MatchString(top) {
		t.Errorf("berth top doesn't say who has the GPU:\n%s", top)
	}

	_, running, _ := strings.Cut(out, "train is running")
	anna.pasteAll(running, 4) // ui, exec, ssh, stop
	anna.typeLine("berth wait -w vision train --for stopped", false)
	anna.pasteAll(anna.typeLine("berth exec -w vision train true", true), 1)
	anna.write("train/code", "second")
	changed := anna.typeLine("berth up -w vision --gpus 1 "+followLinks, false)
	wantText(t, changed, "Synced 2 files to train: cats, code\n")
	equal(t, "the uploaded files", anna.typeLine("berth exec -w vision train sh -c 'cat code cats; test ! -e id'", false), "secondcats")
	if out := anna.typeLine("berth up -w vision --gpus 1", false); strings.Contains(out, "Synced") || strings.Contains(out, "unapplied changes") {
		t.Errorf("after the sync, the instance still differs:\n%s", out)
	}

	for _, line := range []string{"get none", "volume get none", "project get none",
		"secret rm none", "admin node get none", "template get none", "logs train --run none"} {
		anna.pasteAll(anna.typeLine("BERTH_WORKSPACE=vision berth "+line, true), 1)
	}
	create := "berth up train --no-start -f none -w vision --image " + testdaemon.ImageName
	ben.typeLine(create, false) // names are personal
	differs := anna.typeLine(create, true)
	wantText(t, differs, "unapplied changes")
	anna.pasteAll(strings.Join(linesWith(differs, "--recreate"), ""), 1)
	if out := anna.typeLine(create, false); strings.Contains(out, "unapplied changes") {
		t.Errorf("after the sync, the instance still differs:\n%s", out)
	}
}
